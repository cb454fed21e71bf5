/** Decides which spec a service keeps for a rollback when its spec changes. */

import { readCanaryPolicy } from "../../model/canary.ts";
import { isJob, type Service, type ServiceSpec } from "../../model/service.ts";
import { isEquivalentSpec, withScale } from "../../model/spec-comparison.ts";
import type { View } from "../../store/types.ts";
import { isOnlyScaled, isVersionAdmitted } from "../common/dependencies.ts";
import { isDirty } from "../common/dirty.ts";
import { withCurrentFileNames } from "../common/file-names.ts";
import { isLive } from "../common/slots.ts";
import { findOpenErrors } from "../common/update-errors.ts";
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
 * Returns whether the tasks of the current spec still wait for their first migration. Without old
 * tasks, they are created at once, so the update is not held.
 */
export function awaitsAdmission(view: View, service: Service): boolean {
  if (isJob(service.spec) || isOnlyScaled(service) || isVersionAdmitted(service, view))
    return false;
  for (const task of view.table("tasks").by("service", service.id)) {
    if (isLive(task) && task.specVersion === service.specVersion) return true;
  }
  return false;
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
export function isOnTrial({ canary, updateStatus }: Service): boolean {
  if (updateStatus?.state.startsWith("rollback") === true) return false;
  return ["starting", "holding", "aborting"].includes(canary?.phase ?? "");
}

/** Returns whether an update has not replaced all tasks yet. */
export function isUpdating(view: View, service: Service): boolean {
  const state = service.updateStatus?.state ?? "updating";
  return state === "updating" && service.job === undefined && hasOutdatedTasks(view, service);
}
