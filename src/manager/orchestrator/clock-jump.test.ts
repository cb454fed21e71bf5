import { expect, test } from "vitest";
import { createClusterFixture, healthyPlan } from "../testing/cluster-fixture.ts";
import { testServiceSpec, testTaskSpec } from "../testing/rows.ts";
import { orchestratorControllers } from "./controllers.ts";

test.each([0, -2_000, -60_000, -600_000, 60_000])(
  "a task that completed is not started again after the clock jumps by %i ms",
  async (jumpMs) => {
    const world = createClusterFixture(orchestratorControllers);
    world.addNodes("n1");
    const started = new Set<string>();
    world.plan = {
      ...healthyPlan,
      end: ({ id }) => ({
        afterMs: 500,
        state: started.add(id).size === 1 ? "failed" : "complete",
      }),
    };
    const restart = {
      condition: "on-failure",
      delayNs: 0,
      maxAttempts: null,
      windowNs: null,
    } as const;
    world.createService("once", testServiceSpec({ task: testTaskSpec({ restart }) }));
    await world.clock.advance(200);
    world.clock.jump(jumpMs);
    await world.clock.advance(120_000);
    expect(started.size).toBe(2);
  },
);
