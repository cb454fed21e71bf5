import { expect, test } from "vitest";
import { runToCompletion } from "../../../lib/steps.ts";
import { assessService } from "../../../manager/health/service-health.ts";
import { healthyPlan } from "../../../manager/testing/cluster-fixture.ts";
import { createCluster, spec } from "../../volumes/control/testing/volume-cluster.ts";
import type { CompletedSwarmBackup } from "../model/state.ts";
import { writeBackupState } from "./lookup.ts";

test.for([
  ["rejected", 1, true],
  ["rejected", 0, false],
  ["failed", 1, false],
] as const)(
  "with %s tasks and %i saved images, the backup is advised: %s",
  async ([state, imageCount, expected]) => {
    const { fixture } = createCluster();
    const { store, clock, proposer } = fixture;
    fixture.plan = { ...healthyPlan, end: () => ({ state, afterMs: 0 }) };
    proposer.commit([
      writeBackupState(store.view(), { last: { imageCount } as CompletedSwarmBackup }),
    ]);
    fixture.createService("db", spec([]));
    await clock.advance(60_000);
    const health = runToCompletion(assessService(fixture.service("db"), store.view(), clock.now()));
    expect([health.state, health.advice?.includes("backup")]).toEqual(["crash-loop", expected]);
  },
);
