/**
 * Measures each kind of prediction in a swarm of 1,000 nodes and 20,000 tasks: its duration, and the
 * longest time for which it blocks the event loop. Usage: node dist/bench/predictions.js [NAME]
 */
import { monitorEventLoopDelay } from "node:perf_hooks";
import { predict } from "../src/daemon/common/predictions.ts";
import { controlFeatures } from "../src/features/control-features.ts";
import { computePlan } from "../src/features/stacks/control/plan.ts";
import { errorMessage } from "../src/lib/errors.ts";
import { runToCompletion, type Steps } from "../src/lib/steps.ts";
import { runInSlices } from "../src/lib/time-slices.ts";
import { createService } from "../src/manager/control/services.ts";
import { simulateNodeLoss } from "../src/manager/node-loss-simulation.ts";
import { predictPlacement } from "../src/manager/placement/trial.ts";
import { predictMoves } from "../src/manager/rehearsal/rebalance-preview.ts";
import { rehearse, type Write } from "../src/manager/rehearsal/rehearse.ts";
import { createTestRandom } from "../src/manager/testing/random.ts";
import {
  testCluster,
  testDescription,
  testNode,
  testServiceSpec,
  testTaskSpec,
} from "../src/manager/testing/rows.ts";
import { currentLevel } from "../src/model/feature-level.ts";
import type { ServiceSpec } from "../src/model/service.ts";
import { instant } from "../src/model/testing/rows.ts";
import { insertRow } from "../src/store/actions.ts";
import { createStore } from "../src/store/store.ts";
import type { View } from "../src/store/types.ts";

const random = createTestRandom();
const now = instant(1_800_000_000_000);
const range = (count: number, from = 0) => Array.from({ length: count }, (_, at) => from + at);

function spec(name: string, replicas: number, cpus = 0.125, labels = {}): ServiceSpec {
  const task = testTaskSpec({ reservations: { nanoCpus: cpus * 1e9, memoryBytes: 0 } });
  return testServiceSpec({ name, labels, mode: { kind: "replicated", replicas }, task });
}

function addNodes(numbers: readonly number[]): Write {
  const description = (hostname: string) =>
    testDescription({ hostname, featureLevel: currentLevel });
  return () =>
    numbers.map((n) =>
      insertRow("nodes", testNode(`n${n}`, { description: description(`n${n}`) })),
    );
}

function grow(view: View, writes: readonly Write[]): View {
  return runToCompletion(rehearse(view, writes, { now: instant(now - 3_600_000), random })).view;
}

const small = range(100).map((n) => spec(`s${n}`, 100));
const large = spec("large", 10_000);
const swarm = grow(createStore(controlFeatures).view(), [
  () => [insertRow("clusters", testCluster())],
  addNodes(range(1_000)),
  ...[large, ...small].map(
    (one): Write =>
      (view) =>
        createService(view, one, random, now).group,
  ),
]);
const grown = grow(swarm, [addNodes(range(50, 1_000))]);

const create = (one: ServiceSpec) => () =>
  predictPlacement(swarm, (rows) => createService(rows, one, random, now), random, now);
const update = (specs: readonly ServiceSpec[]) => () =>
  computePlan(
    swarm,
    specs.map((one) => ({
      kind: "service",
      name: one.name,
      origin: "update",
      spec: { ...one, task: { ...one.task, forceUpdate: 1 } },
    })),
    { stack: null, user: null, random, now, checkNetworks() {}, listChanges: () => [] },
  );
const lose = (count: number, isDrain: boolean) => () => {
  const lostNodeIds = new Set(range(count).map((n) => `n${n}`));
  return simulateNodeLoss(swarm, { lostNodeIds, isDrain, losesLeader: false, now, random });
};
const serviceIds = new Set([...swarm.table("services").all()].map(({ id }) => id));
const cases: Readonly<Record<string, () => Steps<unknown>>> = {
  "create 3 tasks": create(spec("new", 3)),
  "create 10,000 tasks": create(spec("new", 10_000)),
  "create 100 tasks that evict others": create(spec("new", 100, 2, { "shoal.priority": "10" })),
  "create 100,000 tasks": create(spec("new", 100_000)),
  "update 1 service of 100 tasks": update(small.slice(0, 1)),
  "update 100 services of 100 tasks": update(small),
  "update 1 service of 10,000 tasks": update([large]),
  "drain 1 node": lose(1, true),
  "lose 100 nodes": lose(100, false),
  "rebalance to 50 new nodes": () => predictMoves(grown, serviceIds, 1_000, random, now),
};

for (const [name, steps] of Object.entries(cases)) {
  if (!name.includes(process.argv[2] ?? "")) continue;
  const delay = monitorEventLoopDelay({ resolution: 1 });
  delay.enable();
  const [startedAt, cpu] = [performance.now(), process.cpuUsage()];
  const refusal = await predict({ readAll: (read) => runInSlices(read(swarm)) }, steps).then(
    () => "",
    (error: unknown) => `; ${errorMessage(error)}`,
  );
  delay.disable();
  const seconds = (ms: number) => `${(ms / 1_000).toFixed(1)} s`;
  const ms = (ns: number) => `${Math.round(ns / 1e6)} ms`;
  const duration = `${seconds(performance.now() - startedAt)} (CPU ${seconds(process.cpuUsage(cpu).user / 1_000)})`;
  process.stdout.write(
    `${name}: ${duration}, event loop delay p99 ${ms(delay.percentile(99))}, max ${ms(delay.max)}${refusal}\n`,
  );
}
