/** Which ports of this machine lead to which containers. */
import { type PublishedPort, portKey } from "../../model/port.ts";
import type { NativePort, NativeTarget } from "../../wire/native.ts";
import type { NetworkPeer, ServiceEndpoint } from "../../wire/session.ts";
import { backendsByService } from "./backends.ts";
import type { NetworkUser, WayOut } from "./network-user.ts";

export interface WantedPublication extends NativePort {
  /** The user whose port it is; null for one that every node has. */
  readonly userId: string | null;
  /** The sandbox of its targets, where their addresses alone do not tell it. */
  readonly sandbox?: string;
  /** True: its target is a container on a host bridge. */
  readonly direct?: true;
}

/** Ports that are open on every node lead to every task that serves, or to those of this node alone. */
export function publishIngress(
  published: Map<string, WantedPublication>,
  nodeId: string,
  peers: readonly NetworkPeer[],
  endpoints: readonly ServiceEndpoint[],
  sandbox: string | undefined,
): void {
  const serving = backendsByService(peers);
  for (const { key, ingressPorts } of endpoints) {
    for (const port of ingressPorts) {
      if (port.published === 0 || published.has(portKey(port))) continue;
      const isTarget = (peer: NetworkPeer): boolean =>
        port.clientAddress !== "local" || peer.nodeId === nodeId;
      const addresses = (serving.get(key) ?? []).filter(isTarget).map((peer) => peer.address);
      const targets = addresses.sort().map((address) => ({ address, port: port.target }));
      const keepsClient = port.clientAddress !== undefined;
      published.set(
        portKey(port),
        publication(port, targets, { userId: null, sandbox, keepsClient }),
      );
    }
  }
}

/**
 * Answers the ports that somebody else has already. `sandboxes`, by network: those to name. `onHost`: the networks whose bridge is on the host.
 * `ipv6Ways`: of those who have IPv6, too. What is open on every address is then open on every IPv6 address as well.
 */
export function publishHost(
  published: Map<string, WantedPublication>,
  ways: ReadonlyMap<NetworkUser, WayOut | null>,
  ipv6Ways: ReadonlyMap<NetworkUser, WayOut | null>,
  sandboxes: ReadonlyMap<string, string>,
  onHost: ReadonlySet<string>,
): ReadonlyMap<string, PublishedPort> {
  const refused = new Map<string, PublishedPort>();
  const open = new OpenPorts([...published.values()].map(publishedPort));
  for (const [user, way] of ways) {
    const { id, hostPorts } = user;
    const ipv6 = ipv6Ways.get(user)?.attachment.ipv6;
    for (const port of hostPorts) {
      if (open.bar(port)) {
        refused.set(id, port);
        continue;
      }
      const isOfIpv6 = isIpv6(port.hostAddress ?? "");
      if (way !== null && !isOfIpv6) {
        const target = { address: way.attachment.address, port: port.target };
        const sandbox = sandboxes.get(way.attachment.networkId);
        const how = { userId: id, sandbox, keepsClient: way.isIngress === true };
        const direct = onHost.has(way.attachment.networkId) && { direct: true as const };
        published.set(portKey(port), { ...publication(port, [target], how), ...direct });
      }
      // Behind that of IPv4, whose socket reserves the port for both.
      if (ipv6 !== undefined && (isOfIpv6 || port.hostAddress === undefined)) {
        const one = { ...port, hostAddress: port.hostAddress ?? anyIpv6Address };
        const target = { address: ipv6.address, port: port.target };
        const how = { userId: id, sandbox: undefined, keepsClient: false };
        published.set(portKey(one), publication(one, [target], how));
      }
      if (way !== null || ipv6 !== undefined) open.add(port);
    }
  }
  return refused;
}

/** Every IPv6 address of the machine. */
const anyIpv6Address = "::";

export function isIpv6(address: string): boolean {
  return address.includes(":");
}

type OpenPort = Pick<PublishedPort, "protocol" | "published" | "hostAddress">;

/** Ports of this machine that somebody has. */
export class OpenPorts {
  /** Addresses by protocol and number; empty: every one. */
  readonly #addresses = new Map<string, Set<string>>();

  constructor(ports: Iterable<OpenPort> = []) {
    for (const port of ports) this.add(port);
  }

  add({ protocol, published, hostAddress = "" }: OpenPort): void {
    const key = portKey({ protocol, published });
    const addresses = this.#addresses.get(key) ?? new Set();
    this.#addresses.set(key, addresses.add(hostAddress));
  }

  /** True when `port` cannot be open beside them: one of both is on every address, or both are on the same. */
  bar({ protocol, published, hostAddress = "" }: OpenPort): boolean {
    const addresses = this.#addresses.get(portKey({ protocol, published }));
    if (addresses === undefined) return false;
    return hostAddress === "" || addresses.has("") || addresses.has(hostAddress);
  }
}

/** The core's words for a port in those of the model. */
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
  how: {
    readonly userId: string | null;
    readonly sandbox: string | undefined;
    readonly keepsClient: boolean;
  },
): WantedPublication {
  return {
    protocol,
    port: published,
    ...(hostAddress !== undefined && { address: hostAddress }),
    ...(how.sandbox !== undefined && { sandbox: how.sandbox }),
    targets,
    ...(how.keepsClient && { keepsClient: true }),
    userId: how.userId,
  };
}
