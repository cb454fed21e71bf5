/** The state of a stack's services, for `stack deploy --wait`. */
import type { ServiceJson, TaskJson } from "../../specs/engine-types.ts";

export interface ServiceProgress {
  readonly name: string;
  /** `failed`: it will not come to what is wanted by itself. */
  readonly state: "done" | "open" | "failed";
  /** As `1 of 2 running: no suitable node`. */
  readonly text: string;
}

/** `tasks`: those of the service that are made from its present spec. */
export function progressOf(service: ServiceJson, tasks: readonly TaskJson[]): ServiceProgress {
  const name = service.Spec.Name ?? service.ID;
  const { State: update = "", Message: message = "" } = service.UpdateStatus ?? {};
  if (update === "paused" || update.startsWith("rollback_")) {
    return { name, state: "failed", text: message || update };
  }
  const { Mode: mode, TaskTemplate: template } = service.Spec;
  const isJob = service.JobStatus !== undefined;
  const mayEnd = isJob || ["none", "on-failure"].includes(template.RestartPolicy?.Condition ?? "");
  const newest = newestOf(service, tasks);
  const isGood = ({ Status: { State: state }, DesiredState: desired }: TaskJson): boolean =>
    (state === "complete" && mayEnd) || (state === "running" && desired === "running" && !isJob);
  const good = newest.filter(isGood);
  const wanted =
    mode.Replicated === undefined && mode.ReplicatedJob === undefined
      ? newest.length
      : (mode.Replicated?.Replicas ?? mode.ReplicatedJob?.TotalCompletions ?? 1);
  const bad = newest.filter((task) => !isGood(task));
  const why = bad.find(({ Status: { Err: error } }) => error)?.Status.Err ?? "";
  const count = `${good.length} of ${wanted} ${isJob ? "completed" : "running"}`;
  const text = why === "" ? count : `${count}: ${why}`;
  // Its restart policy replaces a task in the moment in which it is told to stop.
  const hasGivenUp = bad.some(
    ({ Status: { State: state }, DesiredState: desired }) =>
      ["failed", "rejected", "complete"].includes(state) && desired === "shutdown",
  );
  if (hasGivenUp) return { name, state: "failed", text };
  const isDone = good.length >= wanted && update !== "updating";
  return { name, state: isDone ? "done" : "open", text };
}

/** The last task of each slot, or of each node. */
function newestOf(service: ServiceJson, tasks: readonly TaskJson[]): readonly TaskJson[] {
  const bySlot = new Map<string, TaskJson>();
  for (const task of tasks) {
    if (task.JobIteration?.Index !== service.JobStatus?.JobIteration.Index) continue;
    const isGlobal = task.Slot === undefined && service.Spec.Mode.ReplicatedJob === undefined;
    const key = isGlobal ? (task.NodeID ?? "") : String(task.Slot ?? 0);
    const rival = bySlot.get(key);
    if (rival === undefined || (rival.CreatedAt ?? "") < (task.CreatedAt ?? "")) {
      bySlot.set(key, task);
    }
  }
  return [...bySlot.values()];
}
