import { describe, expect, test } from "vitest";
import { aNetwork } from "../../model/testing/rows.ts";
import { diffNetworks, toKernelState } from "./diff.ts";
import { asGatewayNetwork, findGatewayRequirement, gatewayAttachment } from "./gateway-network.ts";
import { chooseBridgeName, hostPortName, overlapsHost } from "./host-bridges.ts";
import { listHostInterfaces } from "./host-interfaces.ts";
import { type LocalNetwork, localAttachment } from "./local-network.ts";
import type { NetworkUser, UserAttachment } from "./network-user.ts";
import { type PlanInput, planNetworks } from "./plan.ts";
import { aLocalNetwork } from "./testing/local-networks.ts";

const bridge = aLocalNetwork();
const gateway = asGatewayNetwork(
  aLocalNetwork({
    id: "gw",
    number: 1,
    bridgeName: "docker_gwbridge",
    subnet: "172.18.0.0/16",
    gateway: "172.18.0.1",
  }),
);
const front = aNetwork("front", { vni: 4097 });
const overlay = (id: string, vni: number, subnet: string, spec: object, rest: object = {}) =>
  aNetwork(id, { vni, subnet, spec: { ...front.spec, ...spec }, ...rest });
const networks = [
  front,
  overlay("ingress", 4096, "10.0.0.0/24", { ingress: true }),
  overlay("inner", 4098, "10.0.2.0/24", { internal: true }),
  overlay("clash", 4099, "172.18.5.0/24", {}),
  overlay("six", 4100, "10.0.4.0/24", {}, { ipv6: { subnet: "fd00::/64", gateway: "fd00::1" } }),
];
const mac = "02:42:0a:00:01:02";
const on = (networkId: string): UserAttachment =>
  networkId === bridge.id
    ? localAttachment(bridge, "172.17.0.2", mac)
    : { networkId, address: "10.0.1.2", prefixLength: 24, mac, aliases: [] };
const user = (id: string, ...attachments: UserAttachment[]): NetworkUser => ({
  id,
  containerId: id.repeat(64),
  attachments,
  hostPorts: [],
});
const ownIngress = {
  key: "ingress/n1",
  networkId: "ingress",
  taskId: "",
  nodeId: "n1",
  nodeAddress: "192.0.2.1",
  address: "10.0.0.2",
  mac,
  serviceId: "",
  serviceName: "",
  hostname: "",
  containerName: "",
  aliases: [],
  named: false,
};
const plan = (over: Partial<PlanInput>) =>
  planNetworks({
    nodeId: "n1",
    localAddress: "192.0.2.1",
    dataPathPort: 4789,
    networks,
    peers: [ownIngress],
    endpoints: [],
    locals: [bridge, gateway],
    users: [],
    ...over,
  });

test.each([
  ["172.17.0.0/16", { routes: ["192.168.1.0/24"] }, false],
  ["172.17.0.0/16", { routes: ["172.17.0.0/16"] }, true],
  ["172.17.0.0/16", { routes: ["172.17.3.0/24"] }, true],
  ["172.17.0.0/16", { routes: ["172.16.0.0/12"] }, false],
  ["192.168.1.128/25", { routes: [], connected: ["192.168.1.7/24"] }, true],
])("%s overlaps a host with %j: %s", (subnet, machine, expected) => {
  expect(overlapsHost(subnet, { interfaces: [], ...machine })).toBe(expected);
});

test.each([
  [[], [], "docker0"],
  [["docker0"], ["docker0"], "docker0"],
  [["docker0"], [], "shoal0"],
  [["shoal0"], ["shoal0"], "shoal0"],
  [["docker0", "shoal0"], [], "br-1"],
  [["br-1"], ["br-1"], "br-1"],
])(
  "with the interfaces %j, of which %j belong to this daemon, the bridge is named %s",
  (interfaces, ownBridges, name) => {
    expect(
      chooseBridgeName(["docker0", "shoal0"], "br-1", { routes: [], interfaces, ownBridges }),
    ).toBe(name);
  },
);

test("the veth names of a container differ by network and fit the kernel's limit", () => {
  const names = [0, 1, 4000].map((number) => hostPortName("f".repeat(64), { number }));
  expect(new Set(names).size).toBe(3);
  expect(names.map((name) => name.length)).toEqual([15, 15, 15]);
});

test.each<[readonly string[], readonly LocalNetwork[], string]>([
  [["front"], [gateway], "IPv4"],
  [["ingress"], [gateway], "IPv4"],
  [["inner", "front"], [gateway], "IPv4"],
  [["six"], [gateway], "both"],
  [["inner"], [gateway], "none"],
  [["ingress", "inner"], [gateway], "none"],
  [["bridge", "front"], [gateway], "none"],
  [["front", "clash"], [gateway], "none"],
  [["front"], [], "none"],
])("a container on %j needs docker_gwbridge (%#)", (ids, others, expected) => {
  const need = findGatewayRequirement(ids.map(on), networks, [bridge, ...others]);
  expect(need === null ? "none" : need.hasIpv6 ? "both" : "IPv4").toBe(expected);
});

test("docker_gwbridge has IPv6 only while a container needs it", () => {
  const ipv6With = (hasIpv6: boolean) => {
    const users = [
      user("a", on("front"), gatewayAttachment({ network: gateway, hasIpv6 }, "172.18.0.3", mac)),
    ];
    return plan({ users }).bridges.get("docker_gwbridge")?.settings.ipv6;
  };
  expect([ipv6With(false), ipv6With(true)]).toEqual([undefined, "fd73:686f:616c:1::1/64"]);
});

describe("an upgrade from the layout with uplinks", () => {
  const [container, task] = [user("a", on("bridge")), user("b", on("front"))];
  const earlier = plan({ locals: [{ ...bridge, overlapsHost: true }], users: [container, task] });
  const existing = toKernelState(earlier);

  test("does not change anything that running containers use", () => {
    const ops = diffNetworks(existing, plan({ users: [container, task], existing }), earlier);
    expect(ops).toMatchObject([{ op: "host-bridge-add", device: "docker_gwbridge" }]);
  });

  test("moves a network to the host, and removes an overlay's uplink, when their containers have stopped", () => {
    const egress = gatewayAttachment({ network: gateway, hasIpv6: false }, "172.18.0.3", mac);
    const users = [user("c", on("bridge")), user("d", on("front"), egress)];
    expect(listHostInterfaces(earlier)).toEqual(["shoal-local", "shoal001000", "shoal001001"]);
    expect(listHostInterfaces(plan({ users, existing }))).toEqual([
      "docker0",
      "docker_gwbridge",
      "shoal001000",
    ]);
    expect(listHostInterfaces(plan({ users }))).toEqual(["docker0", "docker_gwbridge"]);
  });
});
