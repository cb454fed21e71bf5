import { expect, test } from "vitest";
import type { Container } from "../../model/container.ts";
import type { EndpointConfig, HostConfig } from "../../model/host-config.ts";
import type { PublishedPort } from "../../model/port.ts";
import { aTaskSpec } from "../../model/testing/rows.ts";
import type { NetworkOp } from "../../wire/native.ts";
import { anAssignedTask } from "../../worker/testing/fakes.ts";
import { aLocalNetwork } from "../plan/testing/local-networks.ts";
import { createNetworkFixture } from "./testing/network-fixture.ts";

const onBridge: EndpointConfig = {
  networkId: "local",
  networkName: "bridge",
  aliases: [],
  address: null,
  mac: null,
  links: [],
  driverOptions: {},
};
/** Returns a container with only the fields that networking reads. */
function container(id: string, host: Partial<HostConfig> = {}, overrides: Partial<Container> = {}) {
  const asked = { endpoints: [onBridge], ports: [], publishAll: false, exposedPorts: [], ...host };
  const spec = { dns: null, sysctls: {} };
  return {
    id,
    name: id,
    hostname: id,
    state: "created",
    networks: [],
    spec,
    host: asked,
    ...overrides,
  } as unknown as Container;
}
const port = (target: number, published: number, hostAddress?: string): PublishedPort => ({
  name: "",
  protocol: "tcp",
  target,
  published,
  mode: "host",
  ...(hostAddress !== undefined && { hostAddress }),
});
const opened = (ops: readonly NetworkOp[]) =>
  ops.flatMap((op) => (op.op === "port-put" ? [`${op.address ?? "*"}:${op.port}`] : []));

test("outside a swarm, a container gets an address and an interface, and both are freed when it is released", async () => {
  const { node, start, clock, events, ops } = createNetworkFixture();
  start();
  const { containers } = node;
  const { networks } = await containers.connect(container("a"));
  expect(networks).toMatchObject([
    {
      networkId: "local",
      networkName: "bridge",
      address: "172.17.0.2",
      prefixLength: 16,
      gateway: "172.17.0.1",
      mac: expect.stringMatching(/^[0-9a-f][26ae](:[0-9a-f]{2}){5}$/),
      interfaceName: "eth0",
    },
  ]);
  await containers.attach("a");
  expect(ops().at(-1)).toMatchObject({ op: "host-endpoint-add", containerId: "a", name: "eth0" });
  await containers.release("a");
  await clock.advance(0);
  expect(ops().at(-1)).toMatchObject({ op: "host-endpoint-remove", bridge: "docker0" });
  expect(events).toEqual(["connect bridge", "disconnect bridge"]);
  // A freed address is not reused immediately.
  expect((await containers.connect(container("b"))).networks[0]?.address).toBe("172.17.0.3");
  node.stop();
});

test("neither a task nor a container reports a gateway on an internal network", async () => {
  const { node, networks, start } = createNetworkFixture([
    aLocalNetwork({ id: "local", internal: true }),
  ]);
  start();
  const connections = [
    await networks.connect(anAssignedTask("t", { spec: aTaskSpec({ networks: [] }) })),
    await node.containers.connect(container("a")),
  ];
  expect(connections).toMatchObject(Array(2).fill({ networks: [{ gateway: "" }] }));
  node.stop();
});

test("tasks and containers share a network and the host's ports", async () => {
  const { node, networks, start } = createNetworkFixture();
  start();
  const spec = aTaskSpec({ networks: [] });
  const { networks: ofTask } = await networks.connect(
    anAssignedTask("t", { spec, hostPorts: [port(80, 8080)] }),
  );
  const { networks: ofContainer } = await node.containers.connect(container("a"));
  expect([ofTask[0]?.address, ofContainer[0]?.address]).toEqual(["172.17.0.2", "172.17.0.3"]);
  await expect(
    node.containers.connect(container("b", { ports: [port(80, 8080)] })),
  ).rejects.toMatchObject({
    code: "internal",
    message:
      "driver failed programming external connectivity on endpoint b (b): Bind for 0.0.0.0:8080 failed: port is already allocated",
  });
  // The failed container was cleaned up, so its address is free.
  await node.containers.connect(container("c", { ports: [port(80, 8081)] }));
  node.stop();
});

