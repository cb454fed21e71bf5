/**
 * Checks preemption using only the rows in the store. A preempted task must have a lower priority,
 * its preemption must be necessary, and no task may stay pending if preemption could free resources
 * for it.
 */
import type { InstantMs } from "../../src/lib/clock.ts";
import type { Node } from "../../src/model/node.ts";
import type { Service } from "../../src/model/service.ts";
import type { Task } from "../../src/model/task.ts";
import { isTerminal } from "../../src/model/task-state.ts";
import type { Change, View } from "../../src/store/types.ts";
import type { World } from "../world.ts";

/**
 * The maximum time between a manager reading the rows and writing its decision, including clock
 * skew, in ms.
 */
const decisionMsMax = 5_000;

export class PriorityChecker {
  readonly #world: World;
  readonly #nodes = new Map<string, Node>();
  readonly #tasks = new Map<string, Task>();
  readonly #services = new Map<string, Service>();
  /** The lowest and the highest priority that a service ever had. */
  readonly #priorityRanges = new Map<string, { lowest: number; highest: number }>();
  /**
   * The time since which a node has had enough resources for all pending tasks at or above a
   * priority. The key is `<node ID> <priority>`.
   */
  readonly #hasCapacitySince = new Map<string, InstantMs>();
  /** The number of tasks that were preempted. */
  preemptionCount = 0;

  constructor(world: World) {
    this.#world = world;
  }

  committed(index: number, changes: readonly Change[]): void {
    this.#addCreatedTasks(changes);
    for (const change of changes) {
      if (change.table !== "tasks" || change.after?.madeRoomFor === undefined) continue;
      if (change.before?.madeRoomFor === undefined) this.#checkPreemption(index, change.after);
    }
    for (const change of changes) this.#applyChange(change);
    const usesPriorities = [...this.#priorityRanges.values()].some(
      ({ lowest, highest }) => lowest !== highest || lowest !== 0,
    );
    if (usesPriorities) this.#updateFreeCapacity();
  }

