/** How a container is connected, as `docker ps` and `docker inspect` show it. */
import { createHash } from "node:crypto";
import type { Container } from "../../model/container.ts";
import type { EndpointConfig } from "../../model/host-config.ts";
import type { PublishedPort } from "../../model/port.ts";

/** Docker's name for the network of containers that name none. */
const defaultNetwork = "bridge";
const anyAddress = "0.0.0.0";
const anyIpv6Address = "::";

/** HostConfig.NetworkMode. */
export function networkMode({ host, hostNetwork, networks }: Container): string {
  if (host !== undefined) return host.networkMode;
  if (hostNetwork) return "host";
  if (networks.length === 0) return "none";
  return networks.every(({ networkName }) => networkName === defaultNetwork)
    ? defaultNetwork
    : "default";
}

/** Returns the id of a container's endpoint on one network. */
export function endpointId(containerId: string, networkId: string): string {
  return createHash("sha256").update(`${containerId}/${networkId}`).digest("hex");
}

/** Returns `host` or `none` for a container that is on that predefined network, and null otherwise. */
export function predefinedNetworkOf(container: Container): "host" | "none" | null {
  if (container.hostNetwork) return "host";
  return container.host?.networkMode === "none" && connected(container).length === 0
    ? "none"
    : null;
}

/** `Config.MacAddress`: the address that the user chose for the container's main network. */
export function configuredMac({ host }: Container): string | null {
  const isMain = ({ networkId, networkName }: EndpointConfig) =>
    [networkId, networkName].includes(host?.networkMode ?? "");
  return host?.endpoints.find(isMain)?.mac ?? null;
}

/** The ports of a container in a list: first those that are published, then those that are only exposed. */
export function writePublishedPorts(container: Container): readonly object[] {
  if (container.state !== "running") return [];
  return [
    ...openPorts(container).map(({ protocol, published, target, hostAddress }) => ({
      IP: hostAddress ?? anyAddress,
      PrivatePort: target,
      PublicPort: published,
      Type: protocol,
    })),
    ...onlyExposed(container).map((port) => {
      const [number, protocol] = port.split("/");
      return { PrivatePort: Number(number), Type: protocol };
    }),
  ];
}

/** `80/tcp` -> where it is reached; null where it is only exposed. */
export function writePortMap(container: Container): Readonly<Record<string, object[] | null>> {
  const map: Record<string, object[] | null> = {};
  for (const { protocol, published, target, hostAddress } of openPorts(container)) {
    const key = `${target}/${protocol}`;
    const binding = { HostIp: hostAddress ?? anyAddress, HostPort: String(published) };
    map[key] = [...(map[key] ?? []), binding];
  }
  for (const port of onlyExposed(container)) map[port] = null;
  return map;
}

/** Published ports, one that is open on every address once for each family that the container has. */
function openPorts({ host, networks, ports = [] }: Container): readonly PublishedPort[] {
  // No port leads to a container that was disconnected from its last network.
  if (host?.endpoints.length === 0) return [];
  if (!networks.some(({ ipv6 }) => ipv6 !== undefined && ipv6.gateway !== "")) return ports;
  return ports.flatMap((port) =>
    port.hostAddress === undefined ? [port, { ...port, hostAddress: anyIpv6Address }] : [port],
  );
}

/** Exposed ports that no port of the node leads to; a container without networks has none. */
function onlyExposed(container: Container): readonly string[] {
  const { host, networks, ports = [] } = container;
  if ((host?.endpoints ?? networks).length === 0) return [];
  const published = new Set(ports.map(({ protocol, target }) => `${target}/${protocol}`));
  return exposedPortsOf(container).filter((port) => !published.has(port));
}

/** Returns the exposed ports. A task exposes those of its image and those that it publishes in host mode. */
export function exposedPortsOf({ host, declared, ports = [] }: Container): readonly string[] {
  if (host !== undefined) return host.exposedPorts;
  const published = ports.map(({ protocol, target }) => `${target}/${protocol}`);
  return [...new Set([...published, ...(declared?.exposedPorts ?? [])])];
}

/** Ids of the networks that are this node's alone, by their names. */
export type NodeNetworkIds = ReadonlyMap<string, string>;

