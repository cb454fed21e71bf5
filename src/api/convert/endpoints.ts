/**
 * Parses the network endpoints of a standalone container from Docker's JSON. See
 * daemon/container_operations.go and runconfig in moby.
 */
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
import { throwFirstFailure } from "./refusals.ts";

const defaultNetwork = "bridge";

/** Returns the network mode that takes effect. */
export function readNetworkMode(config: GoJsonReader, hostConfig: GoJsonReader): string {
  const mode = readRequestedMode(hostConfig);
  return config.flag("NetworkDisabled") ? "none" : mode;
}

/** Reads `NetworkMode`, and resolves "default" to the name of the default network. */
export function readRequestedMode(hostConfig: GoJsonReader): string {
  const mode = hostConfig.text("NetworkMode");
  return mode === "" || mode === "default" ? defaultNetwork : mode;
}

/** Returns whether the mode has the form `container:ID`. */
export function isContainerMode(mode: string): boolean {
  return mode.startsWith("container:");
}

/**
 * Reads the `EndpointSettings` of a create or `docker network connect` request. Does not check that
 * the network exists.
 */
export function readEndpoint(networkName: string, settings: GoJsonReader): EndpointConfig {
  const addresses = settings.object("IPAMConfig");
  const ipv6Address = addresses?.textOrNull("IPv6Address") ?? null;
  const linkLocal = [...new Set(addresses?.strings("LinkLocalIPs"))];
  if (linkLocal.some((address) => address.includes(":"))) {
    throw settings.unsupported("IPv6 link-local addresses are not supported");
  }
  const requestedLinks = settings.strings("Links");
  const links = requestedLinks.map(readLink);
  const gatewayPriority = settings.number("GwPriority");
  const endpoint: EndpointConfig = {
    networkId: "",
    networkName,
    aliases: settings.strings("Aliases"),
    address: addresses?.textOrNull("IPv4Address") ?? null,
    ...(ipv6Address !== null && { ipv6Address: normalizeIpv6(ipv6Address) }),
    ...(linkLocal.length > 0 && { linkLocal }),
    mac: readMac(settings),
    links,
    ...(links.some((link, index) => link !== requestedLinks[index]) && { requestedLinks }),
    driverOptions: settings.textMap("DriverOpts"),
    ...(gatewayPriority !== 0 && { gatewayPriority }),
  };
  addresses?.rejectUnknownFields();
  // These fields are runtime state from an inspect response, which clients send back.
  settings.ignore("NetworkID", "EndpointID", "Gateway", "IPAddress", "IPPrefixLen", "DNSNames");
  settings.ignore("IPv6Gateway", "GlobalIPv6Address", "GlobalIPv6PrefixLen");
  settings.rejectUnknownFields();
  try {
    validateEndpoint(endpoint);
    validateEndpointOptions(endpoint.driverOptions);
  } catch (error) {
    throw failure(
      error instanceof ShoalError ? error.code : "invalid",
      `invalid config for network ${networkName}: invalid endpoint settings:\n${errorMessage(error)}`,
    );
  }
  return endpoint;
}

/**
 * Returns the endpoints of a new container. The first endpoint provides the default route. It is
 * the one for the network mode, unless `GwPriority` selects another.
 */
export function readEndpoints(
  config: GoJsonReader,
  hostConfig: GoJsonReader,
  mode: string,
): readonly EndpointConfig[] {
  const networking = config.object("NetworkingConfig");
  const requested = (networking?.entries("EndpointsConfig") ?? []).map(({ key, entry }) => {
    const name = key === "default" ? defaultNetwork : key;
    return { name, settings: entry.object(key) };
  });
  networking?.rejectUnknownFields();
  const links = hostConfig.strings("Links").map(readLink);
  const mac = readMac(config);
  if (["host", "none"].includes(mode) || isContainerMode(mode)) {
    const hasOtherNetworks = requested.some(({ name }) => name !== mode);
    throwFirstFailure([
      [
        hasOtherNetworks && mode === "none",
        "container cannot be connected to multiple networks with one of the networks in private (none) mode",
      ],
      [
        hasOtherNetworks,
        "container sharing network namespace with another container or host cannot be connected to any other network",
      ],
    ]);
    return [];
  }
  if (requested.length === 0) return [{ ...defaultEndpoint(mode), links, mac }];
  const endpoints = requested
    .toSorted((a, b) => Number(b.name === mode) - Number(a.name === mode))
    .map(({ name, settings }) => {
      const endpoint = settings === null ? defaultEndpoint(name) : readEndpoint(name, settings);
      if (name !== mode && requested.length > 1) return endpoint;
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

function defaultEndpoint(networkName: string): EndpointConfig {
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

/** Reads `MacAddress` in any common notation, and returns it in lowercase with colons. */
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

/**
 * Returns an IPv6 address in canonical form, so that it can be compared. Returns any other string
 * unchanged.
 */
function normalizeIpv6(text: string): string {
  const address = parseIpv6(text);
  return address === null ? text : formatIpv6(address);
}

function validateEndpoint(endpoint: EndpointConfig): void {
  const { networkName, address, aliases, ipv6Address = null } = endpoint;
  const isPredefined = networkName === defaultNetwork;
  const invalidLinkLocal = endpoint.linkLocal?.find(
    (candidate) => !isIPv4(candidate) || !candidate.startsWith("169.254."),
  );
  throwFirstFailure([
    [invalidLinkLocal !== undefined, `invalid link-local IP address: ${invalidLinkLocal}`],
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

/** Parses `CONTAINER[:ALIAS]` and returns `CONTAINER:ALIAS`. */
function readLink(text: string): string {
  const [name = "", alias = name, extra] = text.split(":");
  if (name === "" || extra !== undefined) {
    throw failure("invalid", `bad format for links: ${text}`);
  }
  // The alias is written to /etc/hosts, where whitespace is a separator.
  if (/[\s\p{Cc}]/u.test(text)) {
    throw failure(
      "invalid",
      `bad format for links: ${JSON.stringify(text)} contains whitespace or a control character`,
    );
  }
  return `${name.replace(/^\//, "")}:${alias.replace(/^.*\//, "")}`;
}
