/**
 * Places tasks in order of priority. If no node has room for a task, tasks of lower priority are
 * evicted. It has no side effects.
 */

import type { InstantMs } from "../lib/clock.ts";
import { eachInSteps, type Steps } from "../lib/steps.ts";
import type { Node } from "../model/node.ts";
import { compareAge, type Task } from "../model/task.ts";
import { type TaskError, taskError } from "../model/task-reason.ts";
import { createCandidate } from "./candidate.ts";
import { findRejectingFilter } from "./filters.ts";
import { buildNodeView, groupKey, isActive, type NodeView, occupiesNode } from "./node-view.ts";
import {
  type Placement,
  type ScheduleResult,
  schedule,
  scheduleInSteps,
  type Unplaced,
} from "./place.ts";
import { taskRequirements } from "./task-requirements.ts";

/**
 * The maximum number of evictions in one scheduling pass. The remaining tasks are considered after
 * the victims have stopped.
 */
export const evictionsPerDecisionMax = 10;

/** The tasks that must stop to make room for `task` on their node. */
export interface Eviction {
  readonly task: Task;
  readonly victims: readonly Task[];
  /** Why there was no room. */
  readonly cause: TaskError;
}
export interface PrioritySchedule extends ScheduleResult {
  readonly evictions: readonly Eviction[];
}
export interface PriorityInput {
  readonly waiting: readonly Task[];
  /**
   * Tasks that will be pending soon. Room is reserved for them, but they do not cause evictions
   * yet.
   */
  readonly upcoming: readonly Task[];
  /** The nodes, each with all tasks that are assigned to it. */
  readonly nodes: readonly { readonly view: NodeView; readonly tasks: readonly Task[] }[];
  readonly now: InstantMs;
  getPriority(task: Task): number;
  /**
   * Returns whether the task may be evicted, which requires that its slot gets a replacement task.
   */
  isEvictable(task: Task): boolean;
}

/**
 * Schedules tasks from the highest priority to the lowest. A task that waits for its victims to
 * stop keeps a reservation on their node, so no other task takes the room and no more tasks are
 * evicted for it.
 */
export function* scheduleByPriority(input: PriorityInput): Steps<PrioritySchedule> {
  const plan = new PriorityPlan(input);
  const levels = new Map<number, Task[]>();
  yield* eachInSteps([...input.waiting, ...input.upcoming], (task) => {
    const priority = input.getPriority(task);
    const level = levels.get(priority);
    if (level === undefined) levels.set(priority, [task]);
    else level.push(task);
  });
  for (const priority of [...levels.keys()].sort((a, b) => b - a)) {
    if (!(yield* plan.place(levels.get(priority) ?? [], priority))) break;
  }
  return plan;
}

/** A node with its current and planned tasks. */
interface PlannedNode {
  readonly node: Node;
  readonly tasks: readonly Task[];
  readonly now: NodeView;
  /** The view of the node after all stopping tasks have stopped. */
  readonly later: NodeView;
}

class PriorityPlan implements PrioritySchedule {
  readonly placements: Placement[] = [];
  readonly unplaced: Unplaced[] = [];
  readonly evictions: Eviction[] = [];
  readonly #input: PriorityInput;
  readonly #upcomingIds: ReadonlySet<string>;
  readonly #plannedNodes = new Map<string, PlannedNode>();
  /** The tasks that this plan has placed. They are never evicted by it. */
  readonly #placed = new Set<string>();

  constructor(input: PriorityInput) {
    this.#input = input;
    this.#upcomingIds = new Set(input.upcoming.map(({ id }) => id));
    for (const { view, tasks } of input.nodes) this.#setNode(view.node, tasks, view);
  }

