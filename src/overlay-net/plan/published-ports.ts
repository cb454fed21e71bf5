/** Plans which host ports are forwarded to which containers. */
import { isOnBothFamilies, type PublishedPort, portKey } from "../../model/port.ts";
import type { NativePort, NativeTarget } from "../../wire/native.ts";
import type { NetworkPeer, ServiceEndpoint } from "../../wire/session.ts";
import { backendsByService, findOrigin, orderBackends, planBackends } from "./backends.ts";
import type { Egress, NetworkUser } from "./network-user.ts";

export interface DesiredPublication extends NativePort {
  /**
   * The task or container that owns the port. Null for an ingress port, which is open on every
   * node.
   */
  readonly userId: string | null;
  /** The sandbox of the targets. Set only if their addresses are ambiguous. */
  readonly sandbox?: string;
  /** True if the target is a container on a host bridge. */
  readonly direct?: true;
}

/**
 * Adds the ingress ports, which are open on every node. Each forwards to all serving tasks, or only
 * to those on this node if the port is configured that way.
 */
export function publishIngress(
  published: Map<string, DesiredPublication>,
  nodeId: string,
  peers: readonly NetworkPeer[],
  endpoints: readonly ServiceEndpoint[],
  sandbox: string | undefined,
): void {
  const backends = backendsByService(peers);
  const origin = findOrigin(peers, nodeId);
  const networkId = peers[0]?.networkId;
  for (const endpoint of endpoints) {
    const serving = backends.get(endpoint.key) ?? [];
    const isLocal = (peer: NetworkPeer): boolean => peer.nodeId === nodeId;
    for (const port of endpoint.ingressPorts) {
      if (port.published === 0 || published.has(portKey(port))) continue;
      const ordered =
        port.clientAddress === "local"
          ? orderBackends(serving.filter(isLocal), endpoint.canaryShare)
          : planBackends(serving, endpoint, origin);
      const addresses = ordered.length > 0 ? ordered : listWaitingAddresses(endpoint, networkId);
      const targets = addresses.map(({ address }) => ({ address, port: port.target }));
      const keepsClient = port.clientAddress !== undefined;
      published.set(
        portKey(port),
        publication(port, targets, { userId: null, sandbox, keepsClient }),
      );
    }
  }
}

/**
 * The port of a service that can sleep must lead into the sandbox, which holds its connections. There,
 * the virtual IP refuses those that are not held.
 */
function listWaitingAddresses(
  { sleep, virtualAddresses }: ServiceEndpoint,
  networkId: string | undefined,
): ServiceEndpoint["virtualAddresses"] {
  return sleep === undefined ? [] : virtualAddresses.filter((item) => item.networkId === networkId);
}

/**
 * Adds the users' host ports, and returns those that are already in use, keyed by user ID.
 *
 * `sandboxes` maps network IDs to the sandboxes that must be named explicitly.
 * `hostBridgeNetworkIds` lists the networks whose bridge is on the host. For a user with IPv6
 * egress, a port that is open on all addresses is also opened on all IPv6 addresses.
 */
export function publishHost(
  published: Map<string, DesiredPublication>,
  egressByUser: ReadonlyMap<NetworkUser, Egress | null>,
  ipv6EgressByUser: ReadonlyMap<NetworkUser, Egress | null>,
  sandboxes: ReadonlyMap<string, string>,
  hostBridgeNetworkIds: ReadonlySet<string>,
): ReadonlyMap<string, PublishedPort> {
  const conflictingPorts = new Map<string, PublishedPort>();
  const openPorts = new OpenPorts([...published.values()].map(publishedPort));
  for (const [user, egress] of egressByUser) {
    const { id, hostPorts } = user;
    const ipv6 = ipv6EgressByUser.get(user)?.attachment.ipv6;
    for (const port of hostPorts) {
      if (openPorts.conflictsWith(port)) {
        conflictingPorts.set(id, port);
        continue;
      }
      const isIpv6Port = needsIpv6Target(port);
      if (egress !== null && !isIpv6Port) {
        const target = { address: egress.attachment.address, port: port.target };
        const sandbox = sandboxes.get(egress.attachment.networkId);
        const options = { userId: id, sandbox, keepsClient: egress.isIngress === true };
        const direct = hostBridgeNetworkIds.has(egress.attachment.networkId) && {
          direct: true as const,
        };
        published.set(portKey(port), { ...publication(port, [target], options), ...direct });
      }
      // Add the IPv6 port after the IPv4 port, whose socket reserves the port for both families.
      if (ipv6 !== undefined && (isIpv6Port || isOnBothFamilies(port))) {
        const ipv6Port = { ...port, hostAddress: port.hostAddress ?? anyIpv6Address };
        const target = { address: ipv6.address, port: port.target };
        const options = { userId: id, sandbox: undefined, keepsClient: false };
        published.set(portKey(ipv6Port), publication(ipv6Port, [target], options));
      }
      if (egress !== null || ipv6 !== undefined) openPorts.add(port);
    }
  }
  return conflictingPorts;
}

