/** Collects the verdicts on the members of a deployment, and describes the cause of a failure. */

import type { CauseCode } from "../../../../lib/cause-codes.ts";
import type { InstantMs } from "../../../../lib/clock.ts";
import type { Steps } from "../../../../lib/steps.ts";
import { withOneOffTasks } from "../../../../manager/common/all-tasks.ts";
import { describeImpossibleConstraint } from "../../../../manager/common/constraints.ts";
import { findOpenErrors, readRollbackErrors } from "../../../../manager/common/update-errors.ts";
import { isSameVersion } from "../../../../manager/control/rollback-target.ts";
import { isOwnFailure } from "../../../../manager/orchestrator/restart.ts";
import { findCheckJob } from "../../../../model/canary.ts";
import { isJob, type Service } from "../../../../model/service.ts";
import { compareAge, type Task } from "../../../../model/task.ts";
import { findTaskCause } from "../../../../model/task-advice.ts";
import { toFailureCause } from "../../../../model/update-reason.ts";
import type { View } from "../../../../store/types.ts";
import {
  type Deployment,
  type Failure,
  type FinalOutcome,
  getPhase,
  isAtomic,
  type Member,
} from "../../model/deployment.ts";
import type { ServiceRevision } from "../../model/revision.ts";
import { findStackService } from "../deployment-steps.ts";
import { archiveSpec } from "../service-revisions.ts";
import { isTrouble, type JudgeContext, judgeService, type Trouble, type Verdict } from "./judge.ts";

export interface JudgedMember {
  readonly member: Member;
  /** Absent if the service was removed. */
  readonly service: Service | undefined;
  readonly verdict: Verdict | { readonly state: "superseded" };
}

export type TroubledMember = JudgedMember & {
  readonly service: Service;
  readonly verdict: Trouble;
};

export function isTroubled(judged: JudgedMember): judged is TroubledMember {
  return judged.verdict.state !== "superseded" && isTrouble(judged.verdict);
}

export function toJudgeContext(
  view: View,
  deployment: Deployment,
  now: InstantMs,
  requeueAt: JudgeContext["requeueAt"] = () => {},
): JudgeContext {
  const rollbacksAfter = deployment.isRollback ? Number.POSITIVE_INFINITY : deployment.startIndex;
  return { view, now, rollbacksAfter, startedAt: getPhase(deployment).startedAt, requeueAt };
}

export function* judgeMembers(
  context: JudgeContext,
  deployment: Deployment,
): Steps<readonly JudgedMember[]> {
  const { view } = context;
  const { subject, members } = deployment;
  const checkJobs = subject.kind === "stack" ? listCheckJobs(view, subject.id) : new Set();
  const judged: JudgedMember[] = [];
  for (const member of members) {
    const service =
      subject.kind === "stack"
        ? findStackService(view, subject.id, member.name)
        : view.table("services").get(subject.id);
    const verdict =
      service === undefined || checkJobs.has(service)
        ? ({ state: "deployed" } as const)
        : (judgeReplaced(view, deployment, member, service) ??
          (yield* judgeService(context, service)));
    judged.push({ member, service, verdict });
    yield;
  }
  return judged;
}

/** The result of a check job appears in the update that it checks. */
export function listCheckJobs(view: View, stack: string): ReadonlySet<Service | undefined> {
  const findJob = (name: string) =>
    [...view.table("services").by("name", name)].find(({ spec }) => isJob(spec));
  const services = [...view.table("services").by("stack", stack)];
  return new Set(services.map(({ spec }) => findCheckJob(spec.labels, findJob)));
}

/** A later change of the service has stored what had become of the member's version. */
function judgeReplaced(
  view: View,
  deployment: Deployment,
  { revisionId }: Member,
  service: Service,
): JudgedMember["verdict"] | null {
  const own = view.table("serviceRevisions").get(revisionId ?? "");
  const outcome = own && !isAtomic(deployment) && findNextRevision(view, own)?.previousOutcome;
  if (!outcome) return null;
  if (outcome === "rolled back") return { state: outcome, clause: "its update was rolled back" };
  // A restart or a new label leaves the version to the deployment of its stack.
  const isKept = outcome === "deployed" || isSameVersion(own.spec, archiveSpec(view, service.spec));
  if (deployment.subject.kind === "stack" && isKept) return null;
  if (outcome === "deployed") return { state: outcome };
  if (outcome !== "failed" && outcome !== "paused") return { state: "superseded" };
  return { state: "failed", clause: "its update had failed when another one replaced it" };
}

