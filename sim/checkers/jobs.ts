/**
 * Checks that every slot of a job completes once per run. A slot whose node has reported completion
 * must not run again.
 */
import type { InstantMs } from "../../src/lib/clock.ts";
import type { Service } from "../../src/model/service.ts";
import { slotKey, type Task } from "../../src/model/task.ts";
import { isTerminal } from "../../src/model/task-state.ts";
import type { Change, View } from "../../src/store/types.ts";
import type { World } from "../world.ts";

export class JobChecker {
  readonly #world: World;
  /**
   * The completed task for each slot of a run. A task that was still meant to run (`wanted`) takes
   * precedence over one that was being stopped.
   */
  readonly #completed = new Map<string, { readonly id: string; readonly wanted: boolean }>();

  constructor(world: World) {
    this.#world = world;
  }

  committed(index: number, changes: readonly Change[]): void {
    // The new tasks in an entry were planned before it was committed, so check them before
    // recording the entry's completions.
    for (const change of changes) {
      if (change.table === "tasks" && change.before === null)
        this.#checkNewTask(index, change.after);
    }
    for (const change of changes) {
      if (change.table === "tasks") this.#checkCompletion(index, change.before, change.after);
    }
  }

  #checkNewTask(index: number, task: Task | null): void {
    const completedTask = task === null ? undefined : this.#completed.get(runSlotKey(task));
    if (task?.jobIteration === undefined || completedTask === undefined) return;
    this.#world.fail(
      `index ${index}: task ${task.id} is created for slot ${runSlotKey(task)}, where task ${completedTask.id} has completed`,
    );
  }

  #checkCompletion(index: number, before: Task | null, after: Task | null): void {
    if (after?.jobIteration === undefined || after.status.state !== "complete") return;
    if (before?.status.state === "complete") return;
    // A task that was stopped because its node was lost has a replacement, which may also complete.
    const wanted = !isTerminal(before?.desired ?? after.desired);
    const other = this.#completed.get(runSlotKey(after));
    if (wanted && other?.wanted === true) {
      this.#world.fail(
        `index ${index}: tasks ${other.id} and ${after.id} both complete slot ${runSlotKey(after)}`,
      );
    }
    if (other === undefined || wanted)
      this.#completed.set(runSlotKey(after), { id: after.id, wanted });
  }
}

function runSlotKey(task: Task): string {
  return `${task.serviceId}/${task.jobIteration}/${slotKey(task)}`;
}

/**
 * Describes what the current run of a job still has to do on the eligible nodes `nodeIds`. Returns
 * null if the run has finished.
 */
export function findJobProblem(
  view: View,
  { id, spec, job }: Service,
  nodeIds: readonly string[],
  now: InstantMs,
): string | null {
  // The job has a schedule, and its first run is not due yet.
  if (job?.startedAt === null) return null;
  // A task on a down node keeps its row until the node reports that the task has exited.
  const rows = [...view.table("tasks").by("service", id)].filter(
    ({ desired, nodeId }) =>
      desired !== "remove" || view.table("nodes").get(nodeId ?? "")?.state !== "down",
  );
  // Finished tasks of earlier runs are kept as history.
  const tasks = rows.filter(
    ({ jobIteration, desired, status }) =>
      jobIteration === job?.iteration || desired !== "shutdown" || !isTerminal(status.state),
  );
  // A time in the future means that a clock was ahead. A scheduled time never runs twice, so the
  // last run may keep an earlier spec until that time is reached.
  const times = [job?.scheduledAt, job?.startedAt, ...rows.map(({ status }) => status.appliedAt)];
  if (job?.scheduledAt !== undefined && times.some((at) => (at ?? 0) > now)) return null;
  if (tasks.some(({ jobIteration }) => jobIteration !== job?.iteration)) {
    return "tasks of an earlier run are left";
  }
  // A rollback runs no job, and lets only the tasks that have started finish.
  if (job?.restoredAt !== undefined) return null;
  // A failed task also counts as finished if its restart condition is "none".
  const ended = tasks.filter(
    ({ status }) =>
      status.state === "complete" ||
      (spec.task.restart?.condition === "none" && isTerminal(status.state)),
  );
  const slots = new Set(ended.map(slotKey));
  if (spec.mode.kind === "global-job") {
    const missing = nodeIds.find((nodeId) => !slots.has(nodeId));
    return missing === undefined ? null : `it did not complete on node ${missing}`;
  }
  if (spec.mode.kind !== "replicated-job" || nodeIds.length === 0) return null;
  const { maxConcurrent, totalCompletions } = spec.mode;
  const expectedCompletions = maxConcurrent === 0 ? 0 : totalCompletions;
  return slots.size === expectedCompletions
    ? null
    : `${slots.size} of ${expectedCompletions} slots have completed`;
}
