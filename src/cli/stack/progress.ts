/** Computes the progress of a stack's services for `stack deploy --wait`. */
import { heldMessagePrefix } from "../../model/canary.ts";
import type { ServiceJson, TaskJson } from "../../specs/engine-types.ts";

export interface ServiceProgress {
  readonly name: string;
  /**
   * `open` means that the service is still converging, and `failed` that it will not converge
   * without intervention.
   */
  readonly state: "done" | "open" | "failed";
  /** A status line, such as `1 of 2 running: no suitable node`. */
  readonly text: string;
}

/**
 * Computes a service's progress. `tasks` must be the tasks that were created from its current spec.
 */
export function computeProgress(service: ServiceJson, tasks: readonly TaskJson[]): ServiceProgress {
  const name = service.Spec.Name ?? service.ID;
  const { State: updateState = "", Message: message = "" } = service.UpdateStatus ?? {};
  if (updateState === "paused" || updateState.startsWith("rollback_")) {
    return { name, state: "failed", text: message || updateState };
  }
  // Only an operator can continue a held update, so there is nothing to wait for.
  if (message.startsWith(heldMessagePrefix)) return { name, state: "done", text: message };
  const { Mode: mode, TaskTemplate: template } = service.Spec;
  const isJob = service.JobStatus !== undefined;
  const mayComplete =
    isJob || ["none", "on-failure"].includes(template.RestartPolicy?.Condition ?? "");
  const newest = newestTasks(service, tasks);
  const isConverged = ({
    Status: { State: state },
    DesiredState: desiredState,
  }: TaskJson): boolean =>
    (state === "complete" && mayComplete) ||
    (state === "running" && desiredState === "running" && !isJob);
  const converged = newest.filter(isConverged);
  const desiredCount =
    mode.Replicated === undefined && mode.ReplicatedJob === undefined
      ? newest.length
      : (mode.Replicated?.Replicas ?? mode.ReplicatedJob?.TotalCompletions ?? 1);
  const unconverged = newest.filter((task) => !isConverged(task));
  const reason = unconverged.find(({ Status: { Err: error } }) => error)?.Status.Err ?? "";
  const count = `${converged.length} of ${desiredCount} ${isJob ? "completed" : "running"}`;
  const text = reason === "" ? count : `${count}: ${reason}`;
  // If a task will be restarted, its replacement is created as soon as it is marked for shutdown.
  // So if the newest task is marked for shutdown, the restart policy has given up.
  const hasGivenUp = unconverged.some(
    ({ Status: { State: state }, DesiredState: desiredState }) =>
      ["failed", "rejected", "complete"].includes(state) && desiredState === "shutdown",
  );
  if (hasGivenUp) return { name, state: "failed", text };
  const isDone = converged.length >= desiredCount && updateState !== "updating";
  return { name, state: isDone ? "done" : "open", text };
}

/** Returns the newest task of each slot, or of each node for a global service. */
function newestTasks(service: ServiceJson, tasks: readonly TaskJson[]): readonly TaskJson[] {
  const bySlot = new Map<string, TaskJson>();
  for (const task of tasks) {
    if (task.JobIteration?.Index !== service.JobStatus?.JobIteration.Index) continue;
    const isGlobal = task.Slot === undefined && service.Spec.Mode.ReplicatedJob === undefined;
    const key = isGlobal ? (task.NodeID ?? "") : String(task.Slot ?? 0);
    const other = bySlot.get(key);
    if (other === undefined || (other.CreatedAt ?? "") < (task.CreatedAt ?? "")) {
      bySlot.set(key, task);
    }
  }
  return [...bySlot.values()];
}
