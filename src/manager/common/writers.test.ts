import { describe, expect, test } from "vitest";
import {
  createCluster,
  follow,
  spec,
} from "../../features/volumes/control/testing/volume-cluster.ts";
import { testVolumeMount } from "../../features/volumes/control/testing/volume-fixture.ts";
import { writerWarnings } from "../../features/volumes/control/writer-warnings.ts";
import { defaultUpdate } from "../../model/defaults.ts";
import type { ServiceSpec } from "../../model/service.ts";
import type { Labels } from "../../model/stored.ts";
import type { Mount } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import { validateServiceSpec } from "../../model/validate.ts";
import { fenceNode } from "../control/fence.ts";
import { swarmLabelWarnings } from "../label-warnings.ts";
import { explainTask } from "../placement/explain-task.ts";
import { healthyPlan } from "../testing/cluster-fixture.ts";

const one = { "shoal.volume.writers": "one" };
const many = { "shoal.volume.writers": "many" };
const exclusive = { "shoal.exclusive": "wait" };
const replicas = (count: number) => ({ mode: { kind: "replicated", replicas: count } }) as const;
const job = { mode: { kind: "replicated-job", maxConcurrent: 1, totalCompletions: 1 } } as const;
const startFirst = { update: { ...defaultUpdate, order: "start-first" } } as const;

function nfs(labels: Labels): Mount {
  const driver = { name: "local", options: { type: "nfs", device: ":/db" } };
  return { ...testVolumeMount("db", {}), volume: { noCopy: false, subpath: "", labels, driver } };
}

function forced(base: ServiceSpec): ServiceSpec {
  return { ...base, task: { ...base.task, forceUpdate: base.task.forceUpdate + 1 } };
}

const setups = [
  { title: "a managed volume", mount: testVolumeMount("db", { ...follow, ...one }), labels: {} },
  { title: "the label alone", mount: testVolumeMount("db", one), labels: {} },
  { title: "an exclusive service", mount: testVolumeMount("db", follow), labels: exclusive },
  { title: "shared storage", mount: nfs(one), labels: {} },
  { title: "shared storage of an exclusive service", mount: nfs({}), labels: exclusive },
];