export function findNextRevision(
  view: View,
  { serviceId, number }: ServiceRevision,
): ServiceRevision | undefined {
  return view.table("serviceRevisions").get(`${serviceId}/${number + 1}`);
}

/** Returns the members with the outcomes of those that have ended. */
export function settleMembers(judged: readonly JudgedMember[]): readonly Member[] {
  return judged.map(({ member, verdict: { state } }) => {
    const ended = (["deployed", "failed", "rolled back", "superseded"] as const).find(
      (outcome: FinalOutcome) => outcome === state,
    );
    return { ...member, outcome: ended ?? null };
  });
}

/** Returns the cause, which comes before the services that were taken back because of it. */
export function findCause(
  view: View,
  deployment: Deployment,
  troubled: readonly TroubledMember[],
): Failure | null {
  const failures = troubled.map((one) => describeFailure(view, deployment, one));
  const cause = failures.find(({ task }) => task !== undefined) ?? failures[0];
  if (cause === undefined) return null;
  // The task that had the diagnosis may be gone.
  const { serviceName, code, error, task } = deployment.failure ?? {};
  return serviceName === cause.serviceName && cause.error === undefined
    ? { ...cause, code: cause.code ?? code, error, task: cause.task ?? task }
    : cause;
}

/** Names the newest task of the deployment that has failed, or else the newest one that has run. */
function describeFailure(
  view: View,
  { startIndex, isRollback }: Deployment,
  { service, verdict: { clause, code, error } }: TroubledMember,
): Failure {
  const { id, spec, specVersion, updateStatus } = service;
  const isRestored = !isRollback && updateStatus?.state.startsWith("rollback");
  const tasks = [...withOneOffTasks(view, id)]
    .filter(({ oneOff }) => oneOff === undefined || oneOff.kind === "step")
    // A deployment that repeats a failed one changes no spec.
    .filter((task) => task.specVersion > Math.min(startIndex, specVersion - 1))
    .filter((task) => !(isRestored && task.specVersion === specVersion))
    .sort(compareAge);
  const failed = tasks.findLast(isOwnFailure);
  const taskId =
    updateStatus?.failedTaskId ??
    (failed ?? tasks.findLast(({ runningAt }) => runningAt != null))?.id;
  // The failure of canaries begins with the message.
  const detail = error?.startsWith(clause) ? error.slice(`${clause}: `.length) || undefined : error;
  const isCausedByUser =
    isRestored && (updateStatus?.failure === undefined || updateStatus.isCausedByUser === true);
  const cause = code ?? findCode(service, tasks, failed);
  const constraint =
    cause === "no-suitable-node" &&
    describeImpossibleConstraint(tasks.at(-1)?.spec.placement ?? null, view);
  // The update's own message is Docker's, which is hard to read.
  const hasExited =
    failed?.oneOff === undefined && error !== undefined && error === failed?.status.error;
  const hasNotStarted =
    error !== undefined &&
    detail === error &&
    updateStatus?.failedTaskId !== undefined &&
    failed === undefined;
  const summary = hasExited
    ? "a new task has failed"
    : hasNotStarted
      ? "a new task has not started"
      : toFailureCause(clause);
  return {
    message: `service ${spec.name}: ${constraint ? `${constraint}, so ` : ""}${summary}`,
    code: cause,
    // The message of a step names its exit code.
    error: failed?.oneOff && failed.status.exitCode ? undefined : (failed?.status.error ?? detail),
    serviceName: spec.name,
    task: taskId === undefined ? undefined : { id: taskId, serviceName: spec.name },
    ...(isCausedByUser && { isCausedByUser }),
  };
}

function findCode(
  service: Service,
  tasks: readonly Task[],
  failed: Task | undefined,
): CauseCode | undefined {
  if (findOpenErrors(service) || readRollbackErrors(service.updateStatus)) return "http-errors";
  const task = failed ?? tasks.findLast(({ status }) => status.reason !== undefined);
  const cause = task && findTaskCause(task);
  const isMigration = task?.oneOff !== undefined || isJob(service.spec);
  return cause === "task-failed" && isMigration ? "migration-failed" : (cause ?? undefined);
}
