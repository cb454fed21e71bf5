/** Placement by priority: higher ones first, and where no node has room for them, tasks of lower ones make some. A pure function. */

import type { InstantMs } from "../lib/clock.ts";
import { eachInSteps, type Steps } from "../lib/steps.ts";
import type { Node } from "../model/node.ts";
import { compareCreation } from "../model/stored.ts";
import type { Task } from "../model/task.ts";
import { createCandidate } from "./candidate.ts";
import { refusingFilter } from "./filters.ts";
import { groupKey, isActive, type NodeView, nodeViewOf, occupies } from "./node-view.ts";
import { type Placement, type ScheduleResult, schedule, scheduleInSteps } from "./place.ts";
import { requirementsOf } from "./task-requirements.ts";

/** Tasks that others stop for in one decision; the rest is looked at when those have stopped. */
export const evictionsPerDecisionMax = 10;

/** Tasks that are to stop so that `task` has room on their node. */
export interface Eviction {
  readonly task: Task;
  readonly victims: readonly Task[];
  /** Why there was no room. */
  readonly reason: string;
}
export interface PrioritySchedule extends ScheduleResult {
  readonly evictions: readonly Eviction[];
}
export interface PriorityInput {
  readonly waiting: readonly Task[];
  /** Tasks that will wait in a moment: room is held for them, and nobody stops for them yet. */
  readonly coming: readonly Task[];
  /** Nodes, each with all tasks that name it. */
  readonly nodes: readonly { readonly view: NodeView; readonly tasks: readonly Task[] }[];
  readonly now: InstantMs;
  priorityOf(task: Task): number;
  /** Whether the task's slot gets another task when this one makes room. */
  mayYield(task: Task): boolean;
}

/**
 * A task that waits for others to stop has its place on their node already: what stops leaves room for it alone, and
 * nothing more is stopped for it.
 */
export function* scheduleByPriority(input: PriorityInput): Steps<PrioritySchedule> {
  const plan = new PriorityPlan(input);
  const levels = new Map<number, Task[]>();
  yield* eachInSteps([...input.waiting, ...input.coming], (task) => {
    const priority = input.priorityOf(task);
    const level = levels.get(priority);
    if (level === undefined) levels.set(priority, [task]);
    else level.push(task);
  });
  for (const priority of [...levels.keys()].sort((a, b) => b - a)) {
    if (!(yield* plan.place(levels.get(priority) ?? [], priority))) break;
  }
  return plan;
}

/** A node with its tasks and those that are to come to it. */
interface Site {
  readonly node: Node;
  readonly tasks: readonly Task[];
  readonly now: NodeView;
  /** The node when all that is to stop has stopped. */
  readonly later: NodeView;
}

class PriorityPlan implements PrioritySchedule {
  readonly placements: Placement[] = [];
  readonly unplaced: { readonly taskId: string; readonly reason: string }[] = [];
  readonly evictions: Eviction[] = [];
  readonly #input: PriorityInput;
  readonly #coming: ReadonlySet<string>;
  readonly #sites = new Map<string, Site>();
  /** Tasks that this plan has given a place: nobody asks them for it. */
  readonly #placed = new Set<string>();

  constructor(input: PriorityInput) {
    this.#input = input;
    this.#coming = new Set(input.coming.map(({ id }) => id));
    for (const { view, tasks } of input.nodes) this.#put(view.node, tasks, view);
  }

