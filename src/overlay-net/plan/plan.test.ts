import { describe, expect, test } from "vitest";
import type { PublishedPort } from "../../model/port.ts";
import { aNetwork } from "../../model/testing/rows.ts";
import type { NativeSandbox, NetworkOp } from "../../wire/native.ts";
import type { NetworkPeer, ServiceEndpoint } from "../../wire/session.ts";
import { diffNetworks, type KernelState, toKernelState } from "./diff.ts";
import { localAttachment } from "./local-network.ts";
import type { NetworkUser } from "./network-user.ts";
import { type NetworkState, type PlanInput, planNetworks, portName } from "./plan.ts";
import { aLocalNetwork } from "./testing/local-networks.ts";

const network = aNetwork("net", { vni: 4097 });
const { spec } = network;
const internal = aNetwork("in", {
  vni: 4098,
  subnet: "10.0.2.0/24",
  gateway: "10.0.2.1",
  spec: { ...spec, name: "in", internal: true },
});
const ingress = aNetwork("ingress", {
  vni: 4096,
  subnet: "10.0.0.0/24",
  gateway: "10.0.0.1",
  spec: { ...spec, name: "ingress", ingress: true },
});
const local = aLocalNetwork();

function peer(digit: number, nodeId: string, over: Partial<NetworkPeer> = {}): NetworkPeer {
  return {
    key: `net/t${digit}`,
    networkId: "net",
    taskId: `t${digit}`,
    nodeId,
    nodeAddress: `192.0.2.${nodeId.slice(1)}`,
    address: `10.0.1.${digit}`,
    mac: `02:42:0a:00:01:0${digit}`,
    serviceId: "web",
    serviceName: "web",
    hostname: "",
    containerName: `web.${digit}.t${digit}`,
    aliases: [],
    named: true,
    ...over,
  };
}
function ingressPeer(digit: number, nodeId: string, over: Partial<NetworkPeer> = {}): NetworkPeer {
  const address = `10.0.0.${digit}`;
  const mac = `02:42:0a:00:00:0${digit}`;
  return peer(digit, nodeId, { networkId: "ingress", address, mac, ...over });
}
const ownIngress = ingressPeer(9, "n1", { taskId: "", serviceId: "", named: false });
const published: PublishedPort = {
  name: "",
  protocol: "tcp",
  target: 80,
  published: 8080,
  mode: "ingress",
};
const web: ServiceEndpoint = {
  key: "web",
  serviceName: "web",
  virtualAddresses: [{ networkId: "net", address: "10.0.1.200", aliases: [] }],
  ingressPorts: [published],
};
function on(networkId: string, address: string) {
  return { networkId, address, prefixLength: 24, mac: "02:42:0a:00:01:02", aliases: [] };
}
function task(over: Partial<NetworkUser> = {}): NetworkUser {
  const attachments = [on("net", "10.0.1.2")];
  return { id: "t2", containerId: "abcdef0123456789", attachments, hostPorts: [], ...over };
}
function plan(over: Partial<PlanInput> = {}): NetworkState {
  return planNetworks({
    nodeId: "n1",
    localAddress: "192.0.2.1",
    dataPathPort: 4789,
    networks: [network, internal],
    peers: [],
    endpoints: [],
    locals: [local],
    users: [task()],
    ...over,
  });
}
const empty = plan({ users: [] });
const all = [network, internal, ingress];

