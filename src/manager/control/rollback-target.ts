/** Decides which spec a service keeps for a rollback when its spec changes. */

import { isDeepEqual } from "../../lib/deep-equal.ts";
import { readCanaryPolicy } from "../../model/canary.ts";
import { replacingValues } from "../../model/label-effects.ts";
import { isJob, type Service, type ServiceSpec } from "../../model/service.ts";
import { isEquivalentSpec, withScale } from "../../model/spec-comparison.ts";
import type { View } from "../../store/types.ts";
import {
  hasCompleted,
  isRolledBack,
  isVersionAdmitted,
  listAwaitedJobs,
  listDependencies,
} from "../common/dependencies.ts";
import { isDirty } from "../common/dirty.ts";
import { withCurrentFileNames } from "../common/file-names.ts";
import { isLive } from "../common/slots.ts";
import { findOpenErrors, isSameTaskVersion } from "../common/update-errors.ts";
import { isHeld } from "../common/update-hold.ts";

/**
 * Returns the spec that a rollback restores after `next` has replaced the current one. As in Docker,
 * it is the current spec, unless a rollback would then release a version that was never accepted.
 */
export function selectRollbackSpec(view: View, service: Service, next: ServiceSpec): ServiceSpec {
  const { spec, previousSpec, canary } = service;
  const rollsBackItself = next.update?.failureAction === "rollback";
  const isSkipped =
    isUnaccepted(view, service) ||
    awaitsAdmission(view, service) ||
    (rollsBackItself && isUpdating(view, service)) ||
    findOpenErrors(service) !== undefined;
  if (previousSpec === null || !isSkipped) return spec;
  const accepted =
    isOnTrial(service) && canary ? withCurrentFileNames(view, canary.stableSpec) : previousSpec;
  const isScaled = JSON.stringify(next.mode) !== JSON.stringify(spec.mode);
  return withScale(accepted, isScaled && differsOnlyInScale(next, spec) ? next : previousSpec);
}

/** Returns whether the update to the current spec has failed, has not begun, or still needs a promotion. */
export function isUnaccepted(view: View, service: Service): boolean {
  const { spec, updateStatus, canary = null } = service;
  if (updateStatus?.state === "paused" || isOnTrial(service) || isHeld(service, view)) return true;
  const expectsCanaries = updateStatus === null && readCanaryPolicy(spec) !== null;
  return canary === null && expectsCanaries && hasOutdatedTasks(view, service);
}

/**
 * Returns whether the current version is new, and still waits for its first migration. Without old
 * tasks, its own are created at once, so the update is not held.
 */
export function awaitsAdmission(view: View, service: Service): boolean {
  const { id, spec, specVersion } = service;
  if (!isNewVersion(service) || isVersionAdmitted(service, view)) return false;
  for (const task of isJob(spec) ? [] : view.table("tasks").by("service", id)) {
    if (isLive(task) && task.specVersion === specVersion) return true;
  }
  // A version without tasks may be older than the migration, and have run before it.
  const hasSteps = ({ release, failedSteps }: Service) => {
    const steps = release?.nextStep != null ? release : failedSteps;
    return steps != null && specVersion > steps.requestedVersion;
  };
  if (isRolledBack(service) || service.job?.restoredAt !== undefined) return false;
  if (listDependencies(service, view).some(hasSteps)) return true;
  return (
    !isJob(spec) &&
    listAwaitedJobs(service, view).some((job) => hasNotPassedSince(job, specVersion, view))
  );
}

/** Returns whether the run that the job had at this Raft index has not completed, nor any later one. */
function hasNotPassedSince(job: Service, index: number, view: View): boolean {
  if (hasCompleted(job, view)) return false;
  const passed = job.passedSteps?.at(-1);
  if (job.specVersion <= index) return true;
  const runsSince = (job.job?.iteration ?? 0) - (passed?.iteration ?? -1);
  return runsSince > 1 && (passed?.index ?? 0) < index;
}

/** Returns true if no version of the service has been accepted, so that an update keeps none for a rollback. */
export function lacksRollbackTarget(view: View, service: Service): boolean {
  if (service.previousSpec !== null) return false;
  return hasNeverStarted(service) || (!isRolledBack(service) && awaitsAdmission(view, service));
}

/** Returns true until the first version of a service has passed its release. No rollback may select such a version. */
export function hasNeverStarted({ release, previousSpec }: Service): boolean {
  return release != null && previousSpec === null;
}

/** Returns whether a task that should run has an earlier spec. */
export function hasOutdatedTasks(view: View, service: Service): boolean {
  for (const task of view.table("tasks").by("service", service.id)) {
    if (isLive(task) && isDirty(task, service, view)) return true;
  }
  return false;
}

export function differsOnlyInScale(a: ServiceSpec, b: ServiceSpec): boolean {
  return isEquivalentSpec(withScale(a, b), b);
}

/** Returns whether the current spec runs only on canaries that were not promoted. */
export function isOnTrial(service: Service): boolean {
  if (isRolledBack(service)) return false;
  return ["starting", "holding", "aborting"].includes(service.canary?.phase ?? "");
}

/** Returns whether an update has not replaced all tasks yet. */
export function isUpdating(view: View, service: Service): boolean {
  const state = service.updateStatus?.state ?? "updating";
  return state === "updating" && service.job === undefined && hasOutdatedTasks(view, service);
}

/** Returns whether the current version differs from the one that a rollback restores. */
export function isNewVersion({ spec, previousSpec }: Service): boolean {
  return previousSpec === null || !isSameVersion(previousSpec, spec);
}

/** Returns whether two specs run the same program in the same way. A restart or a move is no new version. */
export function isSameVersion(a: ServiceSpec, b: ServiceSpec): boolean {
  const { forceUpdate, placement } = a.task;
  return (
    isSameTaskVersion(a.task, { ...b.task, forceUpdate, placement }) &&
    isDeepEqual(replacingValues(a.labels), replacingValues(b.labels))
  );
}
