import { expect, test } from "vitest";
import { taskContainerId } from "../../model/task-container-id.ts";
import { aNetwork, aTaskSpec } from "../../model/testing/rows.ts";
import type { NetworkOp } from "../../wire/native.ts";
import type { AssignedTask, NetworkPeer } from "../../wire/session.ts";
import { anAssignedTask } from "../../worker/testing/fakes.ts";
import { noNetworking } from "./networks.ts";
import { createNetworkFixture } from "./testing/network-fixture.ts";

const spec = aTaskSpec({ networks: [{ target: "net", aliases: [] }] });
const task: AssignedTask = anAssignedTask("t1", {
  spec,
  attachments: [
    {
      networkId: "net",
      address: "10.0.1.2",
      prefixLength: 24,
      mac: "02:42:0a:00:01:02",
      aliases: [],
    },
  ],
});
const id = taskContainerId("t1");
function peer(digit: number, named = true): NetworkPeer {
  return {
    key: `net/p${digit}`,
    networkId: "net",
    taskId: `p${digit}`,
    nodeId: "n2",
    nodeAddress: "192.0.2.2",
    address: `10.0.1.${digit}`,
    mac: `02:42:0a:00:01:0${digit}`,
    serviceId: "s",
    serviceName: "web",
    hostname: "",
    containerName: `web.${digit}.p${digit}`,
    aliases: [],
    named,
  };
}
function assigned(revision: number, peers: readonly NetworkPeer[], networks = [aNetwork("net")]) {
  const node = { nodeId: "n1", localAddress: "192.0.2.1", dataPathPort: 4789 };
  return { revision, ...node, networks, peers, endpoints: [] };
}

test("a task's network is up before it is prepared, and its names resolve before it starts", async () => {
  const { node, start, clock, networks, ops, zones, calls, applied } = createNetworkFixture();
  start();
  networks.assign(assigned(7, [peer(3)]));
  await clock.advance(0);
  expect(ops()).toEqual([]);
  expect(applied).toEqual([7]);
  await networks.prepare(task);
  expect(ops().map((op) => op.op)).toEqual([
    "sandbox-add",
    "bridge-add",
    "vxlan-add",
    "fdb-put",
    "neighbour-put",
  ]);
  await networks.attach(task, id);
  expect(ops().at(-1)).toMatchObject({ op: "endpoint-add", containerId: id, name: "eth0" });
  expect(zones().at(-1)).toMatchObject({ networkId: "net" });
  expect(calls.at(-1)?.fields["clients"]).toEqual([
    { containerId: id, networkIds: ["net"], upstreams: ["fd00::53", "192.0.2.53"], inside: false },
  ]);
  const before = calls.length;
  networks.assign(assigned(8, [peer(3)]));
  await clock.advance(0);
  expect(calls.length).toBe(before);
  expect(applied).toEqual([7, 8]);
  networks.release("t1");
  await clock.advance(0);
  expect(ops().at(-1)).toMatchObject({ op: "sandbox-remove" });
  expect(calls.at(-1)?.fields).toMatchObject({ removeZones: ["net"], removeClients: [id] });
  node.stop();
});

test("a running task keeps its port after a daemon restart", async () => {
  const { node, start, clock, networks, ops, setDump } = createNetworkFixture();
  networks.adopt(task, { ...noNetworking, running: true });
  networks.assign(assigned(1, []));
  setDump([
    {
      sandbox: "ov-001000",
      bridge: { address: "10.0.1.1/24", mtu: 1450 },
      vxlan: { vni: 4096, local: "192.0.2.1", port: 4789, mtu: 1450 },
      ports: [`v${id.slice(0, 12)}`, "vstale"],
      fdb: [],
      neighbours: [],
      uplink: null,
      services: [],
    },
  ]);
  start();
  await clock.advance(0);
  expect(ops().map((op) => op.op)).toEqual(["uplink-add", "endpoint-remove"]);
  node.stop();
});

