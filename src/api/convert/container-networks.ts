/** Formats a container's network settings for `docker ps` and `docker inspect`. */
import { createHash } from "node:crypto";
import type { Container } from "../../model/container.ts";
import type { EndpointConfig } from "../../model/host-config.ts";
import { isOnBothFamilies, type PublishedPort } from "../../model/port.ts";

/** Docker's name for the default network. */
const defaultNetwork = "bridge";
const anyAddress = "0.0.0.0";
const anyIpv6Address = "::";

/** Returns the value of HostConfig.NetworkMode. */
export function networkMode({ host: hostConfig, hostNetwork, networks }: Container): string {
  if (hostConfig !== undefined) return hostConfig.networkMode;
  if (hostNetwork) return "host";
  // Docker reports the default network for a task, also if it is only on overlay networks.
  return networks.length === 0 ? "none" : defaultNetwork;
}

/** Returns the ID of a container's endpoint on a network. */
export function endpointId(containerId: string, networkId: string): string {
  return createHash("sha256").update(`${containerId}/${networkId}`).digest("hex");
}

/** Returns `host` or `none` for a container that is on that predefined network, and null otherwise. */
export function getPredefinedNetwork(container: Container): "host" | "none" | null {
  if (container.hostNetwork) return "host";
  return container.host?.networkMode === "none" && connectedNetworks(container).length === 0
    ? "none"
    : null;
}

/**
 * Returns `Config.MacAddress`, the address that the user chose for the container's primary network.
 */
export function configuredMac({ host: hostConfig }: Container): string | null {
  const isPrimary = ({ networkId, networkName }: EndpointConfig) =>
    [networkId, networkName].includes(hostConfig?.networkMode ?? "");
  return hostConfig?.endpoints.find(isPrimary)?.mac ?? null;
}

/**
 * Returns the ports for a container list entry: first the published ports, then those that are only
 * exposed.
 */
export function writePublishedPorts(container: Container): readonly object[] {
  if (container.state !== "running") return [];
  return [
    ...publishedPorts(container).map(({ protocol, published, target, hostAddress }) => ({
      IP: hostAddress ?? anyAddress,
      PrivatePort: target,
      PublicPort: published,
      Type: protocol,
    })),
    ...unpublishedPorts(container).map((port) => {
      const [number, protocol] = port.split("/");
      return { PrivatePort: Number(number), Type: protocol };
    }),
  ];
}

/**
 * Maps each container port, such as `80/tcp`, to its host bindings, or to null if it is exposed but
 * not published.
 */
export function writePortMap(container: Container): Readonly<Record<string, object[] | null>> {
  const map: Record<string, object[] | null> = {};
  for (const { protocol, published, target, hostAddress } of publishedPorts(container)) {
    const key = `${target}/${protocol}`;
    const binding = { HostIp: hostAddress ?? anyAddress, HostPort: String(published) };
    map[key] = [...(map[key] ?? []), binding];
  }
  for (const port of unpublishedPorts(container)) map[port] = null;
  return map;
}

/**
 * Returns the published ports. A port bound to all addresses is listed once for each IP family that
 * the container has.
 */
function publishedPorts({
  host: hostConfig,
  networks,
  ports = [],
}: Container): readonly PublishedPort[] {
  // A container that was disconnected from its last network has no published ports.
  if (hostConfig?.endpoints.length === 0) return [];
  if (!networks.some(({ ipv6 }) => ipv6 !== undefined && ipv6.gateway !== "")) return ports;
  return ports.flatMap((port) =>
    isOnBothFamilies(port) ? [port, { ...port, hostAddress: anyIpv6Address }] : [port],
  );
}

/** Returns the ports that are exposed but not published. A container without networks has none. */
function unpublishedPorts(container: Container): readonly string[] {
  const { host: hostConfig, networks, ports = [] } = container;
  if ((hostConfig?.endpoints ?? networks).length === 0) return [];
  const published = new Set(ports.map(({ protocol, target }) => `${target}/${protocol}`));
  return getExposedPorts(container).filter((port) => !published.has(port));
}

/**
 * Returns the exposed ports. For a task, these are the ports of its image and the ports that it
 * publishes in host mode.
 */
export function getExposedPorts({
  host: hostConfig,
  declared: imageDeclarations,
  ports = [],
}: Container): readonly string[] {
  if (hostConfig !== undefined) return hostConfig.exposedPorts;
  const published = ports.map(({ protocol, target }) => `${target}/${protocol}`);
  return [...new Set([...published, ...(imageDeclarations?.exposedPorts ?? [])])];
}

/** The IDs of the node-local networks, keyed by name. */
export type NodeNetworkIds = ReadonlyMap<string, string>;

/**
 * Returns the NetworkSettings of an inspected container. Addresses on the default network also
 * appear in the top-level fields.
 */
