// Follows an idle service through the nodes' answers to the tasks that the orchestrator stops and starts.

import { expect, test } from "vitest";
import { writeService } from "../../../api/convert/service.ts";
import { runToCompletion } from "../../../lib/steps.ts";
import { assessService } from "../../../manager/health/service-health.ts";
import { simulateNodeLoss } from "../../../manager/node-loss-simulation.ts";
import { createTestRandom } from "../../../manager/testing/random.ts";
import { startLeader } from "../../../manager/testing/route-leader.ts";
import { testDescription, testTaskSpec } from "../../../manager/testing/rows.ts";
import { readSleep } from "../../../model/sleep.ts";
import type { Labels } from "../../../model/stored.ts";
import type { TaskSpec } from "../../../model/task.ts";
import { aDescription, aMount } from "../../../model/testing/rows.ts";
import type { ServiceJson } from "../../../specs/engine-types.ts";
import type { SleepAnswer } from "../../../wire/sleep.ts";
import { RouteFixture, routedSpec } from "../../http/control/testing/route-fixture.ts";
import { computeProgress } from "../../stacks/cli/progress.ts";
import { SleepSessions } from "./sessions.ts";
import { requestWake } from "./wake.ts";

const nodeIds = ["n1", "n2"];
const idle: SleepAnswer = { kind: "idle", idleMs: null };
const sleepLabels = { "shoal.scale": "0-1", "shoal.sleep.after": "30s" };

async function start(labels: Labels = {}, task: TaskSpec = testTaskSpec()) {
  const swarm = new RouteFixture();
  const { cluster } = swarm;
  const spec = { ...routedSpec("web", "a.test:80", { ...sleepLabels, ...labels }), task };
  await swarm.put(spec);
  const state = {
    leader: startLeader(cluster, nodeIds),
    cores: 0 as number | null,
    answers: { n1: idle, n2: idle } as Record<string, SleepAnswer | null>,
  };
  const web = () => swarm.service("web");
  let sequence = 0;
  const play = (nodeId: string) => {
    const agent = state.leader.agent(nodeId);
    const services = [...swarm.view.table("services").all()];
    const samples = services.map(({ id }) => {
      const tasks = state.cores === null ? [] : cluster.running(id);
      return { serviceId: id, cpu: Object.fromEntries(tasks.map((t) => [t.id, state.cores ?? 0])) };
    });
    agent.deliver({ kind: "scale-report", sequence, counted: ["connections"], services: samples });
    for (const service of services) {
      const [sleep, answer] = [readSleep(service), state.answers[nodeId]];
      if (sleep?.phase !== "closing" || !answer) continue;
      agent.deliver({ kind: "sleep-answer", serviceId: service.id, attemptId: sleep.id, answer });
    }
  };
  const phase = () => readSleep(web())?.phase ?? "awake";
  return {
    swarm,
    spec,
    state,
    web,
    phase,
    running: () => cluster.running(web().id),
    obstacle: () =>
      state.leader.dispatcher.getPart(SleepSessions).sleeper.describe(web().id)?.obstacle,
    connect: () =>
      state.leader.agent("n2").deliver({ kind: "wake", serviceId: web().id, client: "10.0.0.9" }),
    /** Stops early when the service reaches the phase `until`. */
    async run(seconds: number, until = "") {
      for (let elapsed = 0; elapsed < seconds && phase() !== until; elapsed++, sequence++) {
        nodeIds.forEach(play);
        await cluster.clock.advance(1_000);
      }
    },
  };
}

test("an idle service sleeps, and wakes in its slot and on its node", async () => {
  const { swarm, web, phase, run, running, connect } = await start();
  const [before] = running();
  await run(28);
  expect(phase()).toBe("awake");
  await run(10);
  expect(running()).toEqual([]);
  const health = runToCompletion(assessService(web(), swarm.view, swarm.cluster.clock.now()));
  expect(health).toMatchObject({ state: "sleeping", running: 0, wanted: 0 });
  const json = writeService(web()) as ServiceJson;
  const goal = { acceptsRollback: false, acceptsHold: false };
  expect(computeProgress(json, [], [], goal)).toMatchObject({ state: "done", text: "sleeping" });
  connect();
  await run(2);
  expect(running()).toMatchObject([{ slot: before?.slot, lastNodeId: before?.nodeId }]);
  expect(running()[0]?.nodeId).toBe(before?.nodeId);
  expect(web().lastWake?.cause).toMatch(/^10\.0\.0\.9 through node /);
  await run(25);
  expect(phase()).toBe("awake");
});

