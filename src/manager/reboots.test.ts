// Runs the controllers for maintenance with the orchestrator, the scheduler and real rehearsals.

import { expect, test } from "vitest";
import { abandonedUpgradeController } from "../features/maintenance/control/abandoned-upgrade.ts";
import { createRebootController } from "../features/maintenance/control/controller.ts";
import { findUpgrade, getRebootState } from "../features/maintenance/control/lookup.ts";
import { findRebootOrder } from "../features/maintenance/control/orders.ts";
import {
  abortReboot,
  beginReboot,
  describeReboots,
  planReboot,
  setRebootWindow,
} from "../features/maintenance/control/requests.ts";
import {
  findMaintenanceFailures,
  isUnderMaintenance,
} from "../features/maintenance/control/status.ts";
import { createSwarmProbes } from "../features/maintenance/control/swarm-probes.ts";
import {
  toUpgradeLabels,
  type UpgradedNode,
  upgradeConfigName,
} from "../features/maintenance/model/upgrade.ts";
import { runToCompletion } from "../lib/steps.ts";
import { currentLevel } from "../model/feature-level.ts";
import type { BootStatus } from "../model/node.ts";
import type { ServiceSpec } from "../model/service.ts";
import { aMount } from "../model/testing/rows.ts";
import { insertRow, updateRow } from "../store/actions.ts";
import { lookUp, requireCluster } from "./common/lookup.ts";
import { createService } from "./control/services.ts";
import { createOneOffTask } from "./one-off/one-off-task.ts";
import { orchestratorControllers } from "./orchestrator/controllers.ts";
import { placementController } from "./placement/placement.ts";
import type { RaftNode } from "./raft-node.ts";
import { createTestClock } from "./testing/clock.ts";
import { createClusterFixture, healthyPlan } from "./testing/cluster-fixture.ts";
import { createTestRandom } from "./testing/random.ts";
import { testDescription, testServiceSpec, testTaskSpec } from "./testing/rows.ts";

const minuteMs = 60_000;
const always = "00:00-24:00";
const replicas = (count: number) => ({ kind: "replicated", replicas: count }) as const;
const placedOn = (constraint: string, maxReplicas = 0) =>
  testTaskSpec({
    placement: { constraints: [constraint], spreadOver: [], maxReplicas, platforms: [] },
  });

function start(managers = ["m1", "m2", "m3"]) {
  const [clock, random] = [createTestClock(), createTestRandom(3)];
  const silentPeers = new Set<string>();
  const status = () => ({
    id: "m1",
    leader: "m1",
    membership: { voters: managers },
    progress: managers.map((id) => ({ id, active: !silentPeers.has(id) })),
  });
  const probes = createSwarmProbes({ status } as unknown as RaftNode, clock, random);
  const controllers = [
    ...orchestratorControllers,
    createRebootController(probes),
    abandonedUpgradeController,
  ];
  const fixture = createClusterFixture(controllers, 1, 5, [placementController], clock);
  const { store, proposer } = fixture;
  const report = (id: string, boot: BootStatus) =>
    fixture.setNode(id, {
      state: "ready",
      description: testDescription({ hostname: id, featureLevel: currentLevel, boot }),
    });
  fixture.addNodes(...managers, "w1");
  for (const id of managers) fixture.setNode(id, { manager: { raftId: id, address: "" } });
  for (const id of [...managers, "w1"]) report(id, { id: "first" });
  const orders: string[] = [];
  store.watch(({ changes }) =>
    orders.push(...changes.flatMap((one) => findRebootOrder(one)?.nodeId ?? [])),
  );
  return {
    fixture,
    clock,
    silentPeers,
    orders,
    report,
    view: () => store.view(),
    current: () => getRebootState(store.view()).current,
    setWindow: (text: string) => proposer.commit(setRebootWindow(store.view(), text).group),
    async addService(spec: Partial<ServiceSpec>) {
      const fullSpec = testServiceSpec({ name: "shop", ...spec });
      proposer.commit(createService(store.view(), fullSpec, random, clock.now()).group);
      await clock.advance(1_000);
    },
    reboot(node: string, isForced = false) {
      const request = { id: random.id(), isForced, startedAt: clock.now() };
      const reboot = runToCompletion(planReboot(store.view(), node, probes, request));
      proposer.commit(beginReboot(store.view(), reboot));
    },
    beginUpgrade(node: UpgradedNode | null) {
      const labels = toUpgradeLabels({
        version: "9.0.0",
        runId: "run",
        heartbeat: 0,
        node,
        failure: null,
      });
      const spec = { name: upgradeConfigName, labels, data: "", templating: null };
      proposer.commit([insertRow("configs", { id: "upgrade", spec })]);
    },
  };
}

