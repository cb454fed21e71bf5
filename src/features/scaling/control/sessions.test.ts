// Follows the nodes' reports through the dispatcher to the tasks that the orchestrator creates.
import { expect, test, vi } from "vitest";
import { toSwarmEvent } from "../../../daemon/backend/swarm-events.ts";
import { runToCompletion } from "../../../lib/steps.ts";
import { startLeader } from "../../../manager/testing/route-leader.ts";
import { testTaskSpec } from "../../../manager/testing/rows.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import type { Labels } from "../../../model/stored.ts";
import { aNetwork } from "../../../model/testing/rows.ts";
import { insertRow, updateRow } from "../../../store/actions.ts";
import type { QueueReading } from "../../../wire/scaling.ts";
import { findServiceTroubles } from "../../alerts/detection/service-troubles.ts";
import { Findings } from "../../alerts/detection/trouble.ts";
import { RouteFixture, routedSpec } from "../../http/control/testing/route-fixture.ts";
import { scalingText } from "../cli/explain.ts";
import { getReplicas, withReplicas } from "../model/count.ts";
import { describeScaling } from "./describe.ts";
import { evaluateTarget } from "./metrics.ts";
import { ScaleSamples } from "./samples.ts";
import { ScaleSessions } from "./sessions.ts";

const nodeIds = ["n1", "n2"];
const cpu = { "shoal.scale.cpu": "1" };
const requests = { "shoal.scale.requests": "10" };
const queue = { "shoal.scale.queue": "http://stats/depth", "shoal.scale.per-task": "30" };

/** Starts 2 of 1 to 12 replicas with a window of 30 s, on two entry nodes. */
async function start(labels: Labels, fields: Partial<ServiceSpec> = {}) {
  const swarm = new RouteFixture();
  const { cluster } = swarm;
  swarm.commit([insertRow("networks", aNetwork("net"))]);
  const all = { "shoal.scale": "1-12", "shoal.scale.down-after": "30s", ...labels };
  const task = testTaskSpec({ networks: [{ target: "net", aliases: [] }] });
  const spec = withReplicas({ ...routedSpec("web", "a.test:80", all), task, ...fields }, 2);
  await swarm.put(spec);
  const leader = startLeader(cluster, nodeIds);
  const service = () => swarm.service("web");
  /** The totals of the service. A null queue does not answer. */
  const load = { cores: 0, requests: 0, queue: null as QueueReading | null, nodeIds };
  let sequence = 0;
  const report = (nodeId: string) => {
    const { id } = service();
    const running = cluster.running(id);
    const own = running.filter((one) => one.nodeId === nodeId);
    const sample = {
      serviceId: id,
      cpu: Object.fromEntries(own.map((one) => [one.id, load.cores / running.length])),
      requests: { open: load.requests / 2, opened: 0 },
    };
    const agent = leader.agent(nodeId);
    agent.deliver({ kind: "scale-report", sequence, counted: ["requests"], services: [sample] });
    for (const message of agent.sent.splice(0)) {
      if (message.kind !== "read-queue" || load.queue === null) continue;
      agent.deliver({ kind: "queue-reading", taskId: message.taskId, reading: load.queue });
    }
  };
  return {
    swarm,
    spec,
    leader,
    load,
    service,
    /** Returns the counts during this time, without repetitions. */
    async run(seconds: number) {
      const counts = [getReplicas(service().spec)];
      for (let elapsed = 0; elapsed < seconds; elapsed += 5, sequence++) {
        load.nodeIds.forEach(report);
        await cluster.clock.advance(5_000);
        if (getReplicas(service().spec) !== counts.at(-1)) counts.push(getReplicas(service().spec));
      }
      return counts;
    },
    explain() {
      const scaling = describeScaling(
        service(),
        leader.dispatcher.getPart(ScaleSessions).getCalculation(service().id),
      );
      return scaling === null ? "" : scalingText(scaling, cluster.clock.now());
    },
  };
}

test("a service grows in limited steps, and shrinks after the window, without an update", async () => {
  const { swarm, load, run, service, explain } = await start({ ...cpu, ...requests });
  const before = service();
  const events: unknown[] = [];
  swarm.cluster.store.watch(({ changes }) => events.push(...changes.map(toSwarmEvent)));
  Object.assign(load, { cores: 3, requests: 200 });
  expect(await run(10)).toEqual([2, 6]);
  expect(await run(20)).toEqual([6, 12]);
  expect(explain()).toMatchInlineSnapshot(`
    "Scaling: 12 in the range 1-12: the load needs 20 replicas, but the maximum is 12
      cpu: 0.313 cores per task, with a target of 1 core, asks for 4
      requests: 16.67 per task, with a target of 10, asks for 20
      Last change: from 6 to 12, 10 seconds ago: requests at 33.33 per task, with a target of 10
    "
  `);
  expect(swarm.cluster.running(before.id)).toHaveLength(12);
  const attributes = {
    "replicas.new": "6",
    "scale.reason": expect.stringContaining("requests at 100"),
  };
  expect(events).toContainEqual(
    expect.objectContaining({ attributes: expect.objectContaining(attributes) }),
  );
  load.requests = 0;
  expect(await run(25)).toEqual([12]);
  expect(explain()).toMatch(/3 replicas would be enough; the service shrinks in \d+ s/);
  expect((await run(30)).at(-1)).toBe(3);
  const { specVersion, previousSpec, updateStatus } = before;
  expect(service()).toMatchObject({ specVersion, previousSpec, updateStatus });
});

