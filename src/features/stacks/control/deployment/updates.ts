/** Follows the updates of a deployment that the leader does not undo as a whole. */

import { after, type InstantMs } from "../../../../lib/clock.ts";
import { progressDeadlineMs } from "../../../../manager/common/limits.ts";
import type { View } from "../../../../store/types.ts";
import {
  type Deployment,
  type FinalOutcome,
  getPhase,
  type Hold,
  isAtomic,
} from "../../model/deployment.ts";
import { listStackRevisions } from "../stack-revisions.ts";
import { findCause, isTroubled, type JudgedMember, settleMembers } from "./members.ts";
import { type DeploymentChanges, type Ending, endWith, enterPhase } from "./records.ts";

/** The orchestrator takes back the services that depend on a failed one within this time. */
const followUpMs = 1_000;
/** @limit Stacks and revisions: Wait of a failed deployment for the updates of its other services, in milliseconds. */
const otherUpdatesMsMax = 60_000;

/** Returns the next change of the row, or null. */
export function followUpdates(
  view: View,
  deployment: Deployment,
  judged: readonly JudgedMember[],
  now: InstantMs,
): DeploymentChanges | null {
  const { name, startedAt } = getPhase(deployment);
  if (name === "failing") {
    const isRolling = judged.some(({ verdict }) => verdict.state === "rolling");
    const waitMs = judged.length === 1 ? 0 : isRolling ? otherUpdatesMsMax : followUpMs;
    return after(startedAt, waitMs) > now ? null : endAsFailure(view, deployment, judged, now);
  }
  const troubled = judged.filter(isTroubled);
  const select = (...states: string[]) =>
    troubled.filter(({ verdict }) => states.includes(verdict.state));
  const [ended, paused] = [select("failed", "rolled back"), select("paused")];
  const causes = [ended, paused, troubled].find(({ length }) => length > 0) ?? [];
  const cause = findCause(view, deployment, causes);
  const { since = now, serviceName } = deployment.failure ?? {};
  const isOverdue = paused.length === 0 && after(since, progressDeadlineMs) <= now;
  if (cause !== null && (ended.length > 0 || isOverdue)) {
    return { ...enterPhase(deployment, "failing", now), failure: cause };
  }
  const states = new Set(judged.map(({ verdict }) => verdict.state));
  if ([...states].every((state) => state === "deployed" || state === "superseded")) {
    const outcome = states.has("superseded") ? "superseded" : "deployed";
    return { ...endWith(view, outcome, now), failure: null, members: settleMembers(judged) };
  }
  const hold = paused.length > 0 ? "failure" : findHold(judged);
  if (hold === deployment.hold && cause?.serviceName === serviceName) return null;
  return { hold, failure: cause && (hold === "failure" ? cause : { ...cause, since }) };
}

/** Returns the hold of canaries only when nothing else is left to do. */
export function findHold(judged: readonly JudgedMember[]): Hold | null {
  const holds = judged.flatMap(({ verdict }) => (verdict.state === "held" ? verdict.hold : []));
  if (holds.includes("user")) return "user";
  const isSettled = judged.every(({ verdict }) => ["held", "deployed"].includes(verdict.state));
  return isSettled && holds.length > 0 ? "promotion" : null;
}

/**
 * Returns the last change of a deployment that the next one replaces. `isUndone` is true if that is
 * a rollback or an abort. `judged` is null if its services have not all been written.
 */
export function endEarly(
  view: View,
  deployment: Deployment,
  judged: readonly JudgedMember[] | null,
  isUndone: boolean,
  now: InstantMs,
): Ending {
  if (isAtomic(deployment)) return endAtomicEarly(view, deployment, isUndone, now);
  if (judged === null) return endWith(view, deployment.atomic ? "superseded" : "incomplete", now);
  const troubled = judged.filter(isTroubled);
  const failure = deployment.failure ?? findCause(view, deployment, troubled);
  const hasWorked = judged.every(({ verdict }) => ["deployed", "watched"].includes(verdict.state));
  if (hasWorked && getPhase(deployment).name !== "failing") {
    const members = judged.map(({ member }) => ({ ...member, outcome: "deployed" }) as const);
    return { ...endWith(view, "deployed", now), failure: null, members };
  }
  const members = settleMembers(judged);
  if (isUndone) return { ...endWith(view, "rolled back", now), failure, members };
  if (failure === null) return { ...endWith(view, "superseded", now), members };
  if (troubled.length > 0 && troubled.every(({ verdict }) => verdict.state === "paused")) {
    return { ...endWith(view, "paused", now), failure, members };
  }
  return endAsFailure(view, { ...deployment, failure }, judged, now);
}

function endAtomicEarly(
  view: View,
  deployment: Deployment,
  isUndone: boolean,
  now: InstantMs,
): Ending {
  if (deployment.failure === null)
    return endWith(view, isUndone ? "rolled back" : "superseded", now);
  if (!isUndone) return endWith(view, "failed", now);
  const members = deployment.members.map((one) => ({ ...one, outcome: "rolled back" }) as const);
  return { ...endWith(view, "rolled back", now), members };
}

function endAsFailure(
  view: View,
  deployment: Deployment,
  judged: readonly JudgedMember[],
  now: InstantMs,
): Ending {
  const { failure } = deployment;
  const members = settleMembers(judged).map((member) =>
    member.name === failure?.serviceName && member.outcome !== "rolled back"
      ? ({ ...member, outcome: "failed" } as const)
      : member,
  );
  const undoneCount = members.filter(({ outcome }) => outcome === "rolled back").length;
  const isWhole = undoneCount === members.length && !hasPruned(view, deployment);
  const undone: FinalOutcome = isWhole ? "rolled back" : "partly rolled back";
  return { ...endWith(view, undoneCount === 0 ? "failed" : undone, now), failure, members };
}

function hasPruned(view: View, { subject, number }: Deployment): boolean {
  const revisions = subject.kind === "stack" ? listStackRevisions(view, subject.id) : [];
  const [previous, own] = [number - 1, number].map((n) =>
    revisions.find((one) => one.number === n),
  );
  const kept = new Set([
    ...(own?.services ?? []).map(({ name }) => name),
    ...(own?.otherServices ?? []),
  ]);
  return (previous?.services ?? []).some(({ name }) => !kept.has(name));
}
