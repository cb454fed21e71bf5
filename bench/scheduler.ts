/**
 * Places the tasks of swarmkit's scheduler benchmark as the leader does: the controller reads the
 * store and decides, and the store applies the decisions.
 * `node dist/bench/scheduler.js [--rounds 5] [--services one|own]`
 */
import { loadavg } from "node:os";
import { parseArgs } from "node:util";
import { controlFeatures } from "../src/features/control-features.ts";
import { assert } from "../src/lib/assert.ts";
import type { InstantMs } from "../src/lib/clock.ts";
import { groupsPerEntryMax } from "../src/manager/loop-limits.ts";
import { placementController } from "../src/manager/placement/placement.ts";
import { aNode, aStatus, aTask } from "../src/model/testing/rows.ts";
import { createStore } from "../src/store/store.ts";
import type { ActionGroup, Store } from "../src/store/types.ts";

interface Shape {
  readonly nodes: number;
  readonly tasks: number;
  /** The time of swarmkit's benchmark, followed by Shoal's time limit, in milliseconds. */
  readonly swarmkitMs: number;
  readonly goalMs: number;
}
const warmUpRounds = 3;
const shapes: readonly [Shape, ...Shape[]] = [
  { nodes: 1_000, tasks: 1_000, swarmkitMs: 131, goalMs: 60 },
  { nodes: 1_000, tasks: 10_000, swarmkitMs: 1_200, goalMs: 400 },
  { nodes: 1_000, tasks: 100_000, swarmkitMs: 17_000, goalMs: 4_000 },
  { nodes: 100_000, tasks: 1_000, swarmkitMs: 72_000, goalMs: 1_000 },
];
const now = 1_000 as InstantMs;
/** Placement does not use randomness. */
const noChance = { below: (): number => 0, id: (): string => "" };

const { values: options } = parseArgs({
  options: {
    rounds: { type: "string", default: "5" },
    services: { type: "string", default: "own" },
  },
});

function apply(store: Store, groups: readonly ActionGroup[]): void {
  for (let from = 0; from < groups.length; from += groupsPerEntryMax) {
    store.apply(store.view().index + 1, {
      proposalId: "bench",
      at: now,
      groups: groups.slice(from, from + groupsPerEntryMax),
    });
  }
}

/**
 * Creates a cluster in which every task is pending. As in swarmkit's benchmark, each task is
 * planned separately unless all belong to one service.
 */
function waitingCluster({ nodes, tasks }: Shape): Store {
  const store = createStore(controlFeatures);
  const rows: ActionGroup[] = [];
  for (let i = 0; i < nodes; i++) {
    rows.push([{ table: "nodes", kind: "put", row: aNode(`node${i}`), expect: null }]);
  }
  for (let i = 0; i < tasks; i++) {
    const serviceId = options.services === "one" ? "service" : `service${i}`;
    const row = aTask(`task${i}`, { serviceId, status: aStatus({ state: "pending" }) });
    rows.push([{ table: "tasks", kind: "put", row, expect: null }]);
  }
  apply(store, rows);
  return store;
}

interface Cost {
  readonly wallMs: number;
  /** The CPU time of all threads in this process, including garbage collection. */
  readonly cpuMs: number;
}

function costOf(work: () => void): Cost {
  const began = performance.now();
  const cpu = process.cpuUsage();
  work();
  const { user, system } = process.cpuUsage(cpu);
  return { wallMs: performance.now() - began, cpuMs: (user + system) / 1000 };
}

/** Measures the cost of placing the tasks, and the cost of writing the decisions to the store. */
function measure(shape: Shape): { readonly placing: Cost; readonly storing: Cost } {
  const store = waitingCluster(shape);
  let groups: readonly ActionGroup[] = [];
  const placing = costOf(() => {
    groups = placementController.reconcile("placement", store.view(), now, noChance).groups;
  });
  const storing = costOf(() => apply(store, groups));
  const placed = [...store.view().table("tasks").by("state", "assigned")].length;
  assert(placed === shape.tasks, `${placed} of ${shape.tasks} tasks were placed`);
  return { placing, storing };
}

function median(costs: readonly Cost[]): string {
  const middle = (numbers: readonly number[]): string =>
    (numbers.toSorted((a, b) => a - b)[Math.floor(numbers.length / 2)] ?? Number.NaN).toFixed(0);
  return `${middle(costs.map(({ wallMs }) => wallMs))} ms (processor ${middle(costs.map(({ cpuMs }) => cpuMs))} ms)`;
}

const rounds = Number(options.rounds);
const form =
  options.services === "one" ? "all tasks of one service" : "each task of its own service";
process.stdout.write(
  `load average ${loadavg()[0]?.toFixed(2)}, medians of ${rounds} rounds, ${form}\n`,
);
// Warm up the JIT compiler, because a real leader has placed tasks before.
for (let round = 0; round < warmUpRounds; round += 1) measure({ ...shapes[0], tasks: 5_000 });
for (const shape of shapes) {
  const runs = Array.from({ length: rounds }, () => measure(shape));
  process.stdout.write(
    `${shape.nodes} nodes, ${shape.tasks} tasks: placed in ${median(runs.map((run) => run.placing))}, at most ${shape.goalMs} ms wanted; stored in ${median(runs.map((run) => run.storing))}; swarmkit ${shape.swarmkitMs} ms\n`,
  );
}