test("a failed operation is reported to the affected tasks and retried", async () => {
  const { node, start, clock, networks, applied, setRefuse } = createNetworkFixture();
  start();
  networks.assign(assigned(1, []));
  setRefuse((op) =>
    op.op === "vxlan-add"
      ? { code: "system", errno: 17, message: "File exists", doing: "adding vxlan0" }
      : null,
  );
  await expect(networks.prepare(task)).rejects.toMatchObject({
    code: "unavailable",
    message: "waiting for the task's networks: network net: adding vxlan0: File exists",
  });
  expect(applied).toEqual([]);
  setRefuse(() => null);
  await clock.advance(100);
  expect(applied).toEqual([1]);
  await networks.prepare(task);
  node.stop();
});

test("a task waits for a network that is not known yet", async () => {
  const { node, start, clock, networks } = createNetworkFixture();
  start();
  networks.assign(assigned(1, [], []));
  await expect(networks.prepare(task)).rejects.toThrow("network net is not known on this node yet");
  networks.assign(assigned(2, []));
  await clock.advance(0);
  await networks.prepare(task);
  node.stop();
});

test("all state is compared and sent again after the core reconnects, and once a minute", async () => {
  const { node, start, clock, networks, calls, zones, reconnect, setDisconnected } =
    createNetworkFixture();
  start();
  networks.assign(assigned(1, [peer(3)]));
  await networks.prepare(task);
  setDisconnected(true);
  await expect(networks.attach(task, id)).rejects.toMatchObject({ code: "unavailable" });
  setDisconnected(false);
  reconnect();
  await networks.attach(task, id);
  const dumps = () => calls.filter((item) => item.call === "network-dump").length;
  expect(zones()).toHaveLength(2);
  const before = dumps();
  await clock.advance(60_000);
  expect(dumps()).toBe(before + 1);
  node.stop();
});

test("all endpoints are routable, but only running ones have DNS names", async () => {
  const { node, start, networks, ops, zones } = createNetworkFixture();
  start();
  networks.assign(assigned(1, [peer(3), peer(4, false)]));
  await networks.prepare(task);
  expect(ops().filter((op) => op.op === "fdb-put")).toHaveLength(2);
  const names = zones()
    .at(-1)
    ?.records.find((record) => record.name === "web");
  expect(names?.addresses).toEqual(["10.0.1.3"]);
  node.stop();
});

const hostPort = (target: number, published: number) =>
  ({ name: "", protocol: "tcp", target, published, mode: "host" }) as const;
const taken = (port: number) => (op: NetworkOp) =>
  op.op === "port-put" && op.port === port
    ? ({ code: "conflict", errno: 98, message: "port is used", doing: "binding" } as const)
    : null;

test("a task without networks gets its own address and egress on the default bridge", async () => {
  const { node, start, networks, ops } = createNetworkFixture();
  start();
  networks.assign(assigned(1, []));
  const plain = (name: string) => anAssignedTask(name, { spec: aTaskSpec({ networks: [] }) });
  const [first, second] = [plain("a"), plain("b")];
  const one = await networks.connect(first);
  expect(one.networks).toMatchObject([
    { networkName: "bridge", address: "172.17.0.2", gateway: "172.17.0.1" },
  ]);
  expect((await networks.connect(second)).networks[0]?.address).toBe("172.17.0.3");
  await networks.attach(first, taskContainerId("a"));
  expect(ops().at(-1)).toMatchObject({ op: "host-endpoint-add", gateway: "172.17.0.1" });
  node.stop();
});

test("an address that a container already holds is not allocated again", async () => {
  const { node, start, networks } = createNetworkFixture();
  const before = anAssignedTask("a", { spec: aTaskSpec({ networks: [] }) });
  const known = {
    networkId: "local",
    networkName: "bridge",
    address: "172.17.0.2",
    prefixLength: 16,
    gateway: "172.17.0.1",
    mac: "02:42:ac:11:00:02",
    aliases: [],
  };
  networks.adopt(before, { ...noNetworking, networks: [known], running: true });
  start();
  networks.assign(assigned(1, []));
  const { networks: given } = await networks.connect(anAssignedTask("b", { spec: before.spec }));
  expect(given[0]?.address).toBe("172.17.0.3");
  expect((await networks.connect(before)).networks).toEqual([{ ...known, interfaceName: "eth0" }]);
  node.stop();
});