describe("plan", () => {
  test("plans one sandbox for each network in use, with paths only to remote endpoints", () => {
    const peers = [peer(2, "n1"), peer(3, "n2"), peer(4, "n3", { named: false })];
    const state = plan({ peers });
    expect([...state.sandboxes.keys()]).toEqual(["ov-001001"]);
    const sandbox = state.sandboxes.get("ov-001001");
    expect(sandbox).toMatchObject({
      bridge: { address: "10.0.1.1/24", mac: null, mtu: 1450 },
      uplink: { device: "shoal001001", subnet: "10.0.1.0/24", masquerade: false },
      ports: [{ port: "vabcdef012345", name: "eth0", address: "10.0.1.2/24", gateway: "10.0.1.1" }],
    });
    expect(Object.fromEntries(sandbox?.fdb ?? [])).toEqual({
      "02:42:0a:00:01:03": "192.0.2.2",
      "02:42:0a:00:01:04": "192.0.2.3",
    });
    expect(portName("a".repeat(64)).length).toBeLessThan(16);
  });

  test("on an IPv6 network, containers, services and paths each get the matching IPv6 address", () => {
    const ipv6 = { subnet: "fd00::/64", gateway: "fd00::1" };
    const state = plan({
      networks: [{ ...network, ipv6 }],
      peers: [peer(2, "n1"), peer(3, "n2")],
      endpoints: [web],
      users: [task({ hostPorts: [{ ...published, mode: "host" }] })],
    });
    const sandbox = state.sandboxes.get("ov-001001");
    expect(sandbox?.ipv6).toBe("fd00::1/64");
    expect(sandbox?.ports).toMatchObject([{ ipv6: { address: "fd00::2/64", gateway: "fd00::1" } }]);
    expect([...(sandbox?.neighbours.keys() ?? [])]).toEqual(["10.0.1.3", "fd00::3"]);
    expect(Object.fromEntries(sandbox?.services ?? [])).toEqual({
      "10.0.1.200": ["10.0.1.2", "10.0.1.3"],
      "fd00::c8": ["fd00::2", "fd00::3"],
    });
    expect([...state.published.keys()]).toEqual(["tcp/8080", "tcp/:::8080"]);
  });

  test("a task without a container has a sandbox but no port yet", () => {
    const state = plan({ users: [task({ containerId: null })] });
    expect(state.sandboxes.get("ov-001001")?.ports).toEqual([]);
  });

  test("a virtual IP routes to the serving tasks, and exists even if there are none", () => {
    const services = (peers: readonly NetworkPeer[]) =>
      Object.fromEntries(
        plan({ peers, endpoints: [web] }).sandboxes.get("ov-001001")?.services ?? [],
      );
    const peers = [
      peer(4, "n2"),
      peer(3, "n1"),
      peer(5, "n2", { named: false }),
      peer(6, "n2", { serviceId: "db" }),
    ];
    expect(services(peers)).toEqual({ "10.0.1.200": ["10.0.1.3", "10.0.1.4"] });
    expect(services([])).toEqual({ "10.0.1.200": [] });
  });

  const bridge = localAttachment(local, "172.17.0.2", "02:42:ac:11:00:02");
  test.each([
    [[on("net", "10.0.1.2")], ["10.0.1.1"]],
    [
      [on("ingress", "10.0.0.2"), on("in", "10.0.2.2"), on("net", "10.0.1.2")],
      [null, null, "10.0.1.1"],
    ],
    [[on("in", "10.0.2.2")], [null]],
    [
      [on("ingress", "10.0.0.2"), bridge],
      [null, "172.17.0.1"],
    ],
  ])("the egress of %j", (attachments, gateways) => {
    const state = plan({
      networks: all,
      peers: [ownIngress],
      users: [task({ attachments })],
    });
    const ports = [...state.sandboxes.values(), ...state.bridges.values()].flatMap(
      (item) => item.ports,
    );
    const byName = ports.toSorted((a, b) => (a.name < b.name ? -1 : 1));
    expect(byName.map((port) => port.gateway)).toEqual(gateways);
  });

  test("an internal network has no uplink, and a local network has no VXLAN device", () => {
    const attachments = [on("in", "10.0.2.2"), bridge];
    const locals = [{ ...local, overlapsHost: true as const }];
    const { sandboxes } = plan({ locals, users: [task({ attachments })] });
    expect(sandboxes.get("ov-001002")?.uplink).toBeNull();
    expect(sandboxes.get("ov-local")).toMatchObject({
      vxlan: null,
      uplink: { device: "shoal-local", subnet: "172.17.0.0/16" },
    });
    const links = [...sandboxes.values()].flatMap((item) => item.uplink?.address ?? []);
    expect(new Set(links).size).toBe(links.length);
  });

  test("published ports are open on a node without tasks once it has an ingress address", () => {
    const peers = [ingressPeer(3, "n2"), ingressPeer(4, "n3", { named: false })];
    const without = plan({ networks: all, peers, endpoints: [web], users: [] });
    expect([without.sandboxes.size, without.published.size]).toEqual([0, 0]);
    const state = plan({
      networks: all,
      peers: [...peers, ownIngress],
      endpoints: [web],
      users: [],
    });
    expect(state.sandboxes.get("ov-001000")).toMatchObject({
      bridge: { address: "10.0.0.9/24", mac: ownIngress.mac },
      uplink: { masquerade: true },
    });
    expect([...state.published.values()]).toEqual([
      { protocol: "tcp", port: 8080, targets: [{ address: "10.0.0.3", port: 80 }], userId: null },
    ]);
  });

  test("a port that preserves client addresses routes to all tasks or to local ones, and replies leave through the ingress network", () => {
    const attachments = [on("ingress", "10.0.0.4"), on("net", "10.0.1.2")];
    const own = { ...published, mode: "host", published: 8090 } as const;
    const peers = [ownIngress, ingressPeer(3, "n2"), ingressPeer(4, "n1", { taskId: "t2" })];
    const stateOf = (clientAddress?: "keep" | "local", networks = all) =>
      plan({
        networks,
        peers,
        endpoints: [
          { ...web, ingressPorts: [{ ...published, ...(clientAddress && { clientAddress }) }] },
        ],
        users: [task({ attachments, hostPorts: [own] })],
      });
    const seen = (state: NetworkState) =>
      [...state.published.values()].map(({ port, targets, keepsClient = false }) => {
        return [port, targets.map(({ address }) => address).join(), keepsClient];
      });
    const gateways = (state: NetworkState) =>
      [...state.sandboxes.values()].flatMap(({ ports }) => ports.map(({ gateway }) => gateway));
    const [nat, keep, local] = [stateOf(), stateOf("keep"), stateOf("local")];
    const both = "10.0.0.3,10.0.0.4";
    expect(seen(nat)).toEqual([
      [8080, both, false],
      [8090, "10.0.1.2", false],
    ]);
    expect(seen(keep)).toEqual([
      [8080, both, true],
      [8090, "10.0.0.4", true],
    ]);
    expect(seen(local)[0]).toEqual([8080, "10.0.0.4", true]);
    expect([nat, keep, local].map(gateways)).toEqual([
      [null, "10.0.1.1"],
      ["10.0.0.9", null],
      ["10.0.0.9", null],
    ]);
    const ipv6 = { subnet: "fd00::/64", gateway: "fd00::1" };
    expect(gateways(stateOf("keep", [{ ...network, ipv6 }, ingress]))).toEqual(["10.0.0.9", null]);
    // When the service is updated, its containers keep running and their egress changes.
    for (const [from, to, by] of [
      [nat, keep, "10.0.0.9"],
      [keep, nat, "10.0.1.1"],
      [null, keep, "10.0.0.9"],
    ] as const) {
      const ops = diffNetworks(toKernelState(from ?? keep), to, from);
      const moved = ops.flatMap((op) => (op.op === "endpoint-add" ? [op.gateway] : []));
      expect(moved).toEqual([by]);
      expect(diffNetworks(toKernelState(to), to, to)).toEqual([]);
    }
  });

  test("host ports route to their task through its egress network, and a second user of a port is rejected", () => {
    const port: PublishedPort = { ...published, mode: "host" };
    const state = plan({
      users: [task({ hostPorts: [port] }), task({ id: "late", hostPorts: [port] })],
    });
    expect([...state.published.values()]).toEqual([
      { protocol: "tcp", port: 8080, targets: [{ address: "10.0.1.2", port: 80 }], userId: "t2" },
    ]);
    expect([...state.refused]).toEqual([["late", port]]);
  });
});

