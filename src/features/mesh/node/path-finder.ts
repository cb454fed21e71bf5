/**
 * Decides a node's peers and paths from its assignment and from the state of its interface. It has no
 * clock and no I/O.
 */
import type { Random } from "../../../lib/random.ts";
import type { MeshPath, MeshPeer } from "../../../wire/mesh.ts";
import type {
  Detour,
  NativeMeshState,
  NativeMeshUpdate,
  NativePeerChange,
  Ping,
  Prefix,
} from "../../../wire/native-mesh.ts";
import { addressVia, meshAddress, relayOf, relayPrefixLength } from "../model/addresses.ts";
import { Dialer, listEndpoints } from "./dialer.ts";
import { peersAtFullRateMax, pingIntervalMs } from "./limits.ts";
import { PeerPaths } from "./peer-paths.ts";

interface Link {
  readonly peer: MeshPeer;
  readonly allowed: readonly Prefix[];
  readonly dialer: Dialer;
  /** Null until the kernel's current path has been read. */
  paths: PeerPaths | null;
  sentBytes: number;
}

export class PathFinder {
  readonly #random: Random;
  #self: MeshPeer | null = null;
  /** The links to the other nodes, by mesh address. */
  #links = new Map<string, Link>();

  constructor(random: Random) {
    this.#random = random;
  }

  assign(self: MeshPeer, peers: Iterable<MeshPeer>): void {
    const before = this.#links;
    const isSameSelf = self === this.#self;
    this.#self = self;
    this.#links = new Map();
    for (const peer of peers) {
      if (peer.nodeId === self.nodeId) continue;
      const found = before.get(peer.address);
      const known = found?.peer.nodeId === peer.nodeId ? found : undefined;
      if (isSameSelf && known?.peer === peer) {
        this.#links.set(peer.address, known);
        continue;
      }
      const link = known ?? { dialer: new Dialer(), paths: null, sentBytes: 0 };
      link.dialer.setEndpoints(listEndpoints(self, peer));
      this.#links.set(peer.address, { ...link, peer, allowed: listAllowed(self, peer) });
    }
  }

  /** `mtu` is that of the interface. */
  advance(state: NativeMeshState, mtu: number, now: number): NativeMeshUpdate {
    const links = [...this.#links.values()];
    for (const { address, bytes, roundTripUs } of state.replies) {
      const relay = relayOf(address);
      const paths = this.#links.get(addressVia(address, -relay))?.paths;
      paths?.noteReply({ relay, bytes }, roundTripUs / 1_000, now);
    }
    const actualPeers = new Map(state.peers.map((peer) => [peer.key, peer]));
    const actualRelays = new Map(state.detours.map((item) => [item.to, relayOf(item.destination)]));
    const allRelays = links.map(({ peer }) => peer.relay).filter(Boolean);
    const intervalMs = pingIntervalMs * Math.ceil(links.length / peersAtFullRateMax);
    const changes: NativePeerChange[] = [];
    const pings: Ping[] = [];
    for (const link of links) {
      const { address, key, relay: ownRelay } = link.peer;
      const actual = actualPeers.get(key);
      actualPeers.delete(key);
      link.sentBytes = actual?.sentBytes ?? 0;
      link.paths ??= new PeerPaths(actualRelays.get(address) ?? 0);
      const relays = ownRelay === 0 ? allRelays : allRelays.filter((relay) => relay !== ownRelay);
      for (const { relay, bytes } of link.paths.advance(now, { relays, intervalMs, mtu }))
        pings.push({ address: addressVia(address, relay), bytes });
      const dial = link.dialer.advance(actual, link.paths.direct, now, this.#random);
      if (dial !== null && actual !== undefined) changes.push(removal(key));
      if (dial !== null || !isSameSet(actual?.allowed ?? [], link.allowed))
        changes.push({ key, allowed: link.allowed, endpoint: dial?.endpoint ?? null });
    }
    const detours = this.#listDetours();
    return {
      peers: [...[...actualPeers.keys()].map(removal), ...changes],
      detours: isSameSet(state.detours.map(toTuple), detours.map(toTuple)) ? null : detours,
      pings,
    };
  }

  listPeers(state: PeerPaths["state"]): readonly MeshPeer[] {
    const links = [...this.#links.values()];
    return links.flatMap(({ peer, paths }) =>
      (paths?.state ?? "unknown") === state ? [peer] : [],
    );
  }

  /** Returns the largest packet that all working paths carry, or Infinity if none is measured. */
  smallestMtu(): number {
    let smallest = Number.POSITIVE_INFINITY;
    for (const { paths } of this.#links.values())
      if (paths?.state === "up") smallest = Math.min(smallest, paths.mtu ?? smallest);
    return smallest;
  }

  /** Returns the node IDs and the endpoints of peers that answer where they do not expect it. */
  listSeenEndpoints(): readonly (readonly [string, string])[] {
    return [...this.#links.values()].flatMap(({ peer, paths, dialer: { working } }) => {
      const isDirect = paths?.state === "up" && paths.relay === 0;
      const isNews = working !== null && !peer.endpoints.includes(working);
      return isDirect && isNews ? [[peer.nodeId, working] as const] : [];
    });
  }

  listPaths(): readonly MeshPath[] {
    return [...this.#links.values()].map(({ peer: { nodeId }, paths, dialer, sentBytes }) => {
      if (paths?.state !== "up")
        return { nodeId, relay: null, endpoint: null, roundTripMs: null, mtu: null, sentBytes };
      const { relay, roundTripMs, mtu } = paths;
      const endpoint = relay === 0 ? dialer.working : null;
      return { nodeId, relay, endpoint, roundTripMs, mtu, sentBytes };
    });
  }

  #listDetours(): readonly Detour[] {
    return [...this.#links].flatMap(([to, { paths }]) => {
      if (!paths?.relay || this.#self === null) return [];
      const source = addressVia(this.#self.address, paths.relay);
      return [{ to, source, destination: addressVia(to, paths.relay) }];
    });
  }
}

/** Returns the addresses that are sent to a peer, and that are accepted as its sources. */
function listAllowed(self: MeshPeer, peer: MeshPeer): readonly Prefix[] {
  const allowed: Prefix[] = [[peer.address, 32]];
  if (self.relay !== 0) allowed.push([addressVia(peer.address, self.relay), 32]);
  if (peer.relay !== 0) allowed.push([addressVia(meshAddress(0), peer.relay), relayPrefixLength]);
  return allowed;
}

function removal(key: string): NativePeerChange {
  return { key, allowed: null, endpoint: null };
}

function toTuple({ to, source, destination }: Detour): readonly string[] {
  return [to, source, destination];
}

function isSameSet(a: readonly (readonly unknown[])[], b: typeof a): boolean {
  return a.length === b.length && a.map(String).sort().join() === b.map(String).sort().join();
}