export function writeNetworkSettings(container: Container, ids: NodeNetworkIds): object {
  const running = container.state === "running";
  const defaultEndpoint = connectedNetworks(container).find(
    ({ networkName }) => networkName === defaultNetwork,
  );
  return {
    Bridge: "",
    SandboxID: running ? container.id : "",
    // Tools open this path to enter the container's network namespace.
    SandboxKey: running ? `/proc/${container.pid}/ns/net` : "",
    Ports: running ? writePortMap(container) : {},
    HairpinMode: false,
    LinkLocalIPv6Address: "",
    LinkLocalIPv6PrefixLen: 0,
    SecondaryIPAddresses: null,
    SecondaryIPv6Addresses: null,
    EndpointID:
      defaultEndpoint !== undefined && running
        ? endpointId(container.id, defaultEndpoint.networkId)
        : "",
    Gateway: defaultEndpoint?.gateway ?? "",
    GlobalIPv6Address: "",
    GlobalIPv6PrefixLen: 0,
    IPAddress: defaultEndpoint?.address ?? "",
    IPPrefixLen: defaultEndpoint?.prefixLength ?? 0,
    IPv6Gateway: "",
    MacAddress: defaultEndpoint?.mac ?? "",
    Networks: writeEndpoints(container, ids),
  };
}

/**
 * Returns the container's networks, including those that it will join when it starts. A container
 * that is not running has no addresses.
 */
export function connectedNetworks({
  networks: allNetworks,
  state,
  host: hostConfig,
}: Container): Container["networks"] {
  const networks = allNetworks.filter(({ isGateway }) => !isGateway);
  const emptyFields = { address: "", prefixLength: 0, gateway: "", mac: "" };
  // For a stopped container, omit the networks from which it has been disconnected since its last
  // run.
  const isConfigured = ({ networkId }: { readonly networkId: string }) =>
    hostConfig?.endpoints.some((endpoint) => endpoint.networkId === networkId) ?? true;
  const current =
    state === "running"
      ? networks
      : networks
          .filter(isConfigured)
          .map(({ ipv6: _, ...network }) => ({ ...network, ...emptyFields }));
  const ids = new Set(current.map(({ networkId }) => networkId));
  const pending = (hostConfig?.endpoints ?? []).filter(({ networkId }) => !ids.has(networkId));
  return [
    ...current,
    ...pending.map(({ networkId, networkName, aliases }) => ({
      networkId,
      networkName,
      aliases,
      ...emptyFields,
    })),
  ];
}

/** Returns the container's endpoints, keyed by network name. */
export function writeEndpoints(
  container: Container,
  ids: NodeNetworkIds,
): Readonly<Record<string, object>> {
  const endpointIds = (networkId: string) => ({
    NetworkID: networkId,
    EndpointID: container.state === "running" ? endpointId(container.id, networkId) : "",
  });
  const emptyFields = {
    IPAMConfig: null,
    Links: null,
    Aliases: null,
    MacAddress: "",
    DriverOpts: null,
    GwPriority: 0,
    NetworkID: "",
    EndpointID: "",
    Gateway: "",
    IPAddress: "",
    IPPrefixLen: 0,
    IPv6Gateway: "",
    GlobalIPv6Address: "",
    GlobalIPv6PrefixLen: 0,
    DNSNames: null,
  };
  const networks = connectedNetworks(container);
  const predefined = getPredefinedNetwork(container);
  if (predefined !== null)
    return { [predefined]: { ...emptyFields, ...endpointIds(ids.get(predefined) ?? "") } };
  return Object.fromEntries(
    networks.map((network) => [
      network.networkName,
      {
        ...emptyFields,
        ...writeEndpointConfig(container, network),
        ...endpointIds(network.networkId),
        Gateway: network.gateway,
        IPAddress: network.address,
        IPPrefixLen: network.prefixLength,
        ...(network.ipv6 !== undefined && {
          IPv6Gateway: network.ipv6.gateway,
          GlobalIPv6Address: network.ipv6.address,
          GlobalIPv6PrefixLen: network.ipv6.prefixLength,
        }),
      },
    ]),
  );
}

/** Returns the user-configured settings of an endpoint and the resulting DNS names. */
function writeEndpointConfig(
  { id, name, hostname, host: hostConfig }: Container,
  { networkId, networkName, mac, address: allocated, ipv6 }: Container["networks"][number],
): object {
  const configured = hostConfig?.endpoints.find(
    (endpoint) => endpoint.networkId === networkId && endpoint.networkName === networkName,
  );
  const dnsNames = [...new Set([name, ...(configured?.aliases ?? []), id.slice(0, 12), hostname])];
  if (configured === undefined) {
    // A task gets its address from a manager, except on the default network. Its aliases belong to its service.
    if (networkName === defaultNetwork) return { MacAddress: mac };
    const IPAMConfig = {
      IPv4Address: allocated,
      ...(ipv6 !== undefined && { IPv6Address: ipv6.address }),
    };
    return { IPAMConfig, MacAddress: mac, DNSNames: dnsNames };
  }
  const { address, driverOptions, gatewayPriority = 0, ipv6Address, links } = configured;
  const staticAddresses = {
    ...(address !== null && { IPv4Address: address }),
    ...(ipv6Address !== undefined && { IPv6Address: ipv6Address }),
    ...(configured.linkLocal && { LinkLocalIPs: configured.linkLocal }),
  };
  return {
    IPAMConfig: Object.keys(staticAddresses).length === 0 ? null : staticAddresses,
    // Links on the default network are shown in `HostConfig` only.
    Links:
      links.length === 0 || networkName === defaultNetwork
        ? null
        : (configured.requestedLinks ?? links),
    Aliases: configured.aliases.length === 0 ? null : configured.aliases,
    MacAddress: mac || (configured.mac ?? ""),
    DriverOpts: Object.keys(driverOptions).length === 0 ? null : driverOptions,
    GwPriority: gatewayPriority,
    // The default network does not resolve container names.
    DNSNames: networkName === defaultNetwork ? null : dnsNames,
  };
}