/**
 * Opens the TCP ports that are on all addresses over IPv6 too, through the core's proxy. The proxy
 * hides the client's address, so it serves only `::1` if the target depends on that address, or if
 * the kernel forwards the other addresses.
 */
export function publishThroughProxy(
  published: Map<string, DesiredPublication>,
  users: readonly NetworkUser[],
  isLocal: boolean,
): void {
  const usersById = new Map(users.map((user) => [user.id, user]));
  const ipv4OnlyKeys = new Set(
    users.flatMap(({ hostPorts, id }) =>
      hostPorts.filter(({ ipv4Only }) => ipv4Only).map((port) => `${id} ${portKey(port)}`),
    ),
  );
  for (const [key, ipv4Port] of [...published]) {
    const { direct, keepsClient, port, protocol, targets, userId } = ipv4Port;
    if (protocol !== "tcp" || ipv4Port.address !== undefined) continue;
    // Without a listener, a port that has no target refuses connections, as it does over IPv4.
    if (targets.length === 0 || ipv4OnlyKeys.has(`${userId} ${key}`)) continue;
    const keyOn = (hostAddress: string) => portKey({ protocol, published: port, hostAddress });
    const needsClientAddress =
      userId === null ? keepsClient : usersById.get(userId)?.needsClientAddress;
    const address =
      isLocal || needsClientAddress || published.has(keyOn(anyIpv6Address))
        ? ipv6Loopback
        : anyIpv6Address;
    published.set(keyOn(address), {
      protocol,
      port,
      address,
      // The host has no route into a sandbox, and the IPv4 port already balances its targets.
      targets: direct ? targets : [{ address: "127.0.0.1", port }],
      implied: true,
      userId,
    });
  }
}

const ipv6Loopback = "::1";
/** The IPv6 wildcard address. */
const anyIpv6Address = "::";

/** Returns true if the port is on an IPv6 address other than `::1`, whose proxy connects over IPv4. */
export function needsIpv6Target({ hostAddress = "" }: PublishedPort): boolean {
  return hostAddress.includes(":") && hostAddress !== ipv6Loopback;
}

type OpenPort = Pick<PublishedPort, "protocol" | "published" | "hostAddress">;

/** The set of host ports that are in use. */
export class OpenPorts {
  /** The bound addresses, keyed by protocol and port. An empty string means all addresses. */
  readonly #addresses = new Map<string, Set<string>>();

  constructor(ports: Iterable<OpenPort> = []) {
    for (const port of ports) this.add(port);
  }

  add({ protocol, published, hostAddress = "" }: OpenPort): void {
    const key = portKey({ protocol, published });
    const addresses = this.#addresses.get(key) ?? new Set();
    this.#addresses.set(key, addresses.add(hostAddress));
  }

  /**
   * Returns true if the port conflicts with one in the set, because they use the same address or
   * either is bound to all addresses.
   */
  conflictsWith({ protocol, published, hostAddress = "" }: OpenPort): boolean {
    const addresses = this.#addresses.get(portKey({ protocol, published }));
    if (addresses === undefined) return false;
    return hostAddress === "" || addresses.has("") || addresses.has(hostAddress);
  }
}

/** Converts a port from the core's format to the model's. */
export function publishedPort({
  protocol,
  port,
  address,
}: Pick<NativePort, "protocol" | "port" | "address">): OpenPort {
  return { protocol, published: port, ...(address !== undefined && { hostAddress: address }) };
}

function publication(
  { protocol, published, hostAddress }: PublishedPort,
  targets: readonly NativeTarget[],
  options: {
    readonly userId: string | null;
    readonly sandbox: string | undefined;
    readonly keepsClient: boolean;
  },
): DesiredPublication {
  return {
    protocol,
    port: published,
    ...(hostAddress !== undefined && { address: hostAddress }),
    ...(options.sandbox !== undefined && { sandbox: options.sandbox }),
    targets,
    ...(options.keepsClient && { keepsClient: true }),
    userId: options.userId,
  };
}
