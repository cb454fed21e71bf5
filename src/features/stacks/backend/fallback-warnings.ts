/** Warns about the losses that the failure of an atomic deployment would cause. */

import { ShoalError } from "../../../lib/errors.ts";
import type { Steps } from "../../../lib/steps.ts";
import type { View } from "../../../store/types.ts";
import type { StepContext } from "../control/deployment-steps.ts";
import { rehearseSteps, ScratchStore } from "../control/rehearsal.ts";
import { planStackAbort } from "../control/stack-rollback.ts";
import { withService } from "../model/loss.ts";
import { findDeploymentWarnings } from "./deployment-warnings.ts";

/**
 * The leader returns to the last revision that has succeeded. If a later one is running, that also
 * takes back its volumes and restrictions, at a time when no user can be asked.
 */
export function* warnAboutFallback(
  view: View,
  stack: string,
  context: StepContext,
): Steps<readonly string[]> {
  try {
    const { target, steps, isPartial } = planStackAbort(view, stack, context.now);
    if (target === null || isPartial) return [];
    const scratch = yield* ScratchStore.copy(view, context.now, false);
    const rehearsed = yield* rehearseSteps(scratch, steps, context);
    const abort = { view, written: scratch.view(), steps: rehearsed, earlier: [] };
    const { losses } = yield* findDeploymentWarnings(abort, context, "none");
    return losses
      .filter(({ Service }) => Service !== null)
      .map(
        ({ Service, Message }) =>
          `if this deployment fails, the stack returns to revision ${target.number}, the last that has succeeded, with this loss: ${withService(Service, Message)}; to avoid that, deploy with --atomic=false`,
      );
  } catch (error) {
    // The latest revision has succeeded, or no earlier one can be restored.
    if (error instanceof ShoalError) return [];
    throw error;
  }
}
