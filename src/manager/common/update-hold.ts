/** Decides whether a service's current version must wait before it starts or replaces any task. */

import { getStack } from "../../features/access/model/user.ts";
import { readLabel, shoalLabels } from "../../model/labels.ts";
import type { Release } from "../../model/release.ts";
import { isJob, type Service } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import type { View } from "../../store/types.ts";
import { dependencyWaitReason, hasVersionStarted, taskWaitReason } from "./dependencies.ts";
import { isDirty } from "./dirty.ts";
import { hasStopped } from "./slots.ts";
import { slotHasOneWriter } from "./writers.ts";

export function isHeld(service: Service, view: View): boolean {
  return findUpdateHold(service, view) !== null;
}

/** Returns a clause that begins with "waits for", or null if the update may proceed. */
export function findUpdateHold(service: Service, view: View): string | null {
  if (service.release != null) return describeRelease(service, service.release, view);
  const reason = isJob(service.spec) ? null : dependencyWaitReason(service, view);
  if (reason === null || hasVersionStarted(service, view)) return null;
  // A swarm that was restored from a backup has lost its tasks.
  if (service.updateStatus?.reason?.kind === "waiting") return reason;
  // Without old tasks, the new ones are created, and wait by themselves.
  for (const task of view.table("tasks").by("service", service.id)) {
    const isCurrent = !isTerminal(task.desired) || task.stopReason === "sleep";
    if (isCurrent && isDirty(task, service, view)) return reason;
  }
  return null;
}

/** Returns a step that has been told to start, and may still run on a node that is not down. */
export function findRunningStep(view: View, serviceId: string): Task | undefined {
  return [...view.table("tasks").by("one-off", serviceId)].find(
    (task) =>
      task.oneOff?.kind === "step" &&
      !["ready", "remove"].includes(task.desired) &&
      !hasStopped(task, view),
  );
}

/** Returns true while the old tasks must be stopped, because a release step needs their volume. */
export function yieldsVolumeToStep(service: Service, view: View): boolean {
  const { release } = service;
  const task = view.table("tasks").get(release?.task?.id ?? "");
  if (release?.phase !== "steps" || task === undefined) return false;
  const isDue = release.task?.isStarted || taskWaitReason(task, view) === null;
  return isDue && slotHasOneWriter(service, 1, view);
}

function describeRelease(service: Service, release: Release, view: View): string {
  const { labels } = service.spec;
  if (release.phase !== "steps") return `waits for the deployment of stack ${getStack(labels)}`;
  const task = view.table("tasks").get(release.task?.id ?? "");
  if (task === undefined && findRunningStep(view, service.id) !== undefined) {
    return "waits for the release step of an earlier deployment to end";
  }
  const count = readLabel(shoalLabels.preStart, labels)?.length;
  const step = `waits for release step ${(release.nextStep ?? 0) + 1} of ${count}`;
  if (task === undefined || release.task?.isStarted) return step;
  const reason = taskWaitReason(task, view);
  if (reason !== null) return `${step}, which ${reason}`;
  const { state, error } = task.status;
  return state === "pending" && error !== null ? `${step}, which is pending: ${error}` : step;
}