test("a port can be published on two specific addresses, but not on both a specific address and all addresses", async () => {
  const { node, start, ops } = createNetworkFixture();
  start();
  const connect = (id: string, ports: readonly PublishedPort[]) =>
    node.containers.connect(container(id, { ports }));
  await connect("a", [port(80, 80, "127.0.0.1")]);
  await connect("b", [port(80, 80, "127.0.0.2")]);
  await expect(connect("c", [port(80, 80)])).rejects.toThrow("Bind for 0.0.0.0:80 failed");
  await expect(connect("d", [port(80, 80, "127.0.0.2")])).rejects.toThrow(
    "Bind for 127.0.0.2:80 failed",
  );
  expect(opened(ops())).toEqual(["127.0.0.1:80", "127.0.0.2:80"]);
  node.stop();
});

test("a container's host ports are closed before its interface is removed", async () => {
  const { node, start, ops } = createNetworkFixture();
  start();
  await node.containers.connect(container("a", { ports: [port(80, 8080)] }));
  await node.containers.attach("a");
  await node.containers.release("a");
  // A connection that is forwarded to a removed interface would hang until it times out.
  expect(ops().filter(({ op }) => op.endsWith("-remove"))).toMatchObject([
    { op: "port-remove", port: 8080 },
    { op: "host-endpoint-remove" },
  ]);
  node.stop();
});

test("--publish-all allocates host ports for exposed ports that are not published", async () => {
  const { node, start } = createNetworkFixture();
  start();
  const { ports } = await node.containers.connect(
    container("a", {
      publishAll: true,
      exposedPorts: ["80/tcp", "53/udp", "81/tcp"],
      ports: [port(80, 8080)],
    }),
  );
  expect(ports.map((one) => [one.protocol, one.target, one.published])).toEqual([
    ["tcp", 80, 8080],
    ["udp", 53, 32_768],
    ["tcp", 81, 32_769],
  ]);
  node.stop();
});

test("an adopted container keeps its addresses and ports, even when the node leaves the swarm", async () => {
  const first = createNetworkFixture();
  first.start();
  const made = container("a", { ports: [port(80, 0)] });
  const connection = await first.node.containers.connect(made);
  first.node.stop();

  const { clock, networks, node, ops, start } = createNetworkFixture();
  node.containers.adopt({ ...made, ...connection, state: "running" });
  const assignment = { nodeId: "n1", localAddress: "", dataPathPort: 4789, peers: [] };
  networks.assign({ ...assignment, revision: 3, networks: [], endpoints: [] });
  start();
  await clock.advance(0);
  expect(ops().map((op) => op.op)).toEqual(["host-endpoint-add", "port-put"]);
  networks.assign({ ...assignment, revision: 0, networks: [], endpoints: [] });
  networks.stop();
  await clock.advance(0);
  expect(ops()).toHaveLength(2);
  expect(await node.containers.connect(made)).toEqual(connection);
  node.stop();
});

const back = aLocalNetwork({
  id: "b1",
  name: "back",
  number: 1,
  subnet: "10.1.0.0/24",
  gateway: "10.1.0.1",
  isStatic: true,
});
const onBack: EndpointConfig = { ...onBridge, networkId: "b1", networkName: "back" };

