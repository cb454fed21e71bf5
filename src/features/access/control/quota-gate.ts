/**
 * Keeps the running tasks of a stack within its quota. A write is checked against the specs, but old
 * tasks outlive their spec for as long as an update is paused or slow, or while they are stopping.
 * New tasks wait for them here.
 */

import { eachInSteps, type Steps } from "../../../lib/steps.ts";
import { withOneOffTasks } from "../../../manager/common/all-tasks.ts";
import { isLive } from "../../../manager/common/slots.ts";
import { isBlocked } from "../../../model/node-conditions.ts";
import { slotKey, type Task } from "../../../model/task.ts";
import { occupiesNode } from "../../../scheduler/node-view.ts";
import type { View } from "../../../store/types.ts";
import {
  measureTask,
  type Quota,
  type QuotaResource,
  type QuotaUsage,
  quotaResources,
} from "../model/quota.ts";
import { getStack } from "../model/user.ts";
import { computeSpecUsage, formatAmount } from "./quotas.ts";

/** Returns the reason why a pending task must wait, or else counts it as placed and returns null. */
export type QuotaGate = (task: Task) => string | null;

/** Returns the gate for one pass over the `pending` tasks. */
export function* openQuotaGate(view: View, pending: readonly Task[]): Steps<QuotaGate> {
  if (view.table("quotas").size === 0) return () => null;
  const findStack = ({ serviceId }: Task) =>
    getStack(view.table("services").get(serviceId)?.spec.labels ?? {}) ?? "";
  const stacks = new Set<string>();
  yield* eachInSteps(pending, (task) => void stacks.add(findStack(task)));
  const accounts = new Map<string, StackAccount>();
  for (const stack of stacks) {
    const [quota] = view.table("quotas").by("stack", stack);
    if (quota === undefined) continue;
    const account = new StackAccount(view, quota);
    yield* eachInSteps(listStackTasks(view, stack), (task) => {
      if (isCounted(task, view)) account.add(task);
    });
    accounts.set(stack, account);
  }
  return (task) => (isFree(task) ? null : (accounts.get(findStack(task))?.admit(task) ?? null));
}

/** The resources that the placed tasks of one stack use. */
class StackAccount {
  readonly #view: View;
  readonly #quota: Quota;
  /** The specs can exceed a quota that was lowered, and their tasks must still be able to run. */
  readonly #specUsage: QuotaUsage;
  readonly #used = { nanoCpus: 0, memoryBytes: 0, tasks: 0 };
  readonly #slots = new Map<string, readonly Task[]>();
  /** For each service, the one slot whose old and new task may overlap at no cost. */
  readonly #overlappingSlots = new Map<string, string>();

  constructor(view: View, quota: Quota) {
    this.#view = view;
    this.#quota = quota;
    this.#specUsage = computeSpecUsage(view, quota.stack);
  }

  add(task: Task): void {
    for (const resource of quotaResources)
      this.#used[resource] += this.#measureCost(task, resource);
    const key = getSlot(task);
    const tasks = [...(this.#slots.get(key) ?? []), task];
    this.#slots.set(key, tasks);
    if (
      !this.#overlappingSlots.has(task.serviceId) &&
      listPhases(tasks).some(({ length }) => length > 1)
    ) {
      this.#overlappingSlots.set(task.serviceId, key);
    }
  }

  admit(task: Task): string | null {
    const { stack, limits } = this.#quota;
    for (const resource of quotaResources) {
      const [limit, cost] = [limits[resource], this.#measureCost(task, resource)];
      if (limit === null || cost <= 0) continue;
      const fits = this.#used[resource] + cost <= Math.max(limit, this.#specUsage[resource]);
      if (fits || this.#isRestart(task, resource)) continue;
      return `the quota of stack ${stack} is ${formatAmount(resource, limit)}, and tasks that are being replaced or stopped still use it; the task starts when they have ended, or when an admin raises the quota`;
    }
    this.add(task);
    return null;
  }

  #measureCost(task: Task, resource: QuotaResource): number {
    const key = getSlot(task);
    const tasks = this.#slots.get(key) ?? [];
    const mayOverlap = (this.#overlappingSlots.get(task.serviceId) ?? key) === key;
    return (
      measureSlot([...tasks, task], resource, mayOverlap) - measureSlot(tasks, resource, mayOverlap)
    );
  }

  /** A task that has failed or lost its node is always replaced by one of the same size. */
  #isRestart(task: Task, resource: QuotaResource): boolean {
    const key = getSlot(task);
    if (this.#slots.has(key)) return false;
    return [...this.#view.table("tasks").by("slot", key)].some(
      ({ runningAt, spec }) =>
        runningAt != null && measureTask(spec, resource) >= measureTask(task.spec, resource),
    );
  }
}

/** Returns the peak usage of a slot. If `mayOverlap` is true, its second largest task is free. */
function measureSlot(tasks: readonly Task[], resource: QuotaResource, mayOverlap: boolean): number {
  const peaks = listPhases(tasks).map((phase) => {
    const amounts = phase.map(({ spec }) => measureTask(spec, resource)).sort((a, b) => b - a);
    return amounts.reduce((sum, amount) => sum + amount, 0) - (mayOverlap ? (amounts[1] ?? 0) : 0);
  });
  return Math.max(...peaks);
}

/** Returns the tasks of a slot that run now, and those that run once the stopping ones have ended. */
function listPhases(tasks: readonly Task[]): readonly (readonly Task[])[] {
  return [tasks.filter(({ desired }) => desired !== "ready"), tasks.filter(isLive)];
}

function* listStackTasks(view: View, stack: string): Iterable<Task> {
  const tasks = view.table("tasks");
  for (const { id } of view.table("services").by("stack", stack)) yield* withOneOffTasks(view, id);
  for (const task of tasks.by("stopping", stack)) {
    if (view.table("services").get(task.serviceId) === undefined) yield task;
  }
}

/** Tasks on a lost node, and those that a sick node cannot stop, do not count, so that a quota never delays a failover. */
function isCounted(task: Task, view: View): boolean {
  const node = view.table("nodes").get(task.nodeId ?? "");
  if (node === undefined || !occupiesNode(task) || isFree(task)) return false;
  return node.state !== "down" && (isLive(task) || !isBlocked(node));
}

/** A release step is free like the one task that an update starts first. The two never overlap. */
function isFree({ oneOff }: Task): boolean {
  return oneOff !== undefined && oneOff.kind !== "run";
}

function getSlot(task: Task): string {
  return `${task.serviceId}/${slotKey(task)}`;
}
