/**
 * Keeps the spelling of a container's fields that Shoal normalizes or has no use for. Declarative
 * clients such as Ansible compare `docker inspect` with their request, and replace a container
 * that differs.
 */
import type { HostConfig } from "../../model/host-config.ts";
import type { PublishedPort } from "../../model/port.ts";
import { readConsoleSize } from "../terminal-size.ts";
import { readRequestedMode } from "./endpoints.ts";
import type { GoJsonReader } from "./go-json-reader.ts";
import { omitEmpty } from "./omit-empty.ts";
import { portRange, writePortBindings } from "./port-bindings.ts";

type Fields = Readonly<Record<string, unknown>>;

/** The lists for which dockerd returns null or `[]`, whichever it received. */
const configLists = ["Entrypoint", "Cmd"];
const hostLists = [
  ...["Binds", "VolumesFrom", "CapAdd", "CapDrop", "Dns", "DnsOptions", "DnsSearch", "ExtraHosts"],
  ...["GroupAdd", "SecurityOpt", "Devices", "DeviceCgroupRules", "DeviceRequests", "Ulimits"],
  ...["BlkioWeightDevice", "BlkioDeviceReadBps", "BlkioDeviceWriteBps", "BlkioDeviceReadIOps"],
  "BlkioDeviceWriteIOps",
];

/** Reads what only `docker inspect` needs. `ports` are the bindings that take effect. */
export function readRequested(
  config: GoJsonReader,
  host: GoJsonReader,
  ports: readonly PublishedPort[],
): Pick<HostConfig, "requestedFields" | "requestedConfig" | "requestedLists" | "requestedVolumes"> {
  const NetworkDisabled = config.flag("NetworkDisabled");
  return {
    ...omitEmpty({
      requestedFields: readHostFields(host, ports, NetworkDisabled),
      requestedConfig: omitEmpty({
        NetworkDisabled,
        ArgsEscaped: config.flag("ArgsEscaped"),
        OnBuild: config.strings("OnBuild"),
      }),
      requestedVolumes: config.keys("Volumes"),
    }),
    requestedLists: [
      ...configLists.filter((name) => config.stringOrStrings(name)?.length === 0),
      ...hostLists.filter((name) => host.has(name)),
      ...(host.strings("Links").length > 0 ? ["Links"] : []),
    ],
  };
}

/** Shows each empty list of a `Config` or a `HostConfig` as the client sent it. */
export function withRequestedLists(fields: Fields, host: HostConfig | undefined): Fields {
  const requested = host?.requestedLists;
  if (requested === undefined) return fields;
  const isEmpty = (value: unknown) =>
    value === null || (value as unknown[] | undefined)?.length === 0;
  const empty = [...configLists, ...hostLists].filter((name) => isEmpty(fields[name]));
  const lists = empty.map((name) => [name, requested.includes(name) ? [] : null]);
  return { ...fields, ...Object.fromEntries(lists) };
}

function readHostFields(
  host: GoJsonReader,
  ports: readonly PublishedPort[],
  isNetworkDisabled: boolean,
): Fields {
  const [rows = 0, columns = 0] = host.numbers("ConsoleSize");
  const bindings = readBindings(host);
  const isNormal = JSON.stringify(bindings) === JSON.stringify(writePortBindings(ports));
  return omitEmpty({
    PortBindings: isNormal ? null : bindings,
    ExtraHosts: host.strings("ExtraHosts"),
    Devices: host.objects("Devices", (device) => ({
      PathOnHost: device.text("PathOnHost"),
      PathInContainer: device.text("PathInContainer"),
      CgroupPermissions: device.text("CgroupPermissions"),
    })),
    NetworkMode: isNetworkDisabled ? readRequestedMode(host) : null,
    ConsoleSize: rows + columns > 0 && readConsoleSize(host) === null ? [rows, columns] : null,
    ContainerIDFile: host.text("ContainerIDFile"),
    Cgroup: host.text("Cgroup"),
    CpuCount: host.number("CpuCount"),
    CpuPercent: host.number("CpuPercent"),
  });
}

/** As in Docker 29, a port is written with its protocol, and has at least one binding. */
function readBindings(host: GoJsonReader): Record<string, object[]> {
  const map: Record<string, object[]> = {};
  for (const { key, entry } of host.entries("PortBindings")) {
    const { first, protocol } = portRange(key);
    const bindings = entry.objects(key, (binding) => ({
      HostIp: binding.text("HostIp"),
      HostPort: binding.text("HostPort"),
    }));
    const port = `${first}/${protocol}`;
    map[port] = (map[port] ?? []).concat(
      bindings.length > 0 ? bindings : [{ HostIp: "", HostPort: "" }],
    );
  }
  return map;
}
