// Verifies that each scenario passes and does what it describes, using two seeds per scenario.
import { expect, test } from "vitest";
import { scenarios } from "./scenarios/all.ts";
import { type RunResult, runSeed } from "./simulation.ts";

const does: Readonly<Record<string, (result: RunResult) => number>> = {
  "leader-crash": ({ faults }) => faults.crashes,
  "task-exits": ({ faults }) => faults.clockJumps,
  silence: ({ resumedTasks, placementsOnDataNode }) => resumedTasks + placementsOnDataNode,
  volumes: ({ completedMoves }) => completedMoves,
  images: ({ releasedCopies }) => releasedCopies,
  releases: ({ completedSteps }) => completedSteps,
  exclusive: ({ expiredLeases }) => expiredLeases,
  "rolling-restart": ({ faults }) => faults.crashes,
  "partition-minority": ({ faults }) => faults.partitions,
  bridge: ({ faults }) => faults.partitions,
  "worker-power-off": ({ faults }) => faults.powerOffs,
  moves: ({ faults }) => faults.powerOffs,
  "sick-moves": ({ faults }) => faults.others,
  priorities: ({ preemptedTasks }) => preemptedTasks,
  "promote-demote": ({ faults }) => faults.crashes + faults.powerOffs + faults.partitions,
};

test.each(scenarios.filter(({ name }) => name in does))("$name passes", async (scenario) => {
  for (const seed of [1, 2]) {
    const result = await runSeed(seed, scenario);
    const reproduceHint = `reproduce: script/sim --scenario ${scenario.name} --from ${seed} --seeds 1`;
    expect(result.violation, reproduceHint).toBeNull();
    expect(does[scenario.name]?.(result)).toBeGreaterThan(0);
    expect(result.acknowledged).toBeGreaterThan(0);
  }
});