test("a port specifies its sandbox if a local network overlaps another network", () => {
  const own = aLocalNetwork({
    id: "own",
    number: 1,
    subnet: "10.0.0.0/16",
    gateway: "10.0.0.1",
    overlapsHost: true,
  });
  const to = (id: string, networkId: string, number: number) =>
    task({
      id,
      containerId: id,
      attachments: [on(networkId, "10.0.1.2")],
      hostPorts: [{ ...published, mode: "host", published: number }],
    });
  const users = [to("t", "net", 1), to("c", "own", 2)];
  const names = (state: NetworkState) => [...state.published.values()].map((one) => one.sandbox);
  expect(names(plan({ locals: [local, own], users }))).toEqual(["ov-001001", "ov-local1"]);
  expect(names(plan({ locals: [local, own], users: users.slice(0, 1) }))).toEqual([undefined]);
});

/** Returns the kernel's state after applying `ops`. */
function apply(have: KernelState, ops: readonly NetworkOp[]): KernelState {
  type Mutable = { -readonly [K in keyof NativeSandbox]: NativeSandbox[K] };
  const boxes = new Map<string, Mutable>(
    have.sandboxes.map((item) => [item.sandbox, { ...item }] as const),
  );
  const ports = new Map(have.ports.map((item) => [`${item.protocol}/${item.port}`, item]));
  const bridges = new Map(have.bridges.map((item) => [item.device, item]));
  for (const op of ops) {
    if (op.op === "host-bridge-add") {
      const { op: _, device, localRoute: __, ...settings } = op;
      bridges.set(device, { device, settings, ports: bridges.get(device)?.ports ?? [] });
      continue;
    }
    if (op.op === "host-bridge-remove") {
      bridges.delete(op.device);
      continue;
    }
    if (op.op === "host-endpoint-add" || op.op === "host-endpoint-remove") {
      const bridge = bridges.get(op.bridge);
      if (bridge === undefined) throw new Error(`${op.op} on a missing bridge`);
      const others = bridge.ports.filter((port) => port !== op.port);
      bridges.set(op.bridge, {
        ...bridge,
        ports: op.op === "host-endpoint-add" ? [...others, op.port] : others,
      });
      continue;
    }
    if (op.op === "port-put" || op.op === "port-remove") {
      const { protocol, port } = op;
      if (op.op === "port-remove") ports.delete(`${protocol}/${port}`);
      else ports.set(`${protocol}/${port}`, { protocol, port, targets: op.targets });
      continue;
    }
    if (op.op === "encryption-put" || op.op === "encryption-remove") continue;
    if (op.op === "sandbox-remove" || op.op === "uplink-remove") {
      for (const [key, port] of ports) ports.set(key, { ...port, targets: [] });
    }
    if (op.op === "sandbox-remove") {
      boxes.delete(op.sandbox);
      continue;
    }
    if (op.op === "sandbox-add" && !boxes.has(op.sandbox)) {
      boxes.set(op.sandbox, bare(op.sandbox));
    }
    const box = boxes.get(op.sandbox);
    if (box === undefined) throw new Error(`${op.op} in a missing sandbox`);
    const { sandbox: _, op: __, ...rest } = op as NetworkOp & Record<string, unknown>;
    switch (op.op) {
      case "bridge-add":
        box.bridge = { address: op.address, mtu: op.mtu };
        break;
      case "vxlan-add":
        if (box.vxlan !== null) Object.assign(box, { fdb: [], neighbours: [] });
        box.vxlan = rest as unknown as Mutable["vxlan"];
        break;
      case "mtu-set":
        box.bridge &&= { ...box.bridge, mtu: op.mtu };
        box.vxlan &&= { ...box.vxlan, mtu: op.mtu };
        break;
      case "uplink-add":
        if (box.uplink !== null) throw new Error("a second uplink");
        box.uplink = rest as unknown as Mutable["uplink"];
        break;
      case "uplink-remove":
        box.uplink = null;
        break;
      case "endpoint-add":
        box.ports = [...box.ports, op.port];
        break;
      case "endpoint-remove":
        box.ports = box.ports.filter((port) => port !== op.port);
        break;
      case "fdb-put":
        box.fdb = [...box.fdb, { mac: op.mac, remote: op.remote }];
        break;
      case "fdb-remove":
        box.fdb = box.fdb.filter((item) => item.mac !== op.mac || item.remote !== op.remote);
        break;
      case "neighbour-put":
        box.neighbours = [
          ...box.neighbours.filter((item) => item.address !== op.address),
          { address: op.address, mac: op.mac },
        ];
        break;
      case "neighbour-remove":
        box.neighbours = box.neighbours.filter((item) => item.address !== op.address);
        break;
      case "service-put":
        box.services = [
          ...box.services.filter((item) => item.address !== op.address),
          { address: op.address, backends: op.backends },
        ];
        break;
      case "service-remove":
        box.services = box.services.filter((item) => item.address !== op.address);
        break;
    }
  }
  return {
    sandboxes: [...boxes.values()],
    bridges: [...bridges.values()],
    ports: [...ports.values()],
  };
}
function bare(sandbox: string): NativeSandbox {
  const lists = { ports: [], fdb: [], neighbours: [], services: [] };
  return { sandbox, bridge: null, vxlan: null, uplink: null, ...lists };
}