test("on a user-defined network, a container resolves by name, alias, short ID, hostname and links", async () => {
  const { node, start, calls, zones } = createNetworkFixture([
    aLocalNetwork({ id: "local" }),
    back,
  ]);
  start();
  const run = async (name: string, endpoint: Partial<EndpointConfig>) => {
    const id = name.repeat(32);
    const endpoints = [onBridge, { ...onBack, ...endpoint }];
    await node.containers.connect(container(id, { endpoints }, { name, hostname: `host-${name}` }));
    await node.containers.attach(id);
  };
  await run("db", { aliases: ["store"], address: "10.1.0.9" });
  await run("web", { links: ["db:data"] });
  const names = (id: string) =>
    zones()
      .findLast(({ networkId }) => networkId === id)
      ?.records.map(({ addresses, name }) => `${name} ${addresses.join()}`);
  expect(names("b1")?.slice(0, 2)).toEqual(["db 10.1.0.9", "web 10.1.0.2"]);
  expect(names("b1")).toEqual(
    expect.arrayContaining(["store 10.1.0.9", "dbdbdbdbdbdb 10.1.0.9", "host-db 10.1.0.9"]),
  );
  expect(names("local")).toBeUndefined();
  const web = "web".repeat(32);
  expect(names(`links-${web}`)).toEqual(["data 10.1.0.9"]);
  expect(calls.at(-1)?.fields["clients"]).toMatchObject([
    { containerId: web, networkIds: ["b1", `links-${web}`], upstreams: ["fd00::53", "192.0.2.53"] },
  ]);
  node.stop();
});

test("a running container can join a second network, which provides egress after it leaves the first", async () => {
  const { node, start, events, ops } = createNetworkFixture([aLocalNetwork({ id: "local" }), back]);
  start();
  const change = async (endpoints: readonly EndpointConfig[]) => {
    const { networks } = await node.containers.connect(container("a", { endpoints }));
    await node.containers.attach("a");
    return networks.map(({ interfaceName, networkName }) => `${interfaceName} ${networkName}`);
  };
  expect(await change([onBridge])).toEqual(["eth0 bridge"]);
  const preferred = { ...onBridge, gatewayPriority: 1 };
  expect(await change([preferred, onBack])).toEqual(["eth0 bridge", "eth1 back"]);
  expect(ops().at(-1)).toMatchObject({ op: "host-endpoint-add", name: "eth1", gateway: null });
  expect(await change([onBack])).toEqual(["eth1 back"]);
  expect(ops().slice(-2)).toMatchObject([
    { op: "host-endpoint-remove", bridge: "docker0" },
    { op: "host-endpoint-add", name: "eth1", gateway: "10.1.0.1" },
  ]);
  expect(events).toEqual(["connect bridge", "connect back", "disconnect bridge"]);
  node.stop();
});

test.each([
  [onBridge, "10.1.0.9", "supported only when connecting to networks with user configured subnets"],
  [onBack, "10.2.0.9", "no configured subnet or ip-range contain the IP address 10.2.0.9"],
])("rejects an invalid static address on $networkName: %s", async (endpoint, address, why) => {
  const { node } = createNetworkFixture([aLocalNetwork({ id: "local" }), back]);
  await expect(node.containers.resolve([{ ...endpoint, address }])).rejects.toMatchObject({
    code: "invalid",
    message: expect.stringContaining(why),
  });
});

test("two containers cannot have the same static address", async () => {
  const { node, start } = createNetworkFixture([aLocalNetwork({ id: "local" }), back]);
  start();
  const at = (address: string) => ({ endpoints: [{ ...onBack, address }] });
  await node.containers.connect(container("a", at("10.1.0.9")));
  for (const address of ["10.1.0.9", "10.1.0.1"]) {
    await expect(node.containers.connect(container("b", at(address)))).rejects.toThrow(
      "Address already in use",
    );
  }
  node.stop();
});

const dual = { ...back, ipv6: { subnet: "fd00::/64", gateway: "fd00::1" } };

