import { expect, test } from "vitest";
import { createTestRandom } from "../../../manager/testing/random.ts";
import type { MeshPeer } from "../../../wire/mesh.ts";
import type { Detour, NativeMeshPeer, PingReply } from "../../../wire/native-mesh.ts";
import { addressVia, meshAddress, relayOf } from "../model/addresses.ts";
import { listEndpoints } from "./dialer.ts";
import { tickMs } from "./limits.ts";
import { PathFinder } from "./path-finder.ts";

function aPeer(number: number, overrides: Partial<MeshPeer> = {}): MeshPeer {
  const [nodeId, endpoints] = [`n${number}`, [`192.0.2.${number}:2377`]];
  const address = meshAddress(number);
  return {
    nodeId,
    name: nodeId,
    address,
    key: `key-${number}`,
    relay: 0,
    endpoints,
    seenAt: [],
    isReady: true,
    ...overrides,
  };
}

interface Host {
  self: MeshPeer;
  finder: PathFinder;
  /** The only endpoint at which the host receives packets. */
  endpoint: string;
  readonly peers: Map<string, NativeMeshPeer>;
  detours: readonly Detour[];
  replies: { readonly at: number; readonly reply: PingReply }[];
}

/** Nodes whose kernels follow WireGuard's rules. The first `relayCount` nodes are relays. */
class Network {
  readonly hosts: Host[];
  /** The pairs between which nothing passes, such as "1 3". */
  readonly cuts = new Set<string>();
  /** The one-way delay and the largest packet of each node's link, by its number. */
  readonly delays = new Map<number, number>();
  readonly mtus = new Map<number, number>();
  lossPercent = 0;
  pingCount = 0;
  redialCount = 0;
  #now = 0;
  readonly #random;

