/**
 * A restored swarm has lost its tasks, and would start each service with its newest spec. This file
 * takes back the updates that had not replaced the version that was serving.
 */
import { after, type InstantMs } from "../../../lib/clock.ts";
import { hasCompleted, listAwaitedJobs } from "../../../manager/common/dependencies.ts";
import { isDirty } from "../../../manager/common/dirty.ts";
import { withCurrentFileNames } from "../../../manager/common/file-names.ts";
import { isLive } from "../../../manager/common/slots.ts";
import { isOnTrial } from "../../../manager/control/rollback-target.ts";
import { rollBackAutomatically } from "../../../manager/orchestrator/automatic-rollback.ts";
import { isJob, type Service, type ServiceSpec } from "../../../model/service.ts";
import type { Task } from "../../../model/task.ts";
import { updateRow } from "../../../store/actions.ts";
import type { ActionGroup, View } from "../../../store/types.ts";
import { getStack } from "../../access/model/user.ts";
import {
  enterPhase,
  findLatestDeployment,
  saveDeployment,
} from "../../stacks/control/deployment/records.ts";
import { isActivePhase, type RolloutPhase, toRollout } from "../../stacks/model/rollout.ts";

/** A task that had run for this long when the backup was taken has worked. */
const provenMs = 60_000;
const forwardPhases: readonly RolloutPhase[] = ["writing", "images", "backup", "steps", "update"];
const cause = "the swarm was restored from a backup that was taken before it had finished";
/** Nothing has failed in the new swarm, so the rollback causes no alert. */
const failure = {
  cause: "due to a restore of the swarm",
  error: cause,
  isCausedByUser: true,
} as const;

export interface VersionDecision {
  /** The sentence for the plan of the restore. */
  readonly notice: string;
  readonly group: ActionGroup;
}

/** `takenAt` is the time of the backup. */
export function chooseServingVersions(
  view: View,
  takenAt: InstantMs,
  now: InstantMs,
): readonly VersionDecision[] {
  const decisions: VersionDecision[] = [];
  const undoneStacks = new Set<string | undefined>();
  for (const stack of new Set([...view.table("stackRevisions").all()].map((one) => one.stack))) {
    const deployment = findLatestDeployment(view, stack, now);
    const phase = deployment && toRollout(deployment)?.phase;
    if (deployment === undefined || phase === undefined || !isActivePhase(phase)) continue;
    const isForward = forwardPhases.includes(phase);
    const services = [...view.table("services").by("stack", stack)];
    if (isForward && services.every((one) => findServingSpec(one, view, takenAt) === null))
      continue;
    // The leader undoes the deployment in all services, with their jobs, secrets and configs.
    undoneStacks.add(stack);
    if (!isForward) continue;
    const failing = { ...enterPhase(deployment, "failing", now), failure: { message: cause } };
    decisions.push({
      notice: `Revision ${deployment.number} of stack ${stack} had not finished, so the stack returns to the version that was serving. Deploy it again afterward.`,
      group: saveDeployment(view, deployment, failing),
    });
  }
  const jobs = new Set<Service>();
  for (const service of view.table("services").all()) {
    if (isJob(service.spec) || undoneStacks.has(getStack(service.spec.labels))) continue;
    const decision = decideService(service, view, takenAt, now);
    if (decision !== null) decisions.push(decision);
    if (decision?.group.length) for (const job of listAwaitedJobs(service, view)) jobs.add(job);
  }
  return [...decisions, ...[...jobs].flatMap((job) => decideJob(job, view, now) ?? [])];
}

/** The version that was serving must not wait for the migration of the one that is taken back. */
function decideJob(service: Service, view: View, now: InstantMs): VersionDecision | null {
  const { spec, job } = service;
  if (job === undefined || job.scheduledAt !== undefined || hasCompleted(service, view))
    return null;
  const action = rollBackAutomatically({ service, view, now }, failure, {});
  if (typeof action === "string") return null;
  return {
    notice: `Job ${spec.name} had not completed, and is rolled back without a run.`,
    group: [action],
  };
}

function decideService(
  service: Service,
  view: View,
  takenAt: InstantMs,
  now: InstantMs,
): VersionDecision | null {
  const { name } = service.spec;
  const serving = findServingSpec(service, view, takenAt);
  if (serving === null) {
    if (!isPaused(service) || !hasProvenItself(service, view, takenAt)) return null;
    return {
      notice: `The update of service ${name} was paused after it had replaced all tasks, so the service starts with the new version.`,
      group: [updateRow("services", service, { updateStatus: null, isUpdatePaused: false })],
    };
  }
  const settled = { ...service, previousSpec: serving, canary: null, isUpdatePaused: false };
  const action = rollBackAutomatically({ service: settled, view, now }, failure, { wasHeld: true });
  if (typeof action === "string") {
    const notice = `The update of service ${name} had not finished, and its earlier version cannot be restored: ${action}. "shoal service explain ${name}" then names the next step.`;
    return { notice, group: [] };
  }
  const notice = `The update of service ${name} had not finished, so the service starts with the version that was serving. Deploy it again afterward.`;
  return { notice, group: [action] };
}

/** Returns null if the current spec was serving, or if the service has had no other. */
function findServingSpec(service: Service, view: View, takenAt: InstantMs): ServiceSpec | null {
  const { spec, previousSpec, canary, release, updateStatus: status } = service;
  if (isJob(spec)) return null;
  if (canary && isOnTrial(service)) return withCurrentFileNames(view, canary.stableSpec);
  if (release != null || status?.reason?.kind === "waiting") return previousSpec;
  if (status?.state === "paused")
    return hasProvenItself(service, view, takenAt) ? null : previousSpec;
  if (status?.state === "rollback_started" || canary != null) return null;
  const running = listLiveTasks(service, view).filter(isServing);
  const oldCount = running.filter((task) => isDirty(task, service, view)).length;
  // An update that makes progress continues.
  const isStopped = isPaused(service) || oldCount === running.length;
  return oldCount > 0 && isStopped ? previousSpec : null;
}

function isPaused({ updateStatus: status, isUpdatePaused }: Service): boolean {
  return (
    isUpdatePaused === true || status?.state === "paused" || status?.state === "rollback_paused"
  );
}

/** Returns true if all tasks had the current spec, and had been running for a while. */
function hasProvenItself(service: Service, view: View, takenAt: InstantMs): boolean {
  const tasks = listLiveTasks(service, view);
  const isProven = (task: Task) =>
    isServing(task) &&
    !isDirty(task, service, view) &&
    after(task.runningAt ?? takenAt, provenMs) <= takenAt;
  return tasks.length > 0 && tasks.every(isProven);
}

function listLiveTasks({ id }: Service, view: View): readonly Task[] {
  return [...view.table("tasks").by("service", id)].filter(isLive);
}

function isServing({ status }: Task): boolean {
  return status.state === "running" && status.isUnready !== true;
}