describe("diff", () => {
  const everything = {
    networks: all,
    endpoints: [web],
    peers: [ownIngress, ingressPeer(3, "n2"), peer(3, "n2"), peer(4, "n1")],
  };
  const states: readonly NetworkState[] = [
    empty,
    plan(),
    plan({ peers: [peer(3, "n2")] }),
    plan({ peers: [peer(3, "n3"), peer(4, "n2")], endpoints: [web] }),
    plan({
      peers: [peer(3, "n2", { mac: "02:42:0a:00:01:33" })],
      users: [task({ containerId: null })],
    }),
    plan({ localAddress: "192.0.2.99" }),
    plan({ peers: [peer(3, "n2")], isExternal: true }),
    plan({ networks: [{ ...network, mtu: 1350 }] }),
    plan(everything),
    plan({
      ...everything,
      users: [task({ attachments: [localAttachment(local, "172.17.0.2", "02:42:ac:11:00:02")] })],
    }),
    plan({ ...everything, peers: [{ ...ownIngress, address: "10.0.0.8" }] }),
    plan({ networks: [{ ...network, spec: internal.spec }] }),
    plan({ users: [task({ hostPorts: [{ ...published, mode: "host" }] })] }),
    ...[
      { macvlan: { parent: null, mode: "bridge" } as const },
      { routed: true as const },
      { overlapsHost: true as const },
    ].map((kind) =>
      plan({
        locals: [{ ...local, ...kind }],
        users: [task({ attachments: [localAttachment(local, "172.17.0.2", "02:42:ac:11:00:02")] })],
      }),
    ),
  ];
  test("converges from any state to any other, after which the diff is empty", () => {
    for (const from of states) {
      for (const to of states) {
        const ops = diffNetworks(toKernelState(from), to);
        const after = apply(toKernelState(from), ops);
        expect(diffNetworks(after, to)).toEqual([]);
        expect(after.sandboxes.map((item) => item.sandbox).sort()).toEqual(
          [...to.sandboxes.keys()].sort(),
        );
      }
    }
  });

  test.each([
    ["a smaller MTU", { networks: [{ ...network, mtu: 1350 }] }, [{ op: "mtu-set", mtu: 1350 }]],
    [
      "an address behind NAT",
      { isExternal: true },
      [{ op: "vxlan-add", local: "0.0.0.0" }, { op: "fdb-put" }, { op: "neighbour-put" }],
    ],
  ])("%s is applied without disconnecting containers", (_, change, expected) => {
    const peers = [peer(3, "n2")];
    const ops = diffNetworks(toKernelState(plan({ peers })), plan({ peers, ...change }));
    expect(ops).toMatchObject(expected);
  });

  test("for a moved endpoint, the old path is removed before the new one is added", () => {
    const at = (node: string) => plan({ peers: [peer(3, node)] });
    const ops = diffNetworks(toKernelState(at("n2")), at("n3"));
    expect(ops.map((op) => op.op)).toEqual(["fdb-remove", "fdb-put"]);
  });

  test("for a replaced task, adds the new path, updates the virtual IP, then removes the old path", () => {
    const at = (digit: number) => plan({ peers: [peer(digit, "n2")], endpoints: [web] });
    const ops = diffNetworks(toKernelState(at(3)), at(4));
    expect(ops.map((op) => op.op)).toEqual([
      "fdb-put",
      "neighbour-put",
      "service-put",
      "fdb-remove",
      "neighbour-remove",
    ]);
  });

  test("other programs' sandboxes are left alone, and incomplete sandboxes are completed", () => {
    expect(diffNetworks({ ...toKernelState(empty), sandboxes: [bare("mine")] }, empty)).toEqual([]);
    const ops = diffNetworks({ ...toKernelState(empty), sandboxes: [bare("ov-001001")] }, plan());
    expect(ops.map((op) => op.op)).toEqual([
      "sandbox-add",
      "bridge-add",
      "vxlan-add",
      "uplink-add",
      "endpoint-add",
    ]);
  });
});
