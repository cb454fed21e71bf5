// Checks that a job completes every slot and never reruns one that is known to have completed.
// Random commands run against a real store and loop with simulated nodes, and then all faults are
// healed.
import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { ServiceMode } from "../../model/service.ts";
import { slotKey, type Task } from "../../model/task.ts";
import {
  type ClusterFixture,
  createClusterFixture,
  healthyPlan,
} from "../testing/cluster-fixture.ts";
import { testServiceSpec, testTaskSpec } from "../testing/rows.ts";
import { orchestratorControllers } from "./controllers.ts";

const second = 1_000;
type Command =
  | { readonly kind: "update"; readonly concurrent: number; readonly total: number }
  | {
      readonly kind: "node";
      readonly node: number;
      readonly to: "down" | "ready" | "drain" | "active" | "pause";
    }
  | { readonly kind: "new leader" }
  | { readonly kind: "no leader"; readonly ms: number }
  | { readonly kind: "wait"; readonly ms: number };

const command: fc.Arbitrary<Command> = fc.oneof(
  fc.record({
    kind: fc.constant("update" as const),
    concurrent: fc.integer({ min: 1, max: 4 }),
    total: fc.integer({ min: 0, max: 8 }),
  }),
  fc.record({
    kind: fc.constant("node" as const),
    node: fc.integer({ min: 1, max: 3 }),
    to: fc.constantFrom("down", "ready", "drain", "active", "pause"),
  }),
  fc.record({ kind: fc.constant("new leader" as const) }),
  fc.record({ kind: fc.constant("no leader" as const), ms: fc.integer({ min: 1, max: 3_000 }) }),
  fc.record({ kind: fc.constant("wait" as const), ms: fc.integer({ min: 0, max: 3_000 }) }),
);

function specOf(kind: "replicated-job" | "global-job", concurrent: number, total: number) {
  const mode: ServiceMode =
    kind === "global-job" ? { kind } : { kind, maxConcurrent: concurrent, totalCompletions: total };
  const restart = { condition: "any", delayNs: 1e8, maxAttempts: null, windowNs: null } as const;
  return testServiceSpec({ name: "job", mode, task: testTaskSpec({ restart }) });
}

async function run(world: ClusterFixture, one: Command, kind: "replicated-job" | "global-job") {
  if (one.kind === "update") {
    world.updateService("job", specOf(kind, one.concurrent, one.total));
  } else if (one.kind === "node") {
    setNode(world, `n${one.node}`, one.to);
  } else if (one.kind === "new leader") {
    world.loop.stop();
    world.loop.start();
  } else {
    world.proposer.unavailable = one.kind === "no leader";
    await world.clock.advance(one.ms);
    world.proposer.unavailable = false;
  }
}

function setNode(
  world: ClusterFixture,
  id: string,
  to: Extract<Command, { kind: "node" }>["to"],
): void {
  if (to === "down" || to === "ready") {
    if (to === "down") world.offlineNodes.add(id);
    if (world.node(id).state !== to) world.setNode(id, { state: to });
    if (to === "ready") world.restorePower(id);
  } else {
    world.setNode(id, { spec: { ...world.node(id).spec, availability: to } });
  }
}

/** Records every task that is created for a slot that is known to have completed. */
function watchRepeats(world: ClusterFixture): string[] {
  const keyOf = (task: Task): string => `${task.jobIteration}/${slotKey(task)}`;
  const completed = new Set<string>();
  const repeats: string[] = [];
  world.store.watch(({ changes }) => {
    for (const { table, before, after } of changes) {
      if (table !== "tasks" || after === null) continue;
      if (before === null && completed.has(keyOf(after))) repeats.push(keyOf(after));
      if (after.status.state === "complete") completed.add(keyOf(after));
    }
  });
  return repeats;
}

test.each(["replicated-job", "global-job"] as const)(
  "a %s completes each slot once after any sequence of events",
  async (kind) => {
    await fc.assert(
      fc.property(
        fc.array(command, { maxLength: 12 }),
        fc.integer({ min: 1, max: 1e6 }),
        async (commands, seed) => {
          const world = createClusterFixture(orchestratorControllers, seed);
          // About a third of the tasks fail, because IDs start with a random character.
          const fails = ({ id }: Task): boolean => id.charCodeAt(0) % 3 === 0;
          world.plan = {
            ...healthyPlan,
            stopMs: () => 700,
            end: (task) => ({ afterMs: second, state: fails(task) ? "failed" : "complete" }),
          };
          const repeats = watchRepeats(world);
          world.addNodes("n1", "n2", "n3");
          world.createService("job", specOf(kind, 2, 5));
          for (const one of commands) await run(world, one, kind);
          for (const id of ["n1", "n2", "n3"]) {
            setNode(world, id, "ready");
            setNode(world, id, "active");
          }
          await world.clock.advance(180 * second);

          expect(repeats).toEqual([]);
          const {
            spec: { mode },
            job,
          } = world.service("job");
          const tasks = world
            .tasks("job")
            .filter(({ jobIteration }) => jobIteration === job?.iteration);
          const done = tasks.filter(({ status }) => status.state === "complete").map(slotKey);
          const wanted = mode.kind === "replicated-job" ? mode.totalCompletions : 3;
          expect(new Set(done).size).toBe(wanted);
          expect(world.running("job")).toEqual([]);
          expect(world.loop.isIdle()).toBe(true);
        },
      ),
      { numRuns: 60 },
    );
  },
  60_000,
);
