/** Every slot of a job completes once in each run, as far as its node tells: what is known to have completed is not run again. */
import type { InstantMs } from "../../src/lib/clock.ts";
import type { Service } from "../../src/model/service.ts";
import { slotKey, type Task } from "../../src/model/task.ts";
import { isTerminal } from "../../src/model/task-state.ts";
import type { Change, View } from "../../src/store/types.ts";
import type { World } from "../world.ts";

export class JobChecker {
  readonly #world: World;
  /** By slot of a run: the task that completed while it was wanted, or else one that was not. */
  readonly #completed = new Map<string, { readonly id: string; readonly wanted: boolean }>();

  constructor(world: World) {
    this.#world = world;
  }

  committed(index: number, changes: readonly Change[]): void {
    // New tasks of an entry were decided before it, so completions of the same entry come last.
    for (const change of changes) {
      if (change.table === "tasks" && change.before === null) this.#created(index, change.after);
    }
    for (const change of changes) {
      if (change.table === "tasks") this.#ended(index, change.before, change.after);
    }
  }

  #created(index: number, task: Task | null): void {
    const done = task === null ? undefined : this.#completed.get(keyOf(task));
    if (task?.jobIteration === undefined || done === undefined) return;
    this.#world.fail(
      `index ${index}: task ${task.id} is made for slot ${keyOf(task)}, where task ${done.id} has completed`,
    );
  }

  #ended(index: number, before: Task | null, now: Task | null): void {
    if (now?.jobIteration === undefined || now.status.state !== "complete") return;
    if (before?.status.state === "complete") return;
    // A task that was told to stop, because its node was lost, has a successor, which may complete too.
    const wanted = !isTerminal(before?.desired ?? now.desired);
    const other = this.#completed.get(keyOf(now));
    if (wanted && other?.wanted === true) {
      this.#world.fail(
        `index ${index}: tasks ${other.id} and ${now.id} both complete slot ${keyOf(now)}`,
      );
    }
    if (other === undefined || wanted) this.#completed.set(keyOf(now), { id: now.id, wanted });
  }
}

function keyOf(task: Task): string {
  return `${task.serviceId}/${task.jobIteration}/${slotKey(task)}`;
}

/** The tasks that the present run of a job still lacks on `nodeIds`, where tasks may run; null when it is over. */
export function jobMissing(
  view: View,
  { id, spec, job }: Service,
  nodeIds: readonly string[],
  now: InstantMs,
): string | null {
  // It has a schedule, and no time of it has come yet.
  if (job?.startedAt === null) return null;
  // A task on a node that is down keeps its row until that node says that it has ended.
  const rows = [...view.table("tasks").by("service", id)].filter(
    ({ desired, nodeId }) =>
      desired !== "remove" || view.table("nodes").get(nodeId ?? "")?.state !== "down",
  );
  // Finished tasks of earlier runs are kept as history.
  const tasks = rows.filter(
    ({ jobIteration, desired, status }) =>
      jobIteration === job?.iteration || desired !== "shutdown" || !isTerminal(status.state),
  );
  // A clock was ahead, and no time runs twice: the last run may be of an earlier spec until that time has come.
  const times = [job?.scheduledAt, job?.startedAt, ...rows.map(({ status }) => status.appliedAt)];
  if (job?.scheduledAt !== undefined && times.some((at) => (at ?? 0) > now)) return null;
  if (tasks.some(({ jobIteration }) => jobIteration !== job?.iteration)) {
    return "tasks of an earlier run are left";
  }
  // A task that failed and is not to be started again is as it should be.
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
  const wanted = maxConcurrent === 0 ? 0 : totalCompletions;
  return slots.size === wanted ? null : `${slots.size} of ${wanted} slots have completed`;
}
