/**
 * Checks that a slot never has more than two tasks that are meant to run: the current task and its
 * replacement.
 */
import { slotKey, type Task } from "../../src/model/task.ts";
import { isTerminal } from "../../src/model/task-state.ts";
import type { Change } from "../../src/store/types.ts";
import type { World } from "../world.ts";

const copiesMax = 2;

export class CopiesChecker {
  readonly #world: World;
  readonly #live = new Map<string, Set<string>>();

  constructor(world: World) {
    this.#world = world;
  }

  committed(index: number, changes: readonly Change[]): void {
    const changedSlots = new Set<string>();
    for (const change of changes) {
      if (change.table !== "tasks") continue;
      const task = change.after ?? change.before;
      if (task === null || task.attached !== undefined) continue;
      const key = `${task.serviceId}/${slotKey(task)}`;
      const live = this.#live.get(key) ?? new Set();
      if (isMeantToRun(change.after)) live.add(task.id);
      else live.delete(task.id);
      if (live.size === 0) this.#live.delete(key);
      else this.#live.set(key, live);
      changedSlots.add(key);
    }
    for (const key of changedSlots) {
      const live = [...(this.#live.get(key) ?? [])];
      if (live.length > copiesMax) {
        this.#world.fail(`index ${index}: slot ${key} has too many live tasks: ${live.join(", ")}`);
      }
    }
  }
}

function isMeantToRun(task: Task | null): boolean {
  return task !== null && !isTerminal(task.desired) && !isTerminal(task.status.state);
}