/** NetworkSettings of an inspected container; addresses on docker's default network stand at the top, too. */
export function writeNetworkSettings(container: Container, ids: NodeNetworkIds): object {
  const running = container.state === "running";
  const own = connected(container).find(({ networkName }) => networkName === defaultNetwork);
  return {
    Bridge: "",
    SandboxID: running ? container.id : "",
    // Opened by those who enter the container's network namespace.
    SandboxKey: running ? `/proc/${container.pid}/ns/net` : "",
    Ports: running ? writePortMap(container) : {},
    HairpinMode: false,
    LinkLocalIPv6Address: "",
    LinkLocalIPv6PrefixLen: 0,
    SecondaryIPAddresses: null,
    SecondaryIPv6Addresses: null,
    EndpointID: own !== undefined && running ? endpointId(container.id, own.networkId) : "",
    Gateway: own?.gateway ?? "",
    GlobalIPv6Address: "",
    GlobalIPv6PrefixLen: 0,
    IPAddress: own?.address ?? "",
    IPPrefixLen: own?.prefixLength ?? 0,
    IPv6Gateway: "",
    MacAddress: own?.mac ?? "",
    Networks: writeEndpoints(container, ids),
  };
}

/** The networks of a container, with those that it joins when it starts; one that does not run has no addresses. */
export function connected({ networks: all, state, host }: Container): Container["networks"] {
  const networks = all.filter(({ isGateway }) => !isGateway);
  const unset = { address: "", prefixLength: 0, gateway: "", mac: "" };
  // A stopped container no longer has the networks of its last run that it was disconnected from.
  const isConfigured = ({ networkId }: { readonly networkId: string }) =>
    host?.endpoints.some((endpoint) => endpoint.networkId === networkId) ?? true;
  const there =
    state === "running"
      ? networks
      : networks.filter(isConfigured).map(({ ipv6: _, ...one }) => ({ ...one, ...unset }));
  const ids = new Set(there.map(({ networkId }) => networkId));
  const later = (host?.endpoints ?? []).filter(({ networkId }) => !ids.has(networkId));
  return [
    ...there,
    ...later.map(({ networkId, networkName, aliases }) => ({
      networkId,
      networkName,
      aliases,
      ...unset,
    })),
  ];
}

/** By the networks' names. */
export function writeEndpoints(
  container: Container,
  ids: NodeNetworkIds,
): Readonly<Record<string, object>> {
  const endpointOn = (networkId: string) => ({
    NetworkID: networkId,
    EndpointID: container.state === "running" ? endpointId(container.id, networkId) : "",
  });
  const unset = {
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
  const networks = connected(container);
  const alone = predefinedNetworkOf(container);
  if (alone !== null) return { [alone]: { ...unset, ...endpointOn(ids.get(alone) ?? "") } };
  return Object.fromEntries(
    networks.map((network) => [
      network.networkName,
      {
        ...unset,
        ...writeAsked(container, network),
        ...endpointOn(network.networkId),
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

/** The part of an endpoint that its user chose, and the names that come of it. */
function writeAsked(
  { id, name, hostname, host }: Container,
  { networkId, networkName, mac, aliases, address: allocated, ipv6 }: Container["networks"][number],
): object {
  const asked = host?.endpoints.find(
    (endpoint) => endpoint.networkId === networkId && endpoint.networkName === networkName,
  );
  const dnsNames = [...new Set([name, ...(asked?.aliases ?? aliases), id.slice(0, 12), hostname])];
  if (asked === undefined) {
    // A task gets its address from a manager, except on the default network. Its aliases belong to its service.
    if (networkName === defaultNetwork) return { MacAddress: mac };
    const IPAMConfig = {
      IPv4Address: allocated,
      ...(ipv6 !== undefined && { IPv6Address: ipv6.address }),
    };
    return { IPAMConfig, MacAddress: mac, DNSNames: dnsNames };
  }
  const { address, driverOptions, gatewayPriority = 0, ipv6Address, links } = asked;
  const wishes = {
    ...(address !== null && { IPv4Address: address }),
    ...(ipv6Address !== undefined && { IPv6Address: ipv6Address }),
    ...(asked.linkLocal && { LinkLocalIPs: asked.linkLocal }),
  };
  return {
    IPAMConfig: Object.keys(wishes).length === 0 ? null : wishes,
    // Links on the default network are shown in `HostConfig` only.
    Links: links.length === 0 || networkName === defaultNetwork ? null : links,
    Aliases: asked.aliases.length === 0 ? null : asked.aliases,
    MacAddress: mac || (asked.mac ?? ""),
    DriverOpts: Object.keys(driverOptions).length === 0 ? null : driverOptions,
    GwPriority: gatewayPriority,
    // The default network has no names.
    DNSNames: networkName === defaultNetwork ? null : dnsNames,
  };
}
