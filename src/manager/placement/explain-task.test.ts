/**
 * Checks that `shoal service explain` reports why a slot stays empty, and that the recommended
 * command fills the slot.
 */
import { expect, test } from "vitest";
import { orchestratorControllers } from "../orchestrator/controllers.ts";
import { createClusterFixture, healthyPlan } from "../testing/cluster-fixture.ts";
import { testServiceSpec, testTaskSpec } from "../testing/rows.ts";
import { explainTask } from "./explain-task.ts";

test.each([
  ["any", 1, "its restart attempts are used up (--restart-max-attempts 1)"],
  ["none", 0, "the restart condition is none"],
] as const)(
  "condition %s with %i attempts, after tasks fail",
  async (condition, maxAttempts, cause) => {
    const world = createClusterFixture(orchestratorControllers);
    world.addNodes("n1", "n2", "n3");
    const restart = { condition, delayNs: 0, maxAttempts, windowNs: 0 };
    const specOf = (forceUpdate: number) =>
      testServiceSpec({ name: "once", task: testTaskSpec({ restart, forceUpdate }) });
    const failure = { afterMs: 500, state: "failed" } as const;
    world.plan = { ...healthyPlan, end: ({ spec }) => (spec.forceUpdate === 0 ? failure : null) };
    world.createService("once", specOf(0));
    await world.clock.advance(5_000);
    const advice = () =>
      world
        .tasks("once")
        .map((task) => explainTask(world.store.view(), task, world.clock.now()).reason)
        .filter((reason) => reason.includes('"shoal service update --force once"'));
    expect(advice()).toEqual([expect.stringContaining(cause)]);

    world.updateService("once", specOf(1));
    await world.clock.advance(5_000);
    expect(world.tasks("once").filter(({ desired }) => desired === "running")).toHaveLength(1);
    expect(advice()).toEqual([]);
  },
);
