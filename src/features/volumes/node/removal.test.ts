import { expect, test } from "vitest";
import { silentLog } from "../../../lib/log.ts";
import type { Labels } from "../../../model/stored.ts";
import { aDescription, aTaskSpec } from "../../../model/testing/rows.ts";
import type { AssignedTask, ServiceEndpoint } from "../../../wire/session.ts";
import { createAgent } from "../../../worker/agent.ts";
import { FakeClock } from "../../../worker/testing/fake-clock.ts";
import {
  anAssignedTask,
  FakeExecutor,
  FakeManager,
  FakeNetworks,
  MemoryWorkerDb,
} from "../../../worker/testing/fakes.ts";
import { testVolumeMount } from "../control/testing/volume-fixture.ts";
import { VolumesPart } from "./agent-part.ts";
import type { VolumeHost } from "./volume-host.ts";

function mounting(id: string, source: string, labels: Labels = {}, readOnly = false): AssignedTask {
  const spec = aTaskSpec();
  const mounts = [{ ...testVolumeMount(source, labels), readOnly }];
  return anAssignedTask(id, { spec: { ...spec, container: { ...spec.container, mounts } } });
}

const others = [
  anAssignedTask("stateless"),
  mounting("ordinary", "plain"),
  mounting("reader", "managed", {}, true),
];
const tasks = [
  ...others,
  mounting("writer", "managed"),
  mounting("sole-writer", "shared", { "shoal.volume.writers": "one" }),
  anAssignedTask("exclusive", { isExclusive: true }),
];
const endpoint: ServiceEndpoint = {
  key: "service",
  serviceName: "web",
  virtualAddresses: [],
  ingressPorts: [{ name: "", protocol: "tcp", published: 5432, target: 5432, mode: "ingress" }],
};

function openNode(executor = new FakeExecutor(), db = new MemoryWorkerDb()) {
  const [clock, networks, manager] = [new FakeClock(), new FakeNetworks(), new FakeManager()];
  const host: Partial<VolumeHost> = {
    onChange: () => () => {},
    inventory: async () => ({ hasCopies: false, unregistered: [] }),
    probe: async (name) => ({ result: "in-use", copyId: name === "managed" ? "copy" : undefined }),
  };
  const agent = createAgent({
    nodeId: "n1",
    clusterAddress: () => "192.0.2.9:2377",
    managers: ["m1"],
    connect: async () => manager.channel,
    createParts: (context) => [new VolumesPart(host as VolumeHost, context)],
    random: { below: () => 0, id: () => "id" },
    log: silentLog,
    describe: async () => aDescription(),
    onMembership: () => {},
    executor,
    networks,
    db,
    clock,
  });
  const running = () => tasks.filter(({ id }) => agent.statusOf(id)?.state === "running");
  const ports = () => networks.assignment?.endpoints.flatMap(({ ingressPorts }) => ingressPorts);
  return { agent, clock, manager, executor, db, networks, running, ports };
}

async function startTasks() {
  const node = openNode();
  await node.agent.start();
  await node.clock.advance(10);
  node.manager.welcome();
  const set = { tasks, endpoints: [endpoint], networks: [], peers: [], secrets: [], configs: [] };
  node.manager.sendToAgent({ kind: "assign-all", revision: 1, set });
  await node.clock.advance(10);
  expect([node.running(), node.ports()]).toEqual([tasks, endpoint.ingressPorts]);
  return node;
}

test("a removed node stops only the tasks that must not run twice, and closes its ports", async () => {
  const { agent, clock, networks, running, ports } = await startTasks();
  agent.setRemoved(true);
  await clock.advance(10);
  expect([running(), ports(), networks.assignment?.closesHostPorts]).toEqual([others, [], true]);
  agent.setRemoved(false);
  expect([ports(), networks.assignment?.closesHostPorts]).toEqual([
    endpoint.ingressPorts,
    undefined,
  ]);
});

test("a daemon that starts on a removed node does the same without a manager", async () => {
  const first = await startTasks();
  await first.agent.stop();
  const { agent, clock, running, ports } = openNode(first.executor, first.db);
  agent.setRemoved(true);
  await agent.start();
  await clock.advance(10);
  expect([running(), ports()]).toEqual([others, []]);
});

test("a node that restored managers do not know stops its writers, and keeps its ports", async () => {
  const { manager, clock, running, ports } = await startTasks();
  manager.sendToAgent({ kind: "goodbye", reason: "unknown-node", leader: null });
  await clock.advance(10);
  expect([running(), ports()]).toEqual([others, endpoint.ingressPorts]);
});