describe.for(setups)("with $title", ({ mount, labels }) => {
  const db = (changes: Partial<ServiceSpec> = {}) => spec([mount], { labels, ...changes });
  const plain = { ...mount, volume: mount.volume && { ...mount.volume, labels: {} } };
  const isExternal = mount.volume?.driver != null;

  async function start() {
    const cluster = createCluster();
    const { fixture } = cluster;
    validateServiceSpec(db());
    fixture.createService("db", db());
    const all = () => [...fixture.store.view().table("tasks").all()];
    // On a managed volume, the node makes a task wait for one that is stopping.
    const writers = () =>
      all().filter(
        ({ status, desired }) => status.state === "running" && (isExternal || !isTerminal(desired)),
      );
    const run = (durationMs: number) =>
      cluster.run(durationMs, () => expect(writers().length).toBeLessThan(2));
    await run(1_000);
    const reasons = () =>
      all().flatMap(({ status }) => (status.state === "pending" ? status.error : []));
    return { ...cluster, run, writers, reasons };
  }

  test("a second replica waits, also through an update, until it is scaled away", async () => {
    const { fixture, run, writers, reasons } = await start();
    const [first] = writers();
    fixture.updateService("db", db(replicas(2)));
    await run(2_000);
    expect(writers()).toEqual([first]);
    expect(reasons()).toEqual([expect.stringContaining('run "shoal service scale db=1"')]);
    fixture.updateService("db", forced(db(replicas(2))));
    await run(20_000);
    expect(fixture.service("db").updateStatus?.state).toBe("completed");
    const [updated] = writers();
    expect(updated).toMatchObject({ slot: 1, spec: { forceUpdate: 1 } });
    fixture.updateService("db", forced(db()));
    await run(2_000);
    expect([writers(), reasons()]).toEqual([[updated], []]);
  });

  test("another service waits while the writer restarts, and starts when it is removed", async () => {
    const { fixture, run, writers, reasons } = await start();
    fixture.createService("other", spec([plain], { name: "other" }));
    await run(1_000);
    expect(reasons()).toEqual([expect.stringContaining("a task of service db has it")]);
    fixture.plan = {
      ...healthyPlan,
      end: ({ spec }) => (spec.forceUpdate === 1 ? { afterMs: 500, state: "failed" } : null),
    };
    fixture.updateService("db", forced(db()));
    await run(20_000);
    expect(
      fixture.tasks("db").filter(({ status }) => status.state === "failed").length,
    ).toBeGreaterThan(1);
    expect(fixture.tasks("other").map(({ status }) => status.state)).toEqual(["pending"]);
    fixture.removeService("db");
    await run(2_000);
    expect(writers()).toMatchObject([{ serviceName: "other" }]);
  });

  test("a job waits, and a reader does not", async () => {
    const { fixture, ...cluster } = await start();
    fixture.createService("job", spec([plain], { name: "job", ...job }));
    await cluster.run(1_000);
    expect(cluster.reasons()).toEqual([expect.stringContaining("volume db allows one writer")]);
    fixture.createService("reader", spec([{ ...plain, readOnly: true }], { name: "reader" }));
    await fixture.clock.advance(1_000);
    expect(fixture.running("reader")).toHaveLength(1);
  });

  test("an update with start-first stops first", async () => {
    const { fixture, run, writers } = await start();
    fixture.updateService("db", forced(db(startFirst)));
    await run(10_000);
    expect(writers()).toMatchObject([{ spec: { forceUpdate: 1 } }]);
  });

  test("a drain with start-first does not wait for itself", async () => {
    const { fixture, run, writers, drain } = await start();
    fixture.updateService("db", db(startFirst));
    const nodeId = writers()[0]?.nodeId ?? "";
    drain(nodeId);
    await run(10_000);
    const isPinned = mount.volume?.labels === one && !isExternal;
    expect(writers().map((task) => task.nodeId === nodeId)).toEqual([isPinned]);
  });
});

test("on shared storage, the task of a node that is down is replaced only after fencing", async () => {
  const { fixture, run } = createCluster();
  fixture.createService("db", spec([nfs(one)]));
  await run(1_000);
  const nodeId = fixture.running("db")[0]?.nodeId ?? "";
  fixture.setNode(nodeId, { state: "down" });
  await run(60_000);
  const [waiting] = fixture.tasks("db").filter(({ status }) => status.state === "pending");
  expect(waiting?.status.error).toContain(`run "shoal node fence ${nodeId}"`);
  fixture.proposer.commit(fenceNode(fixture.store.view(), nodeId, fixture.clock.now()).group);
  await run(10_000);
  expect(fixture.running("db").map(({ id }) => id)).toEqual([waiting?.id]);
});

test("a writer does not block the job that it depends on", async () => {
  const { fixture, run } = createCluster();
  const mount = testVolumeMount("db", one);
  fixture.plan = {
    ...healthyPlan,
    end: ({ serviceName }) => (serviceName === "init" ? { afterMs: 200, state: "complete" } : null),
  };
  fixture.createService("db", spec([mount], { labels: { "shoal.depends_on": "init:completed" } }));
  await run(1_000);
  fixture.createService("init", spec([mount], { name: "init", ...job }));
  await run(3_000);
  expect(fixture.running("db")).toHaveLength(1);
});

test.for([
  [follow, {}, "warning: another task also writes to volume db"],
  [{ ...follow, ...many }, exclusive, null],
] as const)("with %o and %o, replicas share the volume", async ([volumeLabels, labels, notice]) => {
  const { fixture, run } = createCluster();
  fixture.createService(
    "db",
    spec([testVolumeMount("db", volumeLabels)], { labels, ...replicas(2) }),
  );
  await run(2_000);
  const reasons = fixture
    .running("db")
    .map((task) => explainTask(fixture.store.view(), task, fixture.clock.now()).reason);
  const expected =
    notice === null ? expect.not.stringContaining("warning") : expect.stringContaining(notice);
  expect(reasons).toEqual([expected, expected]);
});

