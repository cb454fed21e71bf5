/** Computes the progress of a stack's services for `stack deploy --wait`. */

import { scheduleLabel } from "../../../model/schedule.ts";
import { parseTaskReason, parseWaitReason } from "../../../model/status-text.ts";
import type { ServiceJson, TaskJson } from "../../../specs/engine-types.ts";

export interface ServiceProgress {
  readonly name: string;
  /**
   * `open` means that the service is still converging, and `failed` that it will not converge
   * without intervention.
   */
  readonly state: "done" | "open" | "failed";
  /** A status line, such as `1 of 2 running: no suitable node`. */
  readonly text: string;
  /** True if canaries wait for an operator. */
  readonly isHeld?: true;
  /** True if the service only waits for other parts of an atomic deployment. */
  readonly isQueued?: true;
}

/** What a wait accepts as the end of a service's update. */
export interface ProgressGoal {
  /** True if a rollback of the service is expected, and is therefore no failure. */
  readonly acceptsRollback: boolean;
  /** True if canaries that wait for an operator end the wait. */
  readonly acceptsHold: boolean;
}

/**
 * Computes a service's progress. `tasks` are those with its current spec, and `outdated` are those
 * with an earlier spec that should still run.
 */
export function computeProgress(
  service: ServiceJson,
  tasks: readonly TaskJson[],
  outdated: readonly TaskJson[],
  { acceptsRollback, acceptsHold }: ProgressGoal,
): ServiceProgress {
  const name = service.Spec.Name ?? service.ID;
  const { State: updateState = "", Message: message = "" } = service.UpdateStatus ?? {};
  const updateReason = service.UpdateStatus?.Reason ?? parseWaitReason(message);
  const isPaused = updateState.endsWith("paused") || updateReason === "paused-by-user";
  if (isPaused || (updateState.startsWith("rollback_") && !acceptsRollback)) {
    return { name, state: "failed", text: message || updateState };
  }
  if (updateReason === "held") {
    return { name, state: acceptsHold ? "done" : "open", text: message, isHeld: true };
  }
  if (updateReason === "waiting" || updateReason === "queued") {
    const isQueued = updateReason === "queued" && { isQueued: true as const };
    return { name, state: "open", text: message.replace(/^update /, ""), ...isQueued };
  }
  if (service.Spec.Labels?.[scheduleLabel] !== undefined) {
    return { name, state: "done", text: "scheduled" };
  }
  if (service.SleepStatus?.State === "asleep") return { name, state: "done", text: "sleeping" };
  const { Mode: mode, TaskTemplate: template } = service.Spec;
  const isJob = service.JobStatus !== undefined;
  const mayComplete =
    isJob || ["none", "on-failure"].includes(template.RestartPolicy?.Condition ?? "");
  const newest = newestTasks(service, tasks);
  const isConverged = ({ Status: status, DesiredState: desiredState }: TaskJson): boolean =>
    (status.State === "complete" && mayComplete) ||
    (status.State === "running" && desiredState === "running" && !isJob && !isUnready(status));
  const converged = newest.filter(isConverged);
  const desiredCount =
    mode.Replicated === undefined && mode.ReplicatedJob === undefined
      ? new Set([...newest, ...outdated].map(({ NodeID }) => NodeID)).size
      : (mode.Replicated?.Replicas ?? mode.ReplicatedJob?.TotalCompletions ?? 1);
  const unconverged = newest.filter((task) => !isConverged(task));
  // A rollback also lists the ended tasks of the spec that it restores. Their errors are history.
  const outdatedSince = new Map(outdated.map((task) => [slotKey(service, task), task.CreatedAt]));
  const isHistory = (task: TaskJson) =>
    (task.CreatedAt ?? "") < (outdatedSince.get(slotKey(service, task)) ?? "");
  const cause = unconverged.find((task) => task.Status.Err && !isHistory(task))?.Status;
  const reason = cause?.Err ?? "";
  const oldCount = outdated.filter(({ Status }) => Status.State === "running").length;
  // Promoted canaries run beside the replicas until these have been replaced.
  const doneCount = Math.min(converged.length, desiredCount);
  const exitedCount = converged.filter(({ Status }) => Status.State === "complete").length;
  const count =
    oldCount === 0
      ? describeCount(doneCount, desiredCount, isJob ? null : exitedCount)
      : `${doneCount} of ${desiredCount} updated, ${oldCount} running the previous version`;
  // Without a subject, the reason would seem to be that of the previous version.
  const isStarting = oldCount > 0 && cause !== undefined && isUnready(cause);
  const text = reason === "" ? count : `${count}${isStarting ? "; a new task is" : ":"} ${reason}`;
  // If a task will be restarted, its replacement is created as soon as it is marked for shutdown.
  // So if the newest task is marked for shutdown, the restart policy has given up.
  const hasGivenUp = unconverged.some(
    ({ Status: { State: state }, DesiredState: desiredState }) =>
      ["failed", "rejected", "complete"].includes(state) && desiredState === "shutdown",
  );
  // Before a rollback reaches a slot, its newest task with the restored spec is one that has ended.
  const isActive = updateState === "updating" || updateState === "rollback_started";
  if (hasGivenUp && outdated.length === 0 && !isActive) return { name, state: "failed", text };
  const isDone = converged.length >= desiredCount && oldCount === 0 && !isActive;
  return { name, state: isDone ? "done" : "open", text };
}

/** An earlier release says it only in the error. */
function isUnready({ IsUnready, Err = "" }: TaskJson["Status"]): boolean {
  return IsUnready ?? parseTaskReason(Err)?.kind === "not-ready";
}

/** `exited` counts the tasks that are done without running. It is null for a job. */
function describeCount(done: number, desired: number, exited: number | null): string {
  if (exited === null) return `${done} of ${desired} completed`;
  const running = `${Math.max(done - exited, 0)} of ${desired} running`;
  if (exited === 0) return running;
  return `${running}; ${exited} exited with code 0, and the restart policy does not restart that`;
}

/** Returns the newest task of each slot, or of each node for a global service. */
function newestTasks(service: ServiceJson, tasks: readonly TaskJson[]): readonly TaskJson[] {
  const bySlot = new Map<string, TaskJson>();
  for (const task of tasks) {
    if (task.JobIteration?.Index !== service.JobStatus?.JobIteration.Index) continue;
    const key = slotKey(service, task);
    const other = bySlot.get(key);
    if (other === undefined || isNewer(task, other)) bySlot.set(key, task);
  }
  return [...bySlot.values()];
}

function slotKey(service: ServiceJson, task: TaskJson): string {
  const isGlobal = task.Slot === undefined && service.Spec.Mode.ReplicatedJob === undefined;
  return isGlobal ? (task.NodeID ?? "") : String(task.Slot ?? 0);
}

/** A task that was shut down is the older one, even if a leader's clock dated it in the future. */
function isNewer(task: TaskJson, other: TaskJson): boolean {
  const isWanted = ({ DesiredState: state }: TaskJson) => state === "running" || state === "ready";
  if (isWanted(task) !== isWanted(other)) return isWanted(task);
  return (other.CreatedAt ?? "") < (task.CreatedAt ?? "");
}