test.each<[string, SleepAnswer | null, number | null, RegExp | null]>([
  ["a node does not answer", null, 0, /did not confirm/],
  ["a node is busy", { kind: "busy", reason: "runs an exec" }, 0, /^node .* runs an exec/],
  ["a node has seen a client", { kind: "idle", idleMs: 0 }, 0, null],
  ["an answer is malformed", { kind: "idle" } as SleepAnswer, 0, null],
  ["a task uses the CPU", idle, 0.2, /uses 0.20 CPU cores/],
  ["the CPU usage is missing", idle, null, /is not known/],
])("the task keeps running while %s", async (_, answer, cores, reason) => {
  const { state, run, running, obstacle, phase } = await start();
  const before = running().map(({ id }) => id);
  Object.assign(state, { cores, answers: { n1: idle, n2: answer } });
  await run(100);
  expect(running().map(({ id }) => id)).toEqual(before);
  expect(obstacle()).toEqual(reason && expect.stringMatching(reason));
  Object.assign(state, { cores: 0, answers: { n1: idle, n2: idle } });
  await run(45);
  expect(phase()).toBe("asleep");
});

test("a node of an earlier release keeps a service awake", async () => {
  const { swarm, run, obstacle } = await start();
  await run(1);
  swarm.cluster.setNode("n2", { description: aDescription({ featureLevel: 14 }) });
  await run(60);
  expect(obstacle()).toMatch(/earlier release/);
});

test.each(["client", "new leader", "user"])("a %s cancels an attempt", async (cause) => {
  const { swarm, state, web, run, running, phase, connect } = await start();
  const before = running().map(({ id }) => id);
  state.answers = { n1: idle, n2: null };
  await run(40, "closing");
  if (cause === "client") connect();
  if (cause === "user") swarm.commit(requestWake(web(), swarm.cluster.clock.now()));
  if (cause === "new leader") {
    state.leader.stop();
    state.leader = startLeader(swarm.cluster, nodeIds);
  }
  state.answers = { n1: idle, n2: idle };
  await run(2);
  expect([phase(), web().lastWake]).toEqual(["awake", undefined]);
  expect(running().map(({ id }) => id)).toEqual(before);
});

test.each(["sleeps", "is waking"])(
  "the canaries of a service that %s run beside the previous version",
  async (state) => {
    const { swarm, spec, web, run, running, connect } = await start({ "shoal.canary": "1" });
    await run(40);
    if (state === "is waking") {
      swarm.cluster.plan = { ...swarm.cluster.plan, startMs: () => 10_000 };
      connect();
      await run(2);
    }
    expect(running()).toEqual([]);
    const container = { ...spec.task.container, image: "web:2" };
    await swarm.put({ ...spec, task: { ...spec.task, container } });
    await run(100);
    const images = running().map((task) => [task.isCanary === true, task.spec.container.image]);
    expect(images.sort()).toEqual([
      [false, spec.task.container.image],
      [true, "web:2"],
    ]);
    expect(web().canary?.phase).toBe("holding");
  },
);

test.each(["started", "healthy"])("a start waits until a dependency is %s", async (condition) => {
  const { swarm, run, running, phase } = await start();
  const expectStartInOrder = () => {
    const [app] = swarm.cluster.running(swarm.service("app").id);
    expect(running()).toHaveLength(1);
    expect(app?.meta.version).toBeGreaterThan(running()[0]?.meta.version ?? Number.NaN);
    expect(swarm.service("web").lastWake?.cause).toBe("service app, which depends on it");
  };
  await run(40);
  const labels = { ...sleepLabels, "shoal.depends_on": `web:${condition}` };
  await swarm.put(routedSpec("app", "b.test:80", labels));
  await run(2);
  expectStartInOrder();
  await run(40);
  expect(phase()).toBe("asleep");
  swarm.commit(requestWake(swarm.service("app"), swarm.cluster.clock.now()));
  await run(2);
  expectStartInOrder();
});

