/** Describes what a failed deployment has left of a stack. */

import { command, type Message, say } from "../../../lib/advice.ts";
import type { InstantMs } from "../../../lib/clock.ts";
import { ShoalError } from "../../../lib/errors.ts";
import { isHeld } from "../../../manager/common/update-hold.ts";
import type { Verdict, VerdictContext } from "../../../manager/hooks.ts";
import { isJob } from "../../../model/service.ts";
import type { HealthState } from "../../../model/service-health.ts";
import type { View } from "../../../store/types.ts";
import { getStack } from "../../access/model/user.ts";
import type { RevisionOutcome } from "../model/deployment.ts";
import { getOutcome, isAtomic } from "../model/deployment.ts";
import { findLatestDeployment } from "./deployment/records.ts";
import { findStackService } from "./deployment-steps.ts";
import { listRejectedFiles } from "./restored-names.ts";
import { planStackAbort } from "./stack-rollback.ts";

const failures: readonly RevisionOutcome[] = ["failing", "failed", "paused", "partly rolled back"];
const failedStates: readonly HealthState[] = [
  "held",
  "update-failed",
  "crash-loop",
  "given-up",
  "failed",
];
const namedServicesMax = 10;

/** Returns whole sentences, or null if the latest deployment has not failed or no abort would help. */
export function adviseOnStack(view: View, stack: string, now: InstantMs): Message | null {
  const known = adviceCache.get(view) ?? new Map<string, Message | null>();
  adviceCache.set(view, known);
  if (!known.has(stack)) known.set(stack, findAdvice(view, stack, now));
  return known.get(stack) ?? null;
}

/** Every service of a stack asks, and the answer reads all of them. */
const adviceCache = new WeakMap<View, Map<string, Message | null>>();

/** Puts the advice on the stack before that on a service whose deployment has failed. */
export function withStackAdvice(verdict: Verdict, { service, view, now }: VerdictContext): Verdict {
  const stack = getStack(service.spec.labels);
  const isFailure = stack !== undefined && failedStates.includes(verdict.state);
  const advice = isFailure ? adviseOnStack(view, stack, now) : null;
  if (advice === null) return verdict;
  const own = verdict.advice ? say` For this service alone: ${verdict.advice}` : "";
  return { ...verdict, advice: say`${advice}${own}` };
}

function findAdvice(view: View, stack: string, now: InstantMs): Message | null {
  const latest = findLatestDeployment(view, stack, now);
  if (latest === undefined) return null;
  const outcome = getOutcome(latest);
  const [file] = outcome === "rolled back" ? listRejectedFiles(view, stack) : [];
  const isUndoneByLeader = isAtomic(latest) && latest.result === null;
  if (!(failures.includes(outcome) || file) || isUndoneByLeader) return null;
  try {
    if (planStackAbort(view, stack, now).isPartial) return null;
  } catch (error) {
    if (!(error instanceof ShoalError)) throw error;
    return null;
  }
  if (file !== undefined) {
    return say`The ${file} still has the content of the failed revision. Run ${command("stack abort", stack)} to restore it.`;
  }
  const names = latest.members.flatMap(({ name, outcome }) => {
    const service = findStackService(view, stack, name);
    if (service === undefined || isHeld(service, view)) return [];
    const runsOn = !isJob(service.spec) || service.job?.scheduledAt !== undefined;
    const hasFailed =
      name === latest.failure?.serviceName || (outcome ?? "deployed") !== "deployed";
    const isPaused = service.updateStatus?.state === "paused";
    return runsOn && !hasFailed && !isPaused ? name : [];
  });
  const abort = say`Run ${command("stack abort", stack)} to return all services to their last good version.`;
  if (names.length === 0) return abort;
  const more =
    names.length > namedServicesMax ? ` and ${names.length - namedServicesMax} more` : "";
  const list = names.sort().slice(0, namedServicesMax).join(", ") + more;
  const subject = names.length === 1 ? `Service ${list} still has` : `Services ${list} still have`;
  return say`${subject} the version of the failed revision ${latest.number}. ${abort}`;
}
