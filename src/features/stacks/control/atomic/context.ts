/** What the phases of an atomic deployment share. */
import type { InstantMs } from "../../../../lib/clock.ts";
import type { Random } from "../../../../lib/random.ts";
import type { DecisionBuilder } from "../../../../manager/common/rows.ts";
import type { Service } from "../../../../model/service.ts";
import { updateRow } from "../../../../store/actions.ts";
import type { Action, View } from "../../../../store/types.ts";
import type { StackRevision } from "../../model/revision.ts";
import type { Rollout, RolloutFailure } from "../../model/rollout.ts";

export interface RolloutContext {
  readonly revision: StackRevision;
  readonly rollout: Rollout;
  /** The watched services that exist. */
  readonly services: readonly Service[];
  readonly view: View;
  readonly now: InstantMs;
  readonly random: Random;
  readonly builder: DecisionBuilder;
}

export type PhaseResult = "done" | "waiting" | RolloutFailure;

export function updateRollout(
  { revision, rollout, now }: Pick<RolloutContext, "revision" | "rollout" | "now">,
  changes: Partial<Rollout>,
): Action {
  const phaseStartedAt = changes.phase === undefined ? rollout.phaseStartedAt : now;
  return updateRow("stackRevisions", revision, {
    rollout: { ...rollout, phaseStartedAt, ...changes },
  });
}

/** The first failure wins over a wait, and a wait over the end of the phase. */
export function combine(results: readonly PhaseResult[]): PhaseResult {
  const failure = results.find((result) => typeof result !== "string");
  return failure ?? (results.includes("waiting") ? "waiting" : "done");
}