test("the window reboots followers, the leader and workers, each after the one before is well", async () => {
  const { fixture, clock, orders, report, view, current, setWindow, addService } = start();
  await addService({ mode: replicas(4) });
  for (const id of ["w1", "m1", "m2"]) report(id, { id: "first", isRebootRequired: true });
  // The test's clock begins on a Tuesday at 22:13 UTC.
  setWindow("Tue 23:00-01:00");
  await clock.advance(40 * minuteMs);
  expect(orders).toEqual([]);
  expect(describeReboots(view(), clock.now()).Pending[0]?.Reason).toBe("the window is closed");

  for (const id of ["m2", "m1", "w1"]) {
    expect(await clock.runUntil(() => orders.length > 0, 10 * minuteMs)).toBe(true);
    fixture.setNode(id, { state: "down" });
    await clock.advance(3 * minuteMs);
    expect([orders.splice(0), isUnderMaintenance(view(), id)]).toEqual([[id], true]);
    report(id, { id: "second" });
    await clock.advance(5_000);
    expect(current()?.nodeId).toBe(id);
  }
  await clock.advance(minuteMs);
  expect([orders, getRebootState(view())]).toMatchObject([[], { current: null, pending: [] }]);
});

test("a node that does not return holds the lock until an admin releases it", async () => {
  const { fixture, clock, orders, report, view, setWindow, reboot } = start();
  reboot("m2");
  await clock.advance(1_000);
  fixture.setNode("m2", { state: "down" });
  report("w1", { id: "first", isRebootRequired: true });
  setWindow(always);
  await clock.advance(31 * minuteMs);
  expect(isUnderMaintenance(view(), "m2")).toBe(false);
  expect(findMaintenanceFailures(view())).toMatchObject([
    { nodeId: "m2", cause: "the node has not come back within 30 minutes" },
  ]);
  report("m2", { id: "second" });
  await clock.advance(60 * minuteMs);
  expect(orders).toEqual(["m2"]);
  expect(() => reboot("m3", true)).toThrow("the reboot of m2 has failed");
  fixture.proposer.commit(abortReboot(view()).group);
  await clock.advance(20_000);
  expect([orders.at(-1), findMaintenanceFailures(view())]).toEqual(["w1", []]);
});

test("a reboot fails if a service stays worse than before, but not for one that was already broken", async () => {
  const { fixture, clock, report, current, addService, reboot } = start();
  await addService({ name: "broken", task: placedOn("node.labels.a==b") });
  await addService({ mode: replicas(8) });
  reboot("m2");
  report("m2", { id: "second" });
  await clock.advance(15_000);
  expect(current()).toBeNull();

  reboot("w1");
  fixture.plan = { ...healthyPlan, startMs: () => null };
  fixture.setNode("w1", { state: "disconnected", hostShutdown: true });
  for (const task of [...fixture.store.view().table("tasks").by("node", "w1")]) {
    fixture.proposer.commit([
      updateRow("tasks", task, { status: { ...task.status, state: "shutdown" } }),
    ]);
  }
  report("w1", { id: "second" });
  await clock.advance(11 * minuteMs);
  expect(current()?.failure).toBe("10 minutes after the reboot, service shop runs 6 of 8 tasks");
});

