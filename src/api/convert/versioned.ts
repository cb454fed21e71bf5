/** Adapts responses to the API version of the client, as the Engine API's version history describes. */
import type { Container } from "../../model/container.ts";
import type { ClientVersion } from "../version.ts";
import { omitEmpty } from "./omit-empty.ts";

type Fields = Readonly<Record<string, unknown>>;

/** The fields of NetworkSettings that API 1.52 removed. They repeated the endpoint on the default bridge. */
const defaultEndpointFields = [
  "Bridge",
  "EndpointID",
  "Gateway",
  "GlobalIPv6Address",
  "GlobalIPv6PrefixLen",
  "HairpinMode",
  "IPAddress",
  "IPPrefixLen",
  "IPv6Gateway",
  "LinkLocalIPv6Address",
  "LinkLocalIPv6PrefixLen",
  "MacAddress",
  "SecondaryIPAddresses",
  "SecondaryIPv6Addresses",
];

/** Adapts the response of `GET /containers/{id}/json`. */
export function containerForVersion(inspected: object, version: ClientVersion): object {
  if (!version.supports("1.45")) return withImplicitAliases(inspected);
  if (version.expectsFieldsRemovedIn("1.52")) return inspected;
  const { Config, HostConfig, NetworkSettings } = inspected as Record<string, Fields>;
  return {
    ...inspected,
    Config: omitFields(Config, ["MacAddress", ...(Config?.["OnBuild"] ? [] : ["OnBuild"])]),
    HostConfig: omitFields(HostConfig, ["KernelMemoryTCP"]),
    NetworkSettings: omitFields(NetworkSettings, defaultEndpointFields),
  };
}

/**
 * Before API 1.45, the aliases on a user-defined network included the short ID and the hostname
 * once the container had started.
 */
function withImplicitAliases(inspected: object): object {
  const { Id, State, Config, NetworkSettings } = inspected as {
    readonly Id: string;
    readonly State: { readonly Status: string };
    readonly Config: { readonly Hostname: string };
    readonly NetworkSettings: {
      readonly Networks: Record<string, { readonly Aliases: string[] | null }>;
    };
  };
  if (State.Status === "created") return inspected;
  const networks = Object.entries(NetworkSettings.Networks).map(([name, endpoint]) => {
    if (["bridge", "host", "none"].includes(name)) return [name, endpoint];
    const aliases = new Set([...(endpoint.Aliases ?? []), Id.slice(0, 12), Config.Hostname]);
    return [name, { ...endpoint, Aliases: [...aliases] }];
  });
  return {
    ...inspected,
    NetworkSettings: { ...NetworkSettings, Networks: Object.fromEntries(networks) },
  };
}

/** Adapts an entry of `GET /containers/json`. */
export function containerSummaryForVersion(
  summary: object,
  { health }: Container,
  version: ClientVersion,
): object {
  const { HostConfig } = summary as Record<string, Fields>;
  return {
    ...summary,
    ...(!version.supports("1.46") && { HostConfig: omitFields(HostConfig, ["Annotations"]) }),
    ...(version.supports("1.52") && {
      Health: { Status: health?.status ?? "none", FailingStreak: health?.failingStreak ?? 0 },
    }),
  };
}

/** Adapts the response of `GET /images/{name}/json`. */
export function imageForVersion(inspected: object, version: ClientVersion): object {
  if (version.expectsFieldsRemovedIn("1.52")) return inspected;
  const removed = ["Container", "ContainerConfig", "VirtualSize"];
  const { Author, Comment, Config, DockerVersion, Parent, ...rest } = omitFields(
    inspected,
    removed,
  );
  return {
    ...rest,
    ...omitEmpty({ Author, Comment, DockerVersion, Parent }),
    Config: omitEmpty(Config as Fields),
  };
}

/** Adapts an entry of `GET /images/json`. */
export function imageSummaryForVersion(summary: object, version: ClientVersion): object {
  return version.expectsFieldsRemovedIn("1.52") ? summary : omitFields(summary, ["VirtualSize"]);
}

/** Adapts the response of `GET /info`. */
export function infoForVersion(info: object, version: ClientVersion): object {
  return {
    ...omitFields(info, [
      ...(version.supports("1.49") ? [] : ["FirewallBackend"]),
      ...(version.supports("1.50") ? [] : ["DiscoveredDevices"]),
    ]),
    ...(!version.supports("1.50") && { BridgeNfIptables: false, BridgeNfIp6tables: false }),
  };
}

function omitFields(fields: object | undefined, names: readonly string[]): Fields {
  return Object.fromEntries(Object.entries(fields ?? {}).filter(([name]) => !names.includes(name)));
}