test.each(["full", "pause", "drain"] as const)(
  "a service does not wake without its volume if its node is %s",
  async (trouble) => {
    const { swarm, spec, web, run, running, connect } = await start({}, taskWithVolume(1e9));
    const node = swarm.cluster.node(running()[0]?.nodeId ?? "");
    await run(40);
    swarm.cluster.setNode(
      node.id,
      trouble === "full"
        ? { description: aDescription({ resources: { nanoCpus: 1, memoryBytes: 1e9 } }) }
        : { spec: { ...node.spec, availability: trouble } },
    );
    connect();
    await run(20);
    expect(running()).toEqual([]);
    const waiting = swarm.cluster.tasks(web().id).find(({ desired }) => desired === "running");
    const advice = "shoal service update --label-add shoal.data-wait=0s web";
    expect(waiting?.status.error).toContain(trouble === "full" ? "insufficient resources" : advice);
    await swarm.put({ ...spec, labels: { ...spec.labels, "shoal.data-wait": "0s" } });
    await run(2);
    expect(running()).toHaveLength(1);
  },
);

function taskWithVolume(nanoCpus = 0): TaskSpec {
  const base = testTaskSpec({ reservations: { nanoCpus, memoryBytes: 0 } });
  const mounts = [aMount({ kind: "volume", source: "data" })];
  return { ...base, container: { ...base.container, mounts } };
}

test.each([
  ["active", "ready", /its next client wakes it$/],
  ["active", "down", /may wait because node n\d, which has volume data, is down$/],
  ["drain", "ready", /may wait because node n\d, which has volume data, is drained$/],
] as const)(
  "the verdict of a service whose node is %s and %s",
  async (availability, state, end) => {
    const { swarm, web, run, running } = await start({}, taskWithVolume());
    const node = swarm.cluster.node(running()[0]?.nodeId ?? "");
    await run(40);
    swarm.cluster.setNode(node.id, { state, spec: { ...node.spec, availability } });
    const health = runToCompletion(assessService(web(), swarm.view, swarm.cluster.clock.now()));
    expect(health).toMatchObject({ state: "sleeping", summary: expect.stringMatching(end) });
  },
);

test("a service with a priority evicts the task that took its room beside its volume", async () => {
  const nanoCpus = testDescription().resources.nanoCpus;
  const labels = { "shoal.priority": "10" };
  const { swarm, run, running, connect } = await start(labels, taskWithVolume(nanoCpus));
  const nodeId = running()[0]?.nodeId;
  await run(40);
  const task = testTaskSpec({ reservations: { nanoCpus, memoryBytes: 0 } });
  const mode = { kind: "replicated", replicas: 2 } as const;
  await swarm.put({ ...routedSpec("other", null), task, mode });
  await run(2);
  expect(swarm.cluster.running(swarm.service("other").id)).toHaveLength(2);
  connect();
  await run(5);
  expect(running()).toMatchObject([{ nodeId }]);
  expect(swarm.cluster.running(swarm.service("other").id)).toHaveLength(1);
});

test.each([
  { isDrain: false, source: null, expected: { toNodeId: expect.any(String), volumes: [] } },
  { isDrain: true, source: null, expected: { toNodeId: expect.any(String), volumes: [] } },
  { isDrain: false, source: "data", expected: { volumes: ["data"] } },
  {
    isDrain: true,
    source: "data",
    expected: { toNodeId: null, reason: expect.stringContaining("which has volume data") },
  },
])("a forecast wakes a service: drain $isDrain, volume $source", async (row) => {
  const base = testTaskSpec();
  const mounts = row.source === null ? [] : [aMount({ kind: "volume", source: row.source })];
  const task = { ...base, container: { ...base.container, mounts } };
  const { swarm, run, running } = await start({}, task);
  const lostNodeIds = new Set([running()[0]?.nodeId ?? ""]);
  await run(40);
  const outcomes = runToCompletion(
    simulateNodeLoss(swarm.view, {
      lostNodeIds,
      isDrain: row.isDrain,
      losesLeader: false,
      now: swarm.cluster.clock.now(),
      random: createTestRandom(1),
    }),
  );
  expect(outcomes.filter(({ name }) => name === "web.1")).toMatchObject([row.expected]);
});