  /** The entry that creates a task can also preempt for it. Until that decision, the task was pending. */
  #addCreatedTasks(changes: readonly Change[]): void {
    if (!changes.some(({ table, after }) => table === "tasks" && after?.madeRoomFor)) return;
    for (const { table, before, after } of changes) {
      if (table !== "tasks" || before !== null || after === null) continue;
      this.#tasks.set(after.id, { ...after, status: { ...after.status, state: "pending" } });
    }
    this.#updateFreeCapacity();
  }

  #applyChange(change: Change): void {
    if (change.table === "nodes") applyRow(this.#nodes, change.before, change.after);
    if (change.table === "tasks") applyRow(this.#tasks, change.before, change.after);
    if (change.table !== "services") return;
    applyRow(this.#services, change.before, change.after);
    if (change.after === null) return;
    const { id } = change.after;
    const priority = getPriority(change.after);
    const { lowest, highest } = this.#priorityRanges.get(id) ?? {
      lowest: priority,
      highest: priority,
    };
    this.#priorityRanges.set(id, {
      lowest: Math.min(lowest, priority),
      highest: Math.max(highest, priority),
    });
  }

  #checkPreemption(index: number, victim: Task): void {
    this.preemptionCount += 1;
    const { madeRoomFor, nodeId, meta } = victim;
    const fail = (reason: string): void =>
      this.#world.fail(
        `index ${index}: task ${victim.id} is preempted for ${madeRoomFor?.name}, ${reason}`,
      );
    if (madeRoomFor === undefined || nodeId === null) return;
    const { name, priority } = madeRoomFor;
    if (victim.jobIteration !== undefined) fail("but belongs to a job");
    if ((this.#priorityRanges.get(victim.serviceId)?.lowest ?? 0) >= priority)
      fail("which does not have a higher priority");
    // A task of a global service needs this specific node. Any other task can use any node with
    // free resources.
    const isGlobal = [...this.#services.values()].some(({ spec }) => spec.name === name);
    for (const other of isGlobal ? [nodeId] : this.#nodes.keys()) {
      const since = this.#hasCapacitySince.get(`${other} ${priority}`);
      if (since === undefined || since + decisionMsMax > meta.updatedAt) continue;
      fail(`although ${other} has had room for it since ${since}`);
    }
  }

  #updateFreeCapacity(): void {
    const now = this.#world.now();
    const tasks = [...this.#tasks.values()].filter(needsResources);
    const priorities = new Map(
      [...this.#services.values()].map((service) => [service.id, getPriority(service)]),
    );
    for (const priority of new Set(priorities.values())) {
      const waiting = tasks.filter(
        (task) => !holdsResources(task) && (priorities.get(task.serviceId) ?? 0) >= priority,
      );
      const requiredCpus = sumCpuReservations(waiting);
      for (const node of this.#nodes.values()) {
        const key = `${node.id} ${priority}`;
        const placedTasks = tasks.filter((task) => task.nodeId === node.id && holdsResources(task));
        if (
          !isSchedulable(node) ||
          getCpuCapacity(node) - sumCpuReservations(placedTasks) < requiredCpus
        )
          this.#hasCapacitySince.delete(key);
        else if (!this.#hasCapacitySince.has(key)) this.#hasCapacitySince.set(key, now);
      }
    }
  }
}

/**
 * Returns the pending tasks of a service after the cluster has settled. Returns a problem
 * description instead if a node has resources for one of them, or would have after preempting
 * lower-priority tasks.
 */
export function findPendingTasks(view: View, service: Service): readonly Task[] | string {
  const waiting = [...view.table("tasks").by("service", service.id)].filter(
    (task) => needsResources(task) && task.status.state === "pending",
  );
  const priority = getPriority(service);
  for (const task of waiting) {
    if (isBlockedByOutage(view, task)) continue;
    for (const node of view.table("nodes").all()) {
      if (!isSchedulable(node) || (task.nodeId ?? node.id) !== node.id) continue;
      const placedTasks = [...view.table("tasks").by("node", node.id)].filter((other) => {
        if (other.id === task.id || !holdsResources(other) || !needsResources(other)) return false;
        const owner = view.table("services").get(other.serviceId);
        // A replacement does not preempt other tasks while its old task is still running.
        const isPreemptible =
          task.replaces === undefined && owner !== undefined && getPriority(owner) < priority;
        return !isPreemptible || other.jobIteration !== undefined;
      });
      if (sumCpuReservations([...placedTasks, task]) <= getCpuCapacity(node)) {
        return `task ${task.id} is pending, but ${node.id} has free resources or preemptible tasks`;
      }
    }
  }
  return waiting;
}

/**
 * Returns true if the task is waiting for its data during a mass outage. That wait has no time
 * limit.
 */
export function isBlockedByOutage(view: View, { status, data }: Task): boolean {
  const node = view.table("nodes").get(data?.nodeId ?? "");
  return status.state === "pending" && node?.silence?.isMassOutage === true;
}

function applyRow<T extends { readonly id: string }>(
  rows: Map<string, T>,
  before: T | null,
  after: T | null,
): void {
  if (after !== null) rows.set(after.id, after);
  else if (before !== null) rows.delete(before.id);
}

function getPriority({ spec }: Service): number {
  return Number(spec.labels["shoal.priority"] ?? 0);
}

function isSchedulable({ state, spec, description }: Node): boolean {
  const isBlocked = description?.conditions?.some(({ effect }) => effect === "block") === true;
  return state === "ready" && spec.availability === "active" && !isBlocked;
}

/**
 * Returns true if the task is meant to run. This includes a task that has exited and is about to be
 * replaced.
 */
function needsResources({ desired, attached }: Task): boolean {
  return !isTerminal(desired) && attached === undefined;
}

function holdsResources({ nodeId, status }: Task): boolean {
  return (
    nodeId !== null &&
    !isTerminal(status.state) &&
    status.state !== "pending" &&
    status.state !== "new"
  );
}

function getCpuCapacity({ description }: Node): number {
  return description?.resources.nanoCpus ?? 0;
}

/** Sums the CPU reservations. Simulated tasks reserve no other resources. */
function sumCpuReservations(tasks: readonly Task[]): number {
  return tasks.reduce((sum, { spec }) => sum + (spec.reservations?.nanoCpus ?? 0), 0);
}