test("no order is sent while another manager is silent, and the reboot fails if that lasts", async () => {
  const { clock, orders, silentPeers, current, reboot } = start();
  reboot("m2");
  silentPeers.add("m3");
  await clock.advance(6 * minuteMs);
  expect([orders, current()?.failure]).toEqual([[], expect.stringContaining("lose its quorum")]);
});

test("a failed reboot command ends the reboot with its error", async () => {
  const { clock, report, current, reboot } = start();
  reboot("w1");
  report("w1", { id: "first", failedOrder: { id: current()?.id ?? "", error: "access denied" } });
  await clock.advance(1_000);
  expect(current()?.failure).toBe("access denied");
});

test("a node that still requires a reboot afterward is not rebooted again in the same window", async () => {
  const { clock, orders, report, view, setWindow } = start();
  report("w1", { id: "first", isRebootRequired: true });
  setWindow(always);
  await clock.advance(1_000);
  report("w1", { id: "second", isRebootRequired: true });
  await clock.advance(30 * minuteMs);
  expect(orders).toEqual(["w1"]);
  expect(describeReboots(view(), clock.now()).Pending[0]?.Reason).toContain("still requires");
});

test("a node that cannot be rebooted holds up no other, and is reported after two weeks", async () => {
  const { clock, orders, report, view, setWindow, addService, reboot, current } = start();
  await addService({ task: placedOn("node.hostname==m2") });
  for (const id of ["m2", "w1"]) report(id, { id: "first", isRebootRequired: true });
  setWindow(always);
  await clock.advance(20_000);
  report("w1", { id: "second" });
  await clock.advance(minuteMs);
  expect([new Set(orders), findMaintenanceFailures(view())]).toEqual([new Set(["w1"]), []]);
  clock.jump(16 * 24 * 60 * minuteMs);
  await clock.advance(minuteMs);
  expect(findMaintenanceFailures(view())).toMatchObject([
    {
      cause: expect.stringContaining("service shop runs only on this node"),
      advice: { actions: [{ words: ["node", "reboot", "--force", "m2"] }] },
    },
  ]);
  reboot("m2", true);
  expect(current()?.nodeId).toBe("m2");
});

const withVolume = {
  ...testTaskSpec().container,
  mounts: [aMount({ kind: "volume", source: "data" })],
};
const onWorker = placedOn("node.hostname==w1");
const allow = { "shoal.reboot": "allow" };

test.for<[string, Partial<ServiceSpec>, string | null]>([
  ["several replicas", { mode: replicas(4) }, null],
  ["a global service", { mode: { kind: "global" } }, null],
  ["one replica on each node", { mode: replicas(4), task: placedOn("node.id!=none", 1) }, null],
  [
    "two replicas without room",
    { mode: replicas(8), task: placedOn("node.id!=none", 2) },
    "would lack 2 tasks",
  ],
  [
    "a replica besides a missing one",
    { mode: replicas(5), task: placedOn("node.id!=none", 1) },
    "would lack 2 tasks",
  ],
  ["a single replica", { task: onWorker }, "runs only on this node"],
  ["a single replica that allows it", { task: onWorker, labels: allow }, null],
  [
    "an ordinary volume",
    { mode: replicas(4), labels: allow, task: testTaskSpec({ container: withVolume }) },
    "without the data in volume data",
  ],
  ["a running job", { mode: { kind: "global-job" } }, "job shop is running on it"],
])("the verdict on a node with %s", async ([, spec, reason]) => {
  const { addService, reboot, current } = start();
  await addService(spec);
  if (reason !== null) expect(() => reboot("w1")).toThrow(reason);
  reboot("w1", reason !== null);
  expect(current()?.nodeId).toBe("w1");
});

