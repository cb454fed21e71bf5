/** The networks that a user's container asks for, from docker's JSON (moby daemon/container_operations.go, runconfig). */
import { isIPv4 } from "node:net";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import { formatIpv6, parseIpv6 } from "../../lib/ipv6.ts";
import { validateEndpointOptions } from "../../model/endpoint-options.ts";
import {
  byGatewayPriority,
  type EndpointConfig,
  type HostConfig,
} from "../../model/host-config.ts";
import type { GoJsonReader } from "./go-json-reader.ts";
import { refuseAny } from "./refusals.ts";

const defaultNetwork = "bridge";

/** `NetworkMode` of a host configuration; the default network has its own name here. */
export function readNetworkMode(config: GoJsonReader, host: GoJsonReader): string {
  const mode = host.text("NetworkMode");
  if (config.flag("NetworkDisabled")) return "none";
  return mode === "" || mode === "default" ? defaultNetwork : mode;
}

/** True for `container:ID`. */
export function isContainerMode(mode: string): boolean {
  return mode.startsWith("container:");
}

/** Reads `EndpointSettings` of a network, also those of `docker network connect`. The network itself is not looked for. */
export function readEndpoint(networkName: string, settings: GoJsonReader): EndpointConfig {
  const addresses = settings.object("IPAMConfig");
  const ipv6Address = addresses?.textOrNull("IPv6Address") ?? null;
  const linkLocal = [...new Set(addresses?.texts("LinkLocalIPs"))];
  if (linkLocal.some((address) => address.includes(":"))) {
    throw settings.unsupported("link-local addresses of IPv6 are not supported");
  }
  const gatewayPriority = settings.number("GwPriority");
  const endpoint: EndpointConfig = {
    networkId: "",
    networkName,
    aliases: settings.texts("Aliases"),
    address: addresses?.textOrNull("IPv4Address") ?? null,
    ...(ipv6Address !== null && { ipv6Address: normalized(ipv6Address) }),
    ...(linkLocal.length > 0 && { linkLocal }),
    mac: readMac(settings),
    links: settings.texts("Links").map(readLink),
    driverOptions: settings.textMap("DriverOpts"),
    ...(gatewayPriority !== 0 && { gatewayPriority }),
  };
  addresses?.done();
  // Of the state that an inspected container has; clients send it back.
  settings.ignore("NetworkID", "EndpointID", "Gateway", "IPAddress", "IPPrefixLen", "DNSNames");
  settings.ignore("IPv6Gateway", "GlobalIPv6Address", "GlobalIPv6PrefixLen");
  settings.done();
  try {
    requireEndpoint(endpoint);
    validateEndpointOptions(endpoint.driverOptions);
  } catch (error) {
    throw failure(
      error instanceof ShoalError ? error.code : "invalid",
      `invalid config for network ${networkName}: invalid endpoint settings:\n${errorMessage(error)}`,
    );
  }
  return endpoint;
}

/** The endpoints of a new container, that of its network mode first: the way out leads through the first one, unless `GwPriority` says otherwise. */
export function readEndpoints(
  config: GoJsonReader,
  host: GoJsonReader,
  mode: string,
): readonly EndpointConfig[] {
  const networking = config.object("NetworkingConfig");
  const asked = (networking?.entries("EndpointsConfig") ?? []).map(({ key, entry }) => {
    const name = key === "default" ? defaultNetwork : key;
    return { name, settings: entry.object(key) };
  });
  networking?.done();
  const links = host.texts("Links").map(readLink);
  const mac = readMac(config);
  if (["host", "none"].includes(mode) || isContainerMode(mode)) {
    const others = asked.some(({ name }) => name !== mode);
    refuseAny([
      [
        others && mode === "none",
        "container cannot be connected to multiple networks with one of the networks in private (none) mode",
      ],
      [
        others,
        "container sharing network namespace with another container or host cannot be connected to any other network",
      ],
    ]);
    return [];
  }
  if (asked.length === 0) return [{ ...plainEndpoint(mode), links, mac }];
  const endpoints = asked
    .toSorted((a, b) => Number(b.name === mode) - Number(a.name === mode))
    .map(({ name, settings }) => {
      const endpoint = settings === null ? plainEndpoint(name) : readEndpoint(name, settings);
      if (name !== mode && asked.length > 1) return endpoint;
      if (mac !== null && endpoint.mac !== null && mac !== endpoint.mac) {
        throw failure(
          "invalid",
          "the container-wide MAC address must match the endpoint-specific MAC address for the main network, or be left empty",
        );
      }
      return {
        ...endpoint,
        mac: endpoint.mac ?? mac,
        links: [...new Set([...endpoint.links, ...links])],
      };
    });
  return byGatewayPriority(endpoints);
}

/** Before API 1.44, a container is created on one network and connected to the others afterwards. */
export function refuseMultipleEndpoints({ endpoints }: HostConfig): void {
  if (endpoints.length <= 1) return;
  const names = endpoints.map(({ networkName }) => networkName).join(", ");
  throw failure("invalid", `Container cannot be created with multiple network endpoints: ${names}`);
}

function plainEndpoint(networkName: string): EndpointConfig {
  return {
    networkId: "",
    networkName,
    aliases: [],
    address: null,
    mac: null,
    links: [],
    driverOptions: {},
  };
}

/** Reads `MacAddress` in any of its usual spellings, and returns it in lower case with colons. */
function readMac(fields: GoJsonReader): string | null {
  const text = fields.textOrNull("MacAddress");
  if (text === null) return null;
  if (!/^(?:[0-9a-f]{2}(?:[:-][0-9a-f]{2}){5}|[0-9a-f]{4}(?:\.[0-9a-f]{4}){2})$/i.test(text)) {
    throw failure("invalid", `invalid MAC address ${text}`);
  }
  return text
    .toLowerCase()
    .replace(/[:.-]/g, "")
    .replace(/..(?!$)/g, "$&:");
}

/** An IPv6 address in the one form that addresses are compared in; another text as it is. */
function normalized(text: string): string {
  const address = parseIpv6(text);
  return address === null ? text : formatIpv6(address);
}

function requireEndpoint(endpoint: EndpointConfig): void {
  const { networkName, address, aliases, ipv6Address = null } = endpoint;
  const isPredefined = networkName === defaultNetwork;
  const foreign = endpoint.linkLocal?.find((one) => !isIPv4(one) || !one.startsWith("169.254."));
  refuseAny([
    [foreign !== undefined, `invalid link-local IP address: ${foreign}`],
    [
      isPredefined && (address !== null || ipv6Address !== null),
      "user specified IP address is supported on user defined networks only",
    ],
    [
      isPredefined && aliases.length > 0,
      "network-scoped alias is supported only for containers in user defined networks",
    ],
    [address !== null && !isIPv4(address), `invalid IPv4 address: ${address}`],
    [
      ipv6Address !== null && parseIpv6(ipv6Address) === null,
      `invalid IPv6 address: ${ipv6Address}`,
    ],
  ]);
}

/** `CONTAINER[:ALIAS]`, always with its alias. */
function readLink(text: string): string {
  const [name = "", alias = name, more] = text.split(":");
  if (name === "" || more !== undefined) {
    throw failure("invalid", `bad format for links: ${text}`);
  }
  // The alias becomes a word of /etc/hosts.
  if (/[\s\p{Cc}]/u.test(text)) {
    throw failure(
      "invalid",
      `bad format for links: ${JSON.stringify(text)} contains whitespace or a control character`,
    );
  }
  return `${name.replace(/^\//, "")}:${alias.replace(/^.*\//, "")}`;
}