test("a task on the host network has neither networks nor ports", async () => {
  const { node, start, networks, ops } = createNetworkFixture();
  start();
  networks.assign(assigned(1, []));
  const networksOfHost = [{ target: "host", aliases: [] }];
  const one = anAssignedTask("a", {
    spec: aTaskSpec({ networks: networksOfHost }),
    hostPorts: [hostPort(80, 80)],
  });
  await networks.prepare(one);
  expect(await networks.connect(one)).toEqual({ host: true, networks: [], ports: [] });
  await networks.attach(one, taskContainerId("a"));
  expect(ops()).toEqual([]);
  node.stop();
});

test("a new session's names replace the previous session's, even if those had higher revisions", async () => {
  const { node, start, clock, networks, zones } = createNetworkFixture();
  start();
  networks.assign(assigned(7, [peer(3)]));
  await networks.prepare(task);
  networks.assign(assigned(1, [peer(4)]));
  await clock.advance(0);
  const [before, after] = zones().map(({ records }) => records);
  expect(zones()).toHaveLength(2);
  expect(after).not.toEqual(before);
  node.stop();
});

test("a port that a host process is using fails only its own task and blocks no others", async () => {
  const { node, start, networks, applied, setRefuse } = createNetworkFixture();
  start();
  networks.assign(assigned(1, []));
  setRefuse(taken(80));
  await expect(networks.connect({ ...task, hostPorts: [hostPort(80, 80)] })).rejects.toMatchObject({
    code: "conflict",
    message: expect.stringMatching(
      /driver failed programming external connectivity on endpoint web\.1\.t1 \(.*: bind: address already in use$/,
    ),
  });
  expect(applied).toEqual([1]);
  node.stop();
});

test("a port without a number gets a free one", async () => {
  const { node, start, networks, setRefuse } = createNetworkFixture();
  start();
  networks.assign(assigned(1, []));
  setRefuse(taken(32_768));
  const hostPorts = [hostPort(80, 0), hostPort(81, 8081), hostPort(82, 0)];
  const { ports } = await networks.connect({ ...task, hostPorts });
  expect(ports.map((port) => port.published)).toEqual([32_770, 8081, 32_771]);
  node.stop();
});

test("a failure to set a container's names blocks only that container", async () => {
  const { node, start, networks, setBadClient } = createNetworkFixture();
  start();
  networks.assign(assigned(1, []));
  setBadClient(id);
  await expect(networks.attach(task, id)).rejects.toThrow("updating names: no");
  const other = { ...task, id: "t2" };
  await networks.attach(other, taskContainerId("t2"));
  node.stop();
});

test("state that the kernel has lost is counted and repaired immediately", async () => {
  const { node, start, clock, networks, ops, setDump, setRefuse } = createNetworkFixture();
  start();
  networks.assign(assigned(1, [peer(3)]));
  await networks.prepare(task);
  const made = ops().length;
  const check = async () => {
    const reply = node.check({ peers: [], networkId: "net" }, async () => true);
    await clock.advance(1_000);
    const { missing, stale, problem } = await reply;
    return { missing, stale, problem };
  };
  // Simulate a kernel that has no state for the sandbox.
  setDump([]);
  expect(await check()).toEqual({ missing: made, stale: 0, problem: null });
  await clock.advance(0);
  expect(ops()).toHaveLength(2 * made);
  setRefuse((op) =>
    op.op === "fdb-put" ? { code: "invalid", errno: null, message: "no", doing: "x" } : null,
  );
  networks.assign(assigned(2, [peer(3), peer(4)]));
  expect(await check()).toEqual({ missing: 0, stale: 0, problem: "x: no" });
  node.stop();
});

test("the doctor reports only entries that are still wrong on a second check", async () => {
  const { node, start, clock, setDump } = createNetworkFixture();
  start();
  const stale = {
    sandbox: "ov-00ffff",
    bridge: null,
    vxlan: null,
    uplink: null,
    ports: [],
    fdb: [],
    neighbours: [],
    services: [],
  };
  const examine = async (between: () => void) => {
    setDump([stale]);
    const found = node.check({ peers: [], networkId: null }, () => Promise.resolve(true));
    await clock.advance(0);
    between();
    await clock.advance(1_000);
    return await found;
  };
  expect(await examine(() => setDump([]))).toMatchObject({ missing: 0, stale: 0, problem: null });
  expect(await examine(() => {})).toMatchObject({ missing: 0, stale: 1, problem: null });
  node.stop();
});