  /**
   * Places the tasks of one priority. Returns false if the remaining tasks must wait for the next
   * pass.
   */
  *place(tasks: readonly Task[], priority: number): Steps<boolean> {
    const byId = new Map<string, Task>();
    yield* eachInSteps(tasks, (task) => byId.set(task.id, task));
    const result = yield* scheduleInSteps(tasks, this.#views("now"));
    for (const placement of result.placements) {
      yield;
      const task = byId.get(placement.taskId);
      if (task === undefined) continue;
      this.#reserve(task, placement);
      if (!this.#upcomingIds.has(task.id)) this.placements.push(placement);
    }
    // If one task of a group cannot be placed, the others cannot either.
    const unplaceableGroups = new Set<string>();
    for (const { taskId, ...cause } of result.unplaced) {
      yield;
      const task = byId.get(taskId);
      if (task === undefined) continue;
      const key = `${groupKey(task)}/${task.nodeId ?? ""}`;
      const isReserved = !unplaceableGroups.has(key) && this.#reserveAfterStops(task);
      if (this.#upcomingIds.has(taskId)) continue;
      if (isReserved) {
        const { error, reason } = task.status;
        this.unplaced.push({ taskId, ...(error === null ? cause : taskError(error, reason)) });
        continue;
      }
      // A replacement for a task that is still running is not urgent enough to evict others.
      const victims =
        unplaceableGroups.has(key) || task.replaces !== undefined
          ? null
          : yield* this.#findVictims(task, priority);
      if (victims === null) {
        unplaceableGroups.add(key);
        this.unplaced.push({ taskId, ...cause });
        continue;
      }
      this.evictions.push({ task, victims, cause });
      this.#markStopping(victims);
      this.#reserveAfterStops(task);
      if (this.evictions.length === evictionsPerDecisionMax) return false;
    }
    return true;
  }

  #views(when: "now" | "later"): readonly NodeView[] {
    return [...this.#plannedNodes.values()].map((planned) => planned[when]);
  }

  #setNode(
    node: Node,
    tasks: readonly Task[],
    view: NodeView = buildNodeView(node, tasks, this.#input.now),
  ): void {
    const { now } = this.#input;
    const isStopping = (task: Task): boolean => occupiesNode(task) && !isActive(task);
    const remainingTasks = tasks.some(isStopping)
      ? tasks.filter((task) => !isStopping(task))
      : tasks;
    const later = remainingTasks === tasks ? view : buildNodeView(node, remainingTasks, now);
    this.#plannedNodes.set(node.id, { node, tasks, now: view, later });
  }

  #reserve(task: Task, { nodeId, genericResources }: Placement): void {
    const planned = this.#plannedNodes.get(nodeId);
    if (planned === undefined) return;
    const status = { ...task.status, state: "assigned" } as const;
    this.#placed.add(task.id);
    this.#setNode(planned.node, [...planned.tasks, { ...task, nodeId, genericResources, status }]);
  }

  /**
   * Reserves room that becomes free once the stopping tasks have stopped. Returns false if there is
   * none.
   */
  #reserveAfterStops(task: Task): boolean {
    const [placement] = schedule([task], this.#views("later")).placements;
    if (placement === undefined) return false;
    this.#reserve(task, placement);
    return true;
  }

  #markStopping(victims: readonly Task[]): void {
    const ids = new Set(victims.map(({ id }) => id));
    const planned = this.#plannedNodes.get(victims[0]?.nodeId ?? "");
    if (planned === undefined) return;
    const tasks = planned.tasks.map((task) =>
      ids.has(task.id) ? ({ ...task, desired: "shutdown" } as const) : task,
    );
    this.#setNode(planned.node, tasks);
  }

  /**
   * Returns the fewest, lowest-priority tasks whose eviction makes room for `task` on one node.
   * Returns null if no eviction would help.
   */
  *#findVictims(task: Task, priority: number): Steps<readonly Task[] | null> {
    let best: readonly Task[] | null = null;
    for (const planned of this.#plannedNodes.values()) {
      if (task.nodeId !== null && task.nodeId !== planned.node.id) continue;
      yield;
      const victims = this.#findVictimsOnNode(planned, task, priority);
      if (victims !== null && (best === null || this.#isCheaperEviction(victims, best)))
        best = victims;
    }
    return best;
  }

  #findVictimsOnNode(
    { node, tasks }: PlannedNode,
    task: Task,
    priority: number,
  ): readonly Task[] | null {
    const { now, getPriority, isEvictable } = this.#input;
    const evictable = tasks
      .filter(
        (existing) => isActive(existing) && !this.#placed.has(existing.id) && isEvictable(existing),
      )
      .filter((existing) => getPriority(existing) < priority)
      .sort(
        (a, b) =>
          getPriority(a) - getPriority(b) ||
          reservationWeight(b) - reservationWeight(a) ||
          compareAge(b, a),
      );
    if (evictable.length === 0) return null;
    const requirements = taskRequirements(task);
    const remainingTasks = tasks.filter(
      (existing) => isActive(existing) || !occupiesNode(existing),
    );
    const fitsWithout = (evicted: readonly Task[]): boolean => {
      const rest = remainingTasks.filter((existing) => !evicted.includes(existing));
      const candidate = createCandidate(buildNodeView(node, rest, now), requirements);
      return findRejectingFilter(requirements, candidate) === null;
    };
    if (!fitsWithout(evictable)) return null;
    let victims: readonly Task[] = evictable;
    for (const existing of evictable.toReversed()) {
      const reducedVictims = victims.filter((other) => other !== existing);
      if (fitsWithout(reducedVictims)) victims = reducedVictims;
    }
    return victims;
  }

  /** Compares two sets of victims by their highest priority, and then by their size. */
  #isCheaperEviction(a: readonly Task[], b: readonly Task[]): boolean {
    const highest = (tasks: readonly Task[]): number =>
      Math.max(...tasks.map(this.#input.getPriority));
    return (highest(a) - highest(b) || a.length - b.length) < 0;
  }
}

/**
 * Returns a task's reservations as a single number for comparisons. One CPU counts as much as one
 * gigabyte.
 */
function reservationWeight({ spec: { reservations } }: Task): number {
  return (reservations?.memoryBytes ?? 0) + (reservations?.nanoCpus ?? 0);
}