test("an IPv6 network gives each container addresses, names and ports in both families", async () => {
  const { node, start, ops, zones } = createNetworkFixture([aLocalNetwork({ id: "local" }), dual]);
  start();
  const run = async (
    id: string,
    endpoint: Partial<EndpointConfig>,
    ports: PublishedPort[] = [],
  ) => {
    const endpoints = [{ ...onBack, ...endpoint }];
    const { networks } = await node.containers.connect(container(id, { endpoints, ports }));
    await node.containers.attach(id);
    return [networks[0]?.address, networks[0]?.ipv6?.address, networks[0]?.ipv6?.gateway];
  };
  const ports = [port(80, 8080), port(80, 8081, "fc01::1")];
  expect(await run("a", { ipv6Address: "fd00::3" }, ports)).toEqual([
    "10.1.0.2",
    "fd00::3",
    "fd00::1",
  ]);
  // 10.1.0.3 is skipped because it maps to the IPv6 address that the first container requested.
  expect(await run("b", {})).toEqual(["10.1.0.4", "fd00::4", "fd00::1"]);
  expect(opened(ops())).toEqual(["*:8080", ":::8080", "fc01::1:8081"]);
  expect(ops()).toContainEqual(
    expect.objectContaining({ op: "host-bridge-add", device: "br-1", ipv6: "fd00::1/64" }),
  );
  expect(ops().at(-1)).toMatchObject({ ipv6: { address: "fd00::4/64", gateway: "fd00::1" } });
  const records = zones().findLast(({ networkId }) => networkId === "b1")?.records;
  expect(records?.find(({ name }) => name === "b")?.addresses).toEqual(["10.1.0.4", "fd00::4"]);
  for (const ipv6Address of ["fd00::1", "fd00::3", "fd00::4"]) {
    await expect(run("c", { ipv6Address })).rejects.toThrow("Address already in use");
  }
  await expect(run("c", { address: "10.1.0.3" })).rejects.toThrow("Address already in use");
  const only = container("d", { ports: [port(80, 8082, "fc01::1")] });
  await expect(node.containers.connect(only)).rejects.toThrow(/d has no IPv6 address; connect it/);
  node.stop();
});

test("a container on a macvlan network publishes no ports, and its parent interface does not block the swarm", async () => {
  const lan = aLocalNetwork({
    id: "b2",
    name: "lan",
    number: 2,
    subnet: "10.2.0.0/24",
    gateway: "10.2.0.1",
    macvlan: { parent: "eth0", mode: "bridge" },
  });
  const world = createNetworkFixture([aLocalNetwork({ id: "local" }), lan]);
  const { applied, events, networks, node, ops, setRefuse, start } = world;
  start();
  const onLan = { ...onBridge, networkId: "b2", networkName: "lan" };
  const made = container("a", { endpoints: [onLan], ports: [port(80, 8080)] });
  expect(await node.containers.connect(made)).toMatchObject({
    networks: [{ address: "10.2.0.2", gateway: "10.2.0.1" }],
    ports: [],
  });
  setRefuse((op) => {
    const message = "eth0 was not found on this machine";
    const failure = { code: "not-found", errno: null, message, doing: "joining" } as const;
    return op.op === "endpoint-add" ? failure : null;
  });
  await expect(node.containers.attach("a")).rejects.toThrow("joining: eth0 was not found");
  const assignment = { nodeId: "n1", localAddress: "", dataPathPort: 4789, peers: [] };
  networks.assign({ ...assignment, revision: 3, networks: [], endpoints: [] });
  await world.clock.advance(0);
  expect(applied).toEqual([3]);
  setRefuse(() => null);
  await node.containers.attach("a");
  expect(ops().map((op) => op.op)).not.toContain("bridge-add");
  expect(ops().at(-1)).toMatchObject({
    op: "endpoint-add",
    gateway: "10.2.0.1",
    macvlan: { parent: "eth0", mode: "bridge" },
  });
  expect(events).toEqual(["connect lan"]);
  node.stop();
});

test("networks are found by name, ID and ID prefix", async () => {
  const { node } = createNetworkFixture();
  const find = async (networkName: string) =>
    await node.containers.resolve([{ ...onBridge, networkId: "", networkName }]);
  for (const reference of ["bridge", "local", "loc"]) {
    expect(await find(reference)).toEqual([onBridge]);
  }
  await expect(find("nowhere")).rejects.toMatchObject({
    code: "not-found",
    message: "network nowhere not found",
  });
});

test("the node picks a free port from a published range", async () => {
  const { node, start } = createNetworkFixture();
  start();
  const { containers } = node;
  const ports = [{ ...port(80, 8000), publishedMax: 8001 }];
  expect((await containers.connect(container("a", { ports }))).ports).toEqual([port(80, 8000)]);
  expect((await containers.connect(container("b", { ports }))).ports).toEqual([port(80, 8001)]);
  await expect(containers.connect(container("c", { ports }))).rejects.toThrow(
    "Bind for 0.0.0.0:8000-8001 failed: all its ports are allocated",
  );
});