test("docker info warns about an exclusive service that already shares its volume", async () => {
  const { fixture, run } = createCluster();
  const shared = (volumeLabels: Labels, labels: Labels) =>
    spec([testVolumeMount("db", volumeLabels)], { labels, ...replicas(2) });
  const warnings = () => swarmLabelWarnings(fixture.store.view());
  fixture.createService("db", shared(follow, {}));
  await run(2_000);
  fixture.updateService("db", shared(follow, exclusive));
  await run(2_000);
  expect(warnings()).toEqual([
    expect.stringContaining("db: another task also writes to volume db"),
  ]);
  fixture.updateService("db", shared({ ...follow, ...many }, exclusive));
  await run(2_000);
  expect([warnings(), fixture.running("db").length]).toEqual([[], 2]);
});

test.for([
  ["while another service declares one", { ...follow, ...one }, {}, false, "one"],
  ["after its service is removed", follow, exclusive, true, undefined],
] as const)(
  "many writers are not allowed %s",
  async ([, volumeLabels, labels, isRemoved, stored]) => {
    const { fixture, run, volume } = createCluster();
    fixture.createService("db", spec([testVolumeMount("db", volumeLabels)], { labels }));
    await run(1_000);
    fixture.createService("tool", spec([testVolumeMount("db", many)], { name: "tool" }));
    await run(1_000);
    if (isRemoved) fixture.removeService("tool");
    await run(1_000);
    fixture.createService("other", spec([testVolumeMount("db", {})], { name: "other" }));
    await run(1_000);
    expect(volume("db").labels["shoal.volume.writers"]).toBe(stored);
    expect(["db", "tool", "other"].flatMap((name) => fixture.running(name))).toHaveLength(1);
  },
);

test.for([
  ["a template", { ...nfs(one), source: "db-{{.Task.Slot}}" }, { ...nfs({}), source: "db-1" }],
  ["a mount without options", nfs(one), testVolumeMount("db", {})],
] as const)("shared storage has one writer also through %s", async ([, first, other]) => {
  const { fixture, run } = createCluster();
  fixture.createService("db", spec([first]));
  await run(1_000);
  fixture.createService("other", spec([other], { name: "other" }));
  await run(1_000);
  expect([fixture.running("db").length, fixture.running("other").length]).toEqual([1, 0]);
});

const second = "gains a second writer";
test.for([
  ["scaling a managed volume", "db", follow, 1, replicas(2), second],
  [
    "scaling an ordinary volume",
    "db",
    {},
    1,
    replicas(2),
    `${second} if two tasks run on the same node`,
  ],
  ["creating replicas on a managed volume", "db", follow, null, replicas(2), second],
  ["start-first on a managed volume", "db", follow, 1, startFirst, second],
  ["a second service", "db", follow, 1, { name: "other" }, second],
  [
    "scaling with one writer",
    "db",
    one,
    1,
    replicas(3),
    "3 tasks mount it writable; the others wait",
  ],
  ["creating replicas on an ordinary volume", "db", {}, null, replicas(2), null],
  ["a third replica", "db", follow, 2, replicas(3), null],
  ["scaling down", "db", one, 3, replicas(2), null],
  ["scaling with many writers", "db", { ...follow, ...many }, 1, replicas(2), null],
  ["a volume for each slot", "db-{{.Task.Slot}}", follow, 1, replicas(2), null],
] as const)("the warning for %s", async ([, source, labels, before, changes, warning]) => {
  const { fixture, run } = createCluster();
  const mounts = [testVolumeMount(source, labels)];
  if (before !== null) fixture.createService("db", spec(mounts, replicas(before)));
  await run(500);
  expect(writerWarnings(spec(mounts, changes), fixture.store.view())).toEqual(
    warning === null ? [] : [expect.stringContaining(warning)],
  );
});

test("canaries are refused for shared storage with one writer", () => {
  const canary = spec([nfs(one)], { labels: { "shoal.canary": "1" } });
  expect(() => validateServiceSpec(canary)).toThrow("would write to volume db");
});