test("a node that does not report its requests prevents shrinking, but not growth", async () => {
  const { load, run, explain } = await start(requests);
  load.nodeIds = ["n1"];
  expect(await run(50)).toEqual([2]);
  expect(explain()).toContain("requests: node n2 does not report its requests");
  load.requests = 80;
  expect((await run(30)).at(-1)).toBe(4);
});

test.each([
  [0, expect.stringContaining("does not report its requests")],
  [300_000, null],
])("nodes that have been down for %i ms", async (elapsedMs, problem) => {
  const { swarm, service } = await start(requests);
  const silence = { elapsedMs, isMassOutage: false };
  for (const id of nodeIds) swarm.cluster.setNode(id, { state: "down", silence });
  const { Problem } = evaluateTarget(
    { metric: "requests", perTask: 10 },
    { service: service(), serving: [], queue: { length: 0 } },
    {
      view: swarm.view,
      now: swarm.cluster.clock.now(),
      samples: new ScaleSamples(),
      silentNodes: new Map(),
    },
  );
  expect(Problem).toEqual(problem);
});

test("a queue scales the service, and one that fails keeps the count and raises an alert", async () => {
  const { swarm, load, run, explain } = await start({ ...cpu, ...queue });
  const listTroubles = () => {
    const findings = new Findings(false);
    runToCompletion(findServiceTroubles(findings, swarm.view, swarm.cluster.clock.now()));
    return findings.troubles.map(({ rule }) => rule);
  };
  load.queue = { length: 140 };
  expect(await run(20)).toEqual([2, 5]);
  load.queue = null;
  expect(await run(60)).toEqual([5]);
  expect(explain()).toContain("queue: reading the queue failed: the task's node does not answer");
  load.queue = { length: -1 };
  expect(await run(40)).toEqual([5]);
  expect(listTroubles()).toEqual(["SwarmScaleMetricMissing"]);
  load.queue = { length: 0 };
  expect(await run(50)).toEqual([5, 1]);
  expect(listTroubles()).toEqual([]);
});

test("missing CPU samples keep the count", async () => {
  const { load, run, explain } = await start(cpu);
  load.nodeIds = [];
  expect(await run(50)).toEqual([2]);
  expect(explain()).toContain("the metric cpu is missing, so the count stays");
});

test("a service grows during an update, but does not shrink", async () => {
  const { swarm, spec, load, run, explain } = await start({ ...requests, "shoal.canary": "1" });
  await swarm.put({ ...spec, task: { ...spec.task, forceUpdate: 1 } });
  load.requests = 40;
  expect(await run(10)).toEqual([2, 4]);
  load.requests = 0;
  expect(await run(60)).toEqual([4]);
  expect(explain()).toContain("but an update has not ended");
});

test("a service does not grow while a task waits for a node", async () => {
  const placement = { constraints: [], spreadOver: [], platforms: [], maxReplicas: 2 };
  const { load, run, explain } = await start(requests, { task: testTaskSpec({ placement }) });
  load.requests = 500;
  expect(await run(40)).toEqual([2, 6]);
  expect(explain()).toContain("but a task waits for a node");
});

test("a service with the count 0 is left alone, and the leader then has no timer", async () => {
  const { swarm, leader, load, run, service } = await start({ ...requests, "shoal.scale": "0-4" });
  swarm.commit([updateRow("services", service(), { spec: withReplicas(service().spec, 0) })]);
  load.requests = 500;
  expect(await run(20)).toEqual([0]);
  leader.stop();
  const wakeAt = vi.fn();
  const { store, clock } = swarm.cluster;
  const options = { store, clock: { now: clock.now, wakeAt } };
  new ScaleSessions(options as never).start(swarm.view);
  expect(wakeAt).not.toHaveBeenCalled();
});

test("nodes learn without a new task that they must measure a service, and when to stop", async () => {
  const { swarm, spec, leader, service } = await start(cpu);
  const [{ id, nodeId } = { id: "", nodeId: "" }] = swarm.cluster.running(service().id);
  const isMeasured = () =>
    leader
      .agent(nodeId ?? "")
      .sent.flatMap((m) =>
        m.kind === "assign-all" ? m.set.tasks : m.kind === "assign-diff" ? m.put.tasks : [],
      )
      .findLast((task) => task.id === id)?.isMeasured;
  expect(isMeasured()).toBe(true);
  await swarm.put({ ...spec, labels: { "shoal.http": "a.test:80" } });
  expect(isMeasured()).toBeUndefined();
  await swarm.put(spec);
  expect(isMeasured()).toBe(true);
});