  constructor(count: number, relayCount: number, seed = 1) {
    this.#random = createTestRandom(seed);
    this.hosts = Array.from({ length: count }, (_, index) => {
      const self = aPeer(index + 1, { relay: index < relayCount ? index + 1 : 0 });
      const finder = new PathFinder(this.#random);
      return {
        self,
        finder,
        endpoint: self.endpoints[0] ?? "",
        peers: new Map(),
        detours: [],
        replies: [],
      };
    });
    this.assign();
  }

  host(number: number): Host {
    return this.hosts[number - 1] ?? expect.fail(`no node ${number}`);
  }

  assign(): void {
    const peers = this.hosts.map(({ self }) => self);
    for (const { finder, self } of this.hosts) finder.assign(self, peers);
  }

  cut(a: number, b: number): void {
    this.cuts.add([a, b].sort().join(" "));
  }

  path(from: number, to: number) {
    return this.host(from)
      .finder.listPaths()
      .find(({ nodeId }) => nodeId === `n${to}`);
  }

  /** Returns true if packets pass on the path that the kernel of `from` uses. */
  carries(from: number, to: number): boolean {
    const detour = this.host(from).detours.find((item) => item.to === meshAddress(to));
    return this.#route(from, to, detour ? relayOf(detour.destination) : 0) !== null;
  }

  run(ms: number): void {
    for (const end = this.#now + ms; this.#now < end; this.#now += tickMs)
      for (const [index] of this.hosts.entries()) this.#tick(index + 1);
  }

  #tick(number: number): void {
    const host = this.host(number);
    const replies = host.replies.filter(({ at }) => at <= this.#now).map(({ reply }) => reply);
    host.replies = host.replies.filter(({ at }) => at > this.#now);
    const state = {
      isKernel: true,
      isIntact: true,
      peers: [...host.peers.values()],
      detours: host.detours,
      replies,
    };
    const update = host.finder.advance(state, 1420, this.#now);
    for (const { key, allowed, endpoint } of update.peers) {
      const before = host.peers.get(key) ?? { key, endpoint, receivedBytes: 0, sentBytes: 0 };
      if (allowed !== null)
        host.peers.set(key, { ...before, allowed, endpoint: endpoint ?? before.endpoint });
      else if (host.peers.delete(key)) this.redialCount++;
    }
    host.detours = update.detours ?? host.detours;
    for (const ping of update.pings) {
      this.pingCount++;
      const relay = relayOf(ping.address);
      const to = Number(addressVia(ping.address, -relay).split(".")[3]);
      const hops = this.#route(number, to, relay);
      const isLost = this.#random.below(100) < this.lossPercent;
      if (hops === null || isLost || hops.some((hop) => ping.bytes > (this.mtus.get(hop) ?? 1420)))
        continue;
      const ms = 2 * [...hops, relay].reduce((sum, hop) => sum + (this.delays.get(hop) ?? 0), 0);
      host.replies.push({ at: this.#now + ms, reply: { ...ping, roundTripUs: ms * 1_000 } });
    }
  }

  /** Returns the nodes that a packet visits, or null if it is lost. */
  #route(from: number, to: number, relay: number): readonly number[] | null {
    const [source, destination] = [from, to].map((end) => addressVia(meshAddress(end), relay));
    const hops = relay === 0 ? [from, to] : [from, relay, to];
    const passes = hops
      .slice(1)
      .every((next, index) => this.#send(hops[index] ?? 0, next, source ?? "", destination ?? ""));
    return passes ? hops : null;
  }

  #send(a: number, b: number, source: string, destination: string): boolean {
    const [sender, receiver] = [this.host(a), this.host(b)];
    const [there, back] = [
      sender.peers.get(receiver.self.key),
      receiver.peers.get(sender.self.key),
    ];
    const allows = (peer: NativeMeshPeer, address: string) =>
      peer.allowed.some(([base, length]) =>
        length === 32 ? base === address : relayOf(base) === relayOf(address),
      );
    if (this.cuts.has([a, b].sort().join(" ")) || there?.endpoint !== receiver.endpoint || !back)
      return false;
    receiver.peers.set(back.key, {
      ...back,
      endpoint: sender.endpoint,
      receivedBytes: back.receivedBytes + 1,
    });
    return allows(there, destination) && allows(back, source);
  }
}

test("a healthy mesh uses direct paths, one ping a second on each, and no second handshake", () => {
  const network = new Network(4, 2);
  network.run(5_000);
  network.pingCount = 0;
  network.run(20_000);
  expect(network.path(3, 4)).toMatchObject({ relay: 0, endpoint: "192.0.2.4:2377", mtu: 1420 });
  expect([network.pingCount, network.redialCount]).toEqual([12 * 20, 0]);
});

test.each([1, 2, 3])("each pair that has a path uses it within 3 s of a cut (seed %i)", (seed) => {
  const [network, random] = [new Network(6, 3, seed), createTestRandom(seed)];
  const numbers = [1, 2, 3, 4, 5, 6];
  const isOpen = (a: number, b: number) => !network.cuts.has([a, b].sort().join(" "));
  for (let round = 0; round < 10; round++) {
    network.cuts.clear();
    network.run(20_000 + random.below(2) * tickMs);
    for (let count = random.below(8); count > 0; count--)
      network.cut(1 + random.below(6), 1 + random.below(6));
    network.run(3_000);
    for (const from of numbers) {
      for (const to of numbers.filter((number) => number !== from)) {
        const relays = [1, 2, 3].filter((relay) => relay !== from && relay !== to);
        const hasPath =
          isOpen(from, to) || relays.some((relay) => isOpen(from, relay) && isOpen(relay, to));
        expect(network.carries(from, to), `${from} to ${to} in round ${round}`).toBe(hasPath);
        expect(network.path(from, to)?.relay !== null).toBe(hasPath);
      }
    }
  }
});

test("the nearest relay is chosen, also after it was away", () => {
  const network = new Network(4, 2);
  network.delays.set(1, 40);
  network.cut(3, 4);
  network.run(5_000);
  expect(network.path(3, 4)?.relay).toBe(2);
  network.cut(2, 3);
  network.run(3_000);
  expect(network.path(3, 4)).toMatchObject({ relay: 1, roundTripMs: 160 });
  network.cuts.delete("2 3");
  network.run(20_000);
  expect(network.path(3, 4)?.relay).toBe(2);
});

test("a path whose round trip is longer than a tick stays up", () => {
  const network = new Network(3, 1);
  network.delays.set(3, 400);
  network.run(10_000);
  for (let second = 0; second < 60; second++) {
    network.run(1_000);
    expect(network.path(2, 3)).toMatchObject({ relay: 0, roundTripMs: 800 });
  }
});

test("a relay reports the new address of a node, and the endpoints are tried in turn", () => {
  const network = new Network(3, 1);
  const [second, third] = [network.host(2), network.host(3)];
  second.endpoint = "198.51.100.2:40000";
  third.endpoint = "198.51.100.3:40000";
  network.run(5_000);
  expect(network.path(2, 3)?.relay).toBe(1);
  expect(network.host(1).finder.listSeenEndpoints()).toEqual([
    ["n2", second.endpoint],
    ["n3", third.endpoint],
  ]);
  third.self = { ...third.self, seenAt: ["198.51.100.3:1", third.endpoint] };
  network.assign();
  network.run(8_000);
  expect([network.path(2, 3)?.relay, network.path(3, 2)?.relay]).toEqual([0, 0]);
});

test("a restarted daemon keeps the peers and the detours of the kernel", () => {
  const network = new Network(3, 1);
  network.cut(2, 3);
  network.run(5_000);
  network.host(2).finder = new PathFinder(createTestRandom());
  network.assign();
  for (let tick = 0; tick < 10; tick++) {
    network.run(tickMs);
    expect([network.carries(2, 3), network.carries(2, 1)]).toEqual([true, true]);
  }
});

test("a removed node and a replaced key leave the kernel at the next tick", () => {
  const network = new Network(3, 1);
  network.run(2_000);
  const { finder, self, peers } = network.host(1);
  finder.assign(self, [self, aPeer(2, { key: "new" })]);
  network.run(tickMs);
  expect([...peers.values()]).toMatchObject([{ key: "new", endpoint: "192.0.2.2:2377" }]);
});

test.each([
  [1419, 1408],
  [1212, 1200],
  [600, 576],
])("a path that carries %i bytes gets an MTU of %i, and recovers", (limit, mtu) => {
  const network = new Network(3, 1);
  network.run(5_000);
  network.mtus.set(3, limit);
  network.run(40_000);
  expect([network.host(1).finder.smallestMtu(), network.path(1, 2)?.mtu]).toEqual([mtu, 1420]);
  network.mtus.clear();
  network.run(40_000);
  expect(network.host(1).finder.smallestMtu()).toBe(1420);
});

test("a loss of 5% does not lower the MTU in 20 minutes", () => {
  const network = new Network(3, 1);
  network.lossPercent = 5;
  network.run(10_000);
  for (let step = 0; step < 120; step++) {
    network.run(10_000);
    expect(network.host(2).finder.smallestMtu()).toBeGreaterThanOrEqual(1420);
  }
});

const [home, office, ipv6] = ["198.51.100.1:2377", "203.0.113.1:2377", "[2001:db8::1]:2377"];
test.each<[string, string[], Partial<MeshPeer>, string[]]>([
  [
    "the outside of another site first",
    [home, "192.168.1.2:2377"],
    { endpoints: [office, "192.168.1.3:2377"], seenAt: ["203.0.113.1:9"] },
    [office, "203.0.113.1:9", "192.168.1.3:2377"],
  ],
  [
    "the inside of the same site first",
    [home, "192.168.1.2:2377"],
    { endpoints: [home, "192.168.1.3:2377"], seenAt: ["198.51.100.1:9"] },
    ["192.168.1.3:2377", "198.51.100.1:9"],
  ],
  [
    "never its own private address",
    [home, "192.168.1.2:2377"],
    { endpoints: [office, "192.168.1.2:2377"] },
    [office],
  ],
  ["only a shared family", ["[2001:db8::2]:2377"], { endpoints: [office, ipv6] }, [ipv6]],
  ["the other family if there is no shared one", [home], { endpoints: [ipv6] }, [ipv6]],
])("a node tries %s", (_, endpoints, peer, expected) => {
  expect(listEndpoints(aPeer(1, { endpoints }), aPeer(2, peer))).toEqual(expected);
});
