/**
 * Checks that the node pools do not change any decision, by comparing the scheduler with a full
 * scan on seeded random input.
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { Task } from "../model/task.ts";
import { aDescription, aNode, aStatus, aTask, aTaskSpec, instant } from "../model/testing/rows.ts";
import { type Candidate, createCandidate, ranksBefore, withTask } from "./candidate.ts";
import { findRejectingFilter } from "./filters.ts";
import { groupByLabel } from "./node-pool.ts";
import { buildNodeView, groupKey, type NodeView } from "./node-view.ts";
import { schedule } from "./place.ts";
import { type TaskRequirements, taskRequirements } from "./task-requirements.ts";

const now = instant(1_000);
const web = { name: "", protocol: "tcp", published: 80, target: 80, mode: "host" } as const;
type Shape<A> = A extends fc.Arbitrary<infer T> ? T : never;

/** Places each task by scanning all nodes. */
function plainScan(tasks: readonly Task[], views: readonly NodeView[]): Map<string, string | null> {
  const nodes = new Map(views.map((view) => [view.node.id, view]));
  const placed = new Map<string, string | null>();
  for (const key of new Set(tasks.map(groupKey))) {
    const group = tasks.filter((task) => groupKey(task) === key);
    const [first] = group.toSorted(
      (a, b) => (b.pastFailures?.length ?? 0) - (a.pastFailures?.length ?? 0),
    );
    const requirements = taskRequirements(first ?? expect.fail("a group has tasks"));
    for (const task of group) {
      const all = [...nodes.values()].map((view) => createCandidate(view, requirements));
      const best = bestOf(requirements, all, requirements.spreadOver);
      placed.set(task.id, best?.node.id ?? null);
      if (best === null) continue;
      const { serviceTasks, ...loaded } = withTask(best, requirements);
      const view = nodes.get(best.node.id) ?? expect.fail("the node is there");
      const tasksByService = new Map(view.tasksByService).set(task.serviceId, serviceTasks);
      nodes.set(best.node.id, { ...view, ...loaded, tasksByService });
    }
  }
  return placed;
}

function bestOf(
  requirements: TaskRequirements,
  nodes: readonly Candidate[],
  [label, ...inner]: readonly string[],
): Candidate | null {
  if (label === undefined) {
    const fitting = nodes.filter((node) => findRejectingFilter(requirements, node) === null);
    return fitting.sort((a, b) => (ranksBefore(a, b) ? -1 : 1))[0] ?? null;
  }
  const branches = [...groupByLabel(nodes, label).values()].flatMap((branch) => {
    const best = bestOf(requirements, branch, inner);
    return best === null ? [] : [{ best, tasks: branch.reduce((n, c) => n + c.serviceTasks, 0) }];
  });
  branches.sort((a, b) => a.tasks - b.tasks || (ranksBefore(a.best, b.best) ? -1 : 1));
  return branches[0]?.best ?? null;
}

const nodeArb = fc.record({
  ready: fc.boolean(),
  cpus: fc.integer({ min: 0, max: 6 }),
  labels: fc.record({ zone: fc.constantFrom("a", "b", "c"), rack: fc.constantFrom("x", "y") }),
  running: fc.array(fc.nat(3), { maxLength: 6 }),
  failed: fc.record({ service: fc.nat(3), count: fc.constantFrom(0, 1, 5, 6) }),
});
const groupArb = fc.record({
  service: fc.nat(3),
  specVersion: fc.integer({ min: 1, max: 2 }),
  count: fc.nat(8),
  cpus: fc.nat(2),
  maxReplicas: fc.nat(3),
  constraints: fc.subarray(["node.labels.zone!=b", "node.labels.rack==x"]),
  spreadOver: fc.subarray(["node.labels.zone", "node.labels.rack", "node.hostname"]),
  port: fc.boolean(),
  failedOn: fc.array(fc.nat(5), { maxLength: 6 }),
});

function nodesOf(shapes: readonly Shape<typeof nodeArb>[]) {
  return shapes.map(({ ready, cpus, labels, running, failed }, n) => {
    const id = `n${n}`;
    const row = aNode(id, {
      state: ready ? "ready" : "down",
      spec: { ...aNode(id).spec, labels },
      description: aDescription({ resources: { nanoCpus: cpus * 1e9, memoryBytes: 0 } }),
    });
    const there = (state: "running" | "failed", service: number, i: number): Task =>
      aTask(`${id}-${state}-${i}`, {
        nodeId: id,
        serviceId: `s${service}`,
        status: aStatus({ state }),
      });
    const failures = Array.from({ length: failed.count }, (_, i) =>
      there("failed", failed.service, i),
    );
    return buildNodeView(row, [...running.map((s, i) => there("running", s, i)), ...failures], now);
  });
}

function tasksOf(shapes: readonly Shape<typeof groupArb>[]) {
  return shapes.flatMap(({ service, specVersion, count, cpus, port, failedOn, ...rest }, g) =>
    Array.from({ length: count }, (_, i) =>
      aTask(`${g}-${i}`, {
        serviceId: `s${service}`,
        // Tasks with the same spec version form one group, so give each group its own version,
        // separate from those that have failures.
        specVersion: g === 0 ? specVersion : g + 2,
        status: aStatus({ state: "pending" }),
        hostPorts: port ? [web] : [],
        pastFailures: i === 0 ? failedOn.map((n) => ({ nodeId: `n${n}`, at: now })) : [],
        spec: aTaskSpec({
          reservations: { nanoCpus: cpus * 1e9, memoryBytes: 0 },
          placement: { platforms: [], ...rest },
        }),
      }),
    ),
  );
}

test("every task is placed on the same node as with a full scan", async () => {
  await fc.assert(
    fc.property(
      fc.array(nodeArb, { maxLength: 8 }),
      fc.array(groupArb, { maxLength: 5 }),
      (nodeShapes, groupShapes) => {
        const nodes = nodesOf(nodeShapes);
        const tasks = tasksOf(groupShapes);
        const { placements, unplaced } = schedule(tasks, nodes);
        const chosen = new Map<string, string | null>([
          ...placements.map(({ taskId, nodeId }) => [taskId, nodeId] as const),
          ...unplaced.map(({ taskId }) => [taskId, null] as const),
        ]);
        const wanted = plainScan(tasks, nodes);
        expect(Object.fromEntries(chosen)).toEqual(Object.fromEntries(wanted));
      },
    ),
    { numRuns: 500 },
  );
});
