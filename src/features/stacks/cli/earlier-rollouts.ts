/** Presents an atomic deployment as a record if a manager of an earlier release reports only its phase. */

import { stableMsMin } from "../model/deployment.ts";
import { phaseTexts } from "../model/rollout-text.ts";
import type { DeploymentRecordJson, RolloutJson } from "../model/stack-plan.ts";
import type { ServiceProgress } from "./progress.ts";

const results = { succeeded: "deployed", superseded: "superseded", failed: "failed" } as const;

export function createRolloutReader(
  now: () => number,
): (rollout: RolloutJson, progress: readonly ServiceProgress[]) => DeploymentRecordJson {
  let heldAt: number | null = null;
  return ({ Phase, Services, Message, Task, Snapshots }, progress) => {
    const own = progress.filter(({ name }) => Services.includes(name));
    const isHeld =
      Phase === "update" &&
      own.some((one) => one.isHeld) &&
      own.every((one) => one.state === "done");
    heldAt = isHeld ? (heldAt ?? now()) : null;
    const last = phaseTexts.findIndex(
      ([one]) => one === (Phase === "succeeded" ? "update" : Phase),
    );
    const phases = phaseTexts
      .slice(0, last + 1)
      .filter(([one]) => one !== "backup" || Phase === "backup" || Snapshots.length > 0);
    const Outcome = Object.hasOwn(results, Phase) && results[Phase as keyof typeof results];
    const hasFailed = Phase === "failing" || Phase === "failed";
    return {
      Phases: ["writing" as const, ...phases.map(([one]) => one)].map((Name) => ({
        Name,
        StartedAt: "",
      })),
      Members: Services.map((Name) => ({ Name, Outcome: "" })),
      Hold: heldAt !== null && now() - heldAt >= stableMsMin ? "promotion" : null,
      Failure: hasFailed ? { Message, Service: Task?.Service ?? "", Task } : null,
      Result: Outcome ? { Outcome, EndedAt: "" } : null,
    };
  };
}