  /** Places the tasks of one priority. False when the rest has to wait for another decision. */
  *place(tasks: readonly Task[], priority: number): Steps<boolean> {
    const byId = new Map<string, Task>();
    yield* eachInSteps(tasks, (task) => byId.set(task.id, task));
    const result = yield* scheduleInSteps(tasks, this.#views("now"));
    for (const placement of result.placements) {
      yield;
      const task = byId.get(placement.taskId);
      if (task === undefined) continue;
      this.#hold(task, placement);
      if (!this.#coming.has(task.id)) this.placements.push(placement);
    }
    // Like tasks fare alike.
    const hopeless = new Set<string>();
    for (const { taskId, reason } of result.unplaced) {
      yield;
      const task = byId.get(taskId);
      if (task === undefined) continue;
      const key = `${groupKey(task)}/${task.nodeId ?? ""}`;
      const isHeld = !hopeless.has(key) && this.#holdLater(task);
      if (this.#coming.has(taskId)) continue;
      if (isHeld) {
        this.unplaced.push({ taskId, reason: task.status.error ?? reason });
        continue;
      }
      // A task that another one serves for is no emergency.
      const victims =
        hopeless.has(key) || task.replaces !== undefined ? null : this.#victimsFor(task, priority);
      if (victims === null) {
        hopeless.add(key);
        this.unplaced.push({ taskId, reason });
        continue;
      }
      this.evictions.push({ task, victims, reason });
      this.#stop(victims);
      this.#holdLater(task);
      if (this.evictions.length === evictionsPerDecisionMax) return false;
    }
    return true;
  }

  #views(when: "now" | "later"): readonly NodeView[] {
    return [...this.#sites.values()].map((site) => site[when]);
  }

  #put(
    node: Node,
    tasks: readonly Task[],
    view: NodeView = nodeViewOf(node, tasks, this.#input.now),
  ): void {
    const { now } = this.#input;
    const isStopping = (task: Task): boolean => occupies(task) && !isActive(task);
    const staying = tasks.some(isStopping) ? tasks.filter((task) => !isStopping(task)) : tasks;
    const later = staying === tasks ? view : nodeViewOf(node, staying, now);
    this.#sites.set(node.id, { node, tasks, now: view, later });
  }

  #hold(task: Task, { nodeId, genericResources }: Placement): void {
    const site = this.#sites.get(nodeId);
    if (site === undefined) return;
    const status = { ...task.status, state: "assigned" } as const;
    this.#placed.add(task.id);
    this.#put(site.node, [...site.tasks, { ...task, nodeId, genericResources, status }]);
  }

  /** Keeps the place that the task has when all that is to stop has stopped; false when there is none. */
  #holdLater(task: Task): boolean {
    const [placement] = schedule([task], this.#views("later")).placements;
    if (placement === undefined) return false;
    this.#hold(task, placement);
    return true;
  }

  #stop(victims: readonly Task[]): void {
    const ids = new Set(victims.map(({ id }) => id));
    const site = this.#sites.get(victims[0]?.nodeId ?? "");
    if (site === undefined) return;
    const tasks = site.tasks.map((task) =>
      ids.has(task.id) ? ({ ...task, desired: "shutdown" } as const) : task,
    );
    this.#put(site.node, tasks);
  }

  /** The fewest tasks of the lowest priority that make room for `task` on one node; null: no node would have room. */
  #victimsFor(task: Task, priority: number): readonly Task[] | null {
    let best: readonly Task[] | null = null;
    for (const site of this.#sites.values()) {
      if (task.nodeId !== null && task.nodeId !== site.node.id) continue;
      const victims = this.#victimsOn(site, task, priority);
      if (victims !== null && (best === null || this.#isLess(victims, best))) best = victims;
    }
    return best;
  }

  #victimsOn({ node, tasks }: Site, task: Task, priority: number): readonly Task[] | null {
    const { now, priorityOf, mayYield } = this.#input;
    const yielding = tasks
      .filter((one) => isActive(one) && !this.#placed.has(one.id) && mayYield(one))
      .filter((one) => priorityOf(one) < priority)
      .sort((a, b) => priorityOf(a) - priorityOf(b) || sizeOf(b) - sizeOf(a) || isYounger(a, b));
    if (yielding.length === 0) return null;
    const requirements = requirementsOf(task);
    const staying = tasks.filter((one) => isActive(one) || !occupies(one));
    const isRoomWithout = (some: readonly Task[]): boolean => {
      const rest = staying.filter((one) => !some.includes(one));
      const candidate = createCandidate(nodeViewOf(node, rest, now), requirements);
      return refusingFilter(requirements, candidate) === null;
    };
    if (!isRoomWithout(yielding)) return null;
    let victims: readonly Task[] = yielding;
    for (const one of yielding.toReversed()) {
      const fewer = victims.filter((other) => other !== one);
      if (isRoomWithout(fewer)) victims = fewer;
    }
    return victims;
  }

  /** The highest priority that stops is compared first, then how many stop. */
  #isLess(a: readonly Task[], b: readonly Task[]): boolean {
    const highest = (tasks: readonly Task[]): number =>
      Math.max(...tasks.map(this.#input.priorityOf));
    return (highest(a) - highest(b) || a.length - b.length) < 0;
  }
}

/** Reservations of a task as one number, to compare it with others: a processor weighs as much as a gigabyte. */
function sizeOf({ spec: { reservations } }: Task): number {
  return (reservations?.memoryBytes ?? 0) + (reservations?.nanoCpus ?? 0);
}

function isYounger(a: Task, b: Task): number {
  return compareCreation(b, a) || (a.id < b.id ? -1 : 1);
}
