/** Checks that a slot whose last task completed gets no new task, unless its policy always restarts or its service changes. */
import { slotKey, type Task } from "../../src/model/task.ts";
import { isTerminal } from "../../src/model/task-state.ts";
import type { Change } from "../../src/store/types.ts";
import type { World } from "../world.ts";

export class FinishedSlotChecker {
  readonly #world: World;
  /**
   * The ID of the most recently created task in each slot. The order comes from the Raft log, not
   * from a field of the rows.
   */
  readonly #lastTaskIds = new Map<string, string>();
  /** The task that finished each slot. */
  readonly #finished = new Map<string, Task>();

  constructor(world: World) {
    this.#world = world;
  }

  committed(index: number, changes: readonly Change[]): void {
    for (const { table, before, after } of changes) {
      if (table !== "tasks") continue;
      const task = after ?? before;
      // Jobs have their own checker.
      if (task === null || task.jobIteration !== undefined) continue;
      const key = `${task.serviceId}/${slotKey(task)}`;
      if (before === null) this.#checkNewTask(index, key, task);
      else if (this.#lastTaskIds.get(key) !== task.id) continue;
      else if (after === null || after.desired === "remove") this.#finished.delete(key);
      else if (finishesSlot(before, after)) this.#finished.set(key, after);
    }
  }

  #checkNewTask(index: number, key: string, task: Task): void {
    const completedTask = this.#finished.get(key);
    // A move may have been decided before the completion was committed.
    if (completedTask?.specVersion === task.specVersion && task.replaces === undefined) {
      this.#world.fail(
        `index ${index}: task ${task.id} is created in slot ${key}, whose last task ${completedTask.id} completed`,
      );
    }
    this.#finished.delete(key);
    this.#lastTaskIds.set(key, task.id);
  }
}

function finishesSlot(before: Task, after: Task): boolean {
  return (
    before.status.state !== "complete" &&
    after.status.state === "complete" &&
    !isTerminal(before.desired) &&
    after.replaces === undefined &&
    (after.spec.restart?.condition ?? "any") !== "any"
  );
}
