/** Finds the warnings of a deployment, which continues even if its prediction is too large. */

import { ShoalError } from "../../../lib/errors.ts";
import type { Steps } from "../../../lib/steps.ts";
import type { StepContext } from "../control/deployment-steps.ts";
import { holdsData } from "../control/losses/change.ts";
import { listWrittenServices, noPrediction, predictTasks } from "../control/prediction.ts";
import { findWarnings, listWarnings, type RehearsedDeployment } from "../control/warnings.ts";
import type { LossJson } from "../model/loss.ts";

/**
 * @limit Stacks and revisions: Time in which a deployment predicts its tasks, in milliseconds. It
 * then continues with a warning.
 */
export const deploymentPredictionMsMax = 10_000;

/** With `losses`, the tasks are predicted only if some of them could leave data behind. */
export type PredictionScope = "all" | "losses" | "none";

const unpredictedWarning =
  "the deployment is too large for a prediction of its tasks, so it was not checked whether they fit, or whether one moves away from its data";

export function* findDeploymentWarnings(
  deployment: Omit<RehearsedDeployment, "services" | "prediction">,
  context: StepContext,
  scope: PredictionScope,
): Steps<{ readonly warnings: readonly string[]; readonly losses: readonly LossJson[] }> {
  const { view, written, steps } = deployment;
  const services = listWrittenServices(view, written, steps);
  const isNeeded = services.some(
    ({ affectsTasks, before }) =>
      affectsTasks &&
      (scope === "all" ||
        (scope === "losses" && before?.spec.task.container.mounts.some(holdsData))),
  );
  const prediction = isNeeded
    ? yield* tryPrediction(predictTasks(view, steps, services, context))
    : noPrediction;
  const earlier = [...deployment.earlier, ...(prediction === null ? [unpredictedWarning] : [])];
  const found = yield* findWarnings(
    { ...deployment, services, earlier, prediction: prediction ?? noPrediction },
    context,
  );
  return { warnings: listWarnings(found), losses: found.losses };
}

/** Returns null if the prediction exceeds a limit. */
export function* tryPrediction<T>(steps: Steps<T>): Steps<T | null> {
  const deadline = performance.now() + deploymentPredictionMsMax;
  try {
    while (performance.now() < deadline) {
      const step = steps.next();
      if (step.done === true) return step.value;
      yield;
    }
  } catch (error) {
    if (!(error instanceof ShoalError)) throw error;
  }
  return null;
}