test.for<[string, Partial<ServiceSpec>, boolean]>([
  ["needs the node", { task: onWorker }, true],
  ["needs the node, but allows it", { task: onWorker, labels: allow }, false],
  ["can wake elsewhere", {}, false],
])("the verdict on the node of a sleeping service that %s", async ([, spec, isRefused]) => {
  const { reboot, current, fixture, clock } = start();
  const labels = { ...spec.labels, "shoal.scale": "0-1" };
  fixture.createService("shop", testServiceSpec({ name: "shop", ...spec, labels }));
  await clock.advance(1_000);
  const [service, nodeId] = [fixture.service("shop"), fixture.running("shop")[0]?.nodeId ?? ""];
  const { specVersion } = service;
  const sleep = { id: "s", phase: "asleep", since: clock.now(), specVersion } as const;
  fixture.proposer.commit([updateRow("services", service, { sleep })]);
  await clock.advance(1_000);
  expect(fixture.running("shop")).toEqual([]);
  if (isRefused) expect(() => reboot(nodeId)).toThrow("shop sleeps, and could not wake");
  reboot(nodeId, isRefused);
  expect(current()?.nodeId).toBe(nodeId);
});

test("a reboot waits for a command of shoal service run", async () => {
  const { addService, reboot, fixture, view, clock } = start();
  await addService({ mode: replicas(0) });
  const oneOff = { kind: "run", deadline: null, removeAt: null } as const;
  const { action } = createOneOffTask(
    view(),
    lookUp(view(), "services", "shop"),
    oneOff,
    { nodeId: "w1" },
    clock.now(),
    createTestRandom(),
  );
  fixture.proposer.commit([action]);
  expect(() => reboot("w1")).toThrow('"shoal service run" of shop is running on it');
});

test("a reboot is refused for the quorum, autolock, an absent node, an update and a shared host", async () => {
  expect(() => start(["m1", "m2"]).reboot("m2")).toThrow("1 of 2 managers would remain");
  const { fixture, clock, report, view, reboot, addService } = start();
  const cluster = requireCluster(view());
  const spec = { ...cluster.spec, autoLockManagers: true };
  fixture.proposer.commit([updateRow("clusters", cluster, { spec })]);
  expect(() => reboot("m2")).toThrow("manager with autolock");
  fixture.setNode("m3", { state: "down" });
  expect(() => reboot("w1")).toThrow("node m3 is down");
  report("m3", { id: "first", problem: "it runs in a container" });
  expect(() => reboot("m3", true)).toThrow("cannot reboot node m3: it runs in a container");
  await addService({ mode: replicas(2) });
  fixture.plan = { ...healthyPlan, startMs: () => null };
  const [service] = view().table("services").all();
  if (service)
    fixture.updateService(service.id, {
      ...service.spec,
      task: { ...service.spec.task, forceUpdate: 1 },
    });
  await clock.advance(1_000);
  expect(() => reboot("w1")).toThrow("service shop is being updated");
});

test("a node of an earlier release is not rebooted, and such a manager stores no window", () => {
  const { fixture, reboot, setWindow } = start();
  fixture.setNode("w1", { description: testDescription({ hostname: "w1", featureLevel: 11 }) });
  expect(() => reboot("w1", true)).toThrow("it runs an earlier release");
  fixture.setNode("m3", { description: testDescription({ hostname: "m3", featureLevel: 11 }) });
  expect(() => setWindow(always)).toThrow("manager m3 runs an earlier release");
});

test("an upgrade excludes reboots, and counts as stopped once its command has gone", async () => {
  const { clock, view, reboot, beginUpgrade } = start();
  beginUpgrade({ id: "m2", hostname: "m2", shortfalls: {}, isDone: false });
  expect(() => reboot("w1", true)).toThrow("an upgrade has not ended");
  expect(["m2", "w1"].map((id) => isUnderMaintenance(view(), id))).toEqual([true, false]);
  await clock.advance(11 * minuteMs);
  expect(isUnderMaintenance(view(), "m2")).toBe(false);
  expect(findMaintenanceFailures(view())).toMatchObject([
    { nodeId: "m2", summary: "The upgrade to 9.0.0 has stopped at node m2" },
  ]);
});

test("an abandoned upgrade that has touched no node is forgotten", async () => {
  const { clock, view, beginUpgrade } = start();
  beginUpgrade(null);
  await clock.advance(11 * minuteMs);
  expect(findUpgrade(view())).toBeNull();
});
