/** Rehearses an atomic deployment, which removes the pruned services only at its end. */

import { failure, ShoalError } from "../../../lib/errors.ts";
import type { Steps } from "../../../lib/steps.ts";
import { managersHaveLevel } from "../../../manager/common/feature-levels.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import type { DeploymentStep, StepContext } from "./deployment-steps.ts";
import { type RehearsedStep, rehearseSteps, type ScratchStore } from "./rehearsal.ts";

/** The other services can take the routes of the pruned ones, but not their ports or their quota. */
export function* rehearseAtomically(
  scratch: ScratchStore,
  steps: readonly DeploymentStep[],
  context: StepContext,
): Steps<readonly RehearsedStep[]> {
  const removals = steps.filter(({ kind }) => kind === "remove-service");
  const pruned = new Set(removals.map(({ name }) => name));
  const handsOver = pruned.size > 0 && managersHaveLevel(scratch.view(), featureLevels.safeEdits);
  const others = steps
    .filter(({ kind }) => kind !== "remove-service")
    .map((step) => (handsOver && step.kind === "service" ? { ...step, pruned } : step));
  try {
    const written = yield* rehearseSteps(scratch, others, context);
    return [...written, ...(yield* rehearseSteps(scratch, removals, context))];
  } catch (error) {
    const named = removals.find(({ name }) => String(error).includes(name));
    if (!(error instanceof ShoalError) || named === undefined) throw error;
    const remark = `an atomic deployment removes service ${named.name} only after it has created the others, so deploy with --prune --atomic=false`;
    throw failure(error.code, `${error.message}; ${remark}`);
  }
}
