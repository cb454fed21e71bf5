/**
 * Keeps the running tasks of a stack within its quotas. A write is checked against the specs, but old
 * tasks outlive their spec for as long as an update is paused or slow, or while they are stopping.
 * New tasks wait for them here, and so does a sleeping stack for room in the quota of its pattern.
 */

import { eachInSteps, type Steps } from "../../../lib/steps.ts";
import { withOneOffTasks } from "../../../manager/common/all-tasks.ts";
import { isLive } from "../../../manager/common/slots.ts";
import { isBlocked } from "../../../model/node-conditions.ts";
import { isJob, type Service } from "../../../model/service.ts";
import { isAsleep } from "../../../model/sleep.ts";
import { compareAge, slotKey, type Task } from "../../../model/task.ts";
import { occupiesNode } from "../../../scheduler/node-view.ts";
import type { View } from "../../../store/types.ts";
import {
  isPattern,
  measureTask,
  type Quota,
  type QuotaResource,
  quotaResources,
} from "../model/quota.ts";
import { getStack } from "../model/user.ts";
import { computeSpecUsage, findQuotas, listCoveredStacks, selectCounted } from "./quota-usage.ts";
import { formatAmount } from "./quotas.ts";

/** Returns the reason why a pending task must wait, or else counts it as placed and returns null. */
export type QuotaGate = (task: Task) => string | null;

/** Returns the gate for one pass over the `pending` tasks. */
export function* openQuotaGate(view: View, pending: readonly Task[]): Steps<QuotaGate> {
  if (view.table("quotas").size === 0) return () => null;
  const stacks = new Set<string>();
  yield* eachInSteps(pending, (task) => void stacks.add(findStack(view, task)));
  const accounts = new Map<Quota, QuotaAccount>();
  const accountsByStack = new Map<string, QuotaAccount[]>();
  for (const stack of stacks) {
    const own: QuotaAccount[] = [];
    for (const quota of findQuotas(view, stack)) {
      const account = accounts.get(quota) ?? (yield* QuotaAccount.open(view, quota));
      accounts.set(quota, account);
      own.push(account);
    }
    accountsByStack.set(stack, own);
    yield;
  }
  return (task) => {
    const own = isFree(task) ? [] : (accountsByStack.get(findStack(view, task)) ?? []);
    for (const account of own) {
      const reason = account.findWaitReason(task);
      if (reason !== null) return reason;
    }
    for (const account of own) account.admit(task);
    return null;
  };
}

function findStack(view: View, { serviceId }: Task): string {
  return getStack(view.table("services").get(serviceId)?.spec.labels ?? {}) ?? "";
}

/** The resources that the placed tasks under one quota use. */
class QuotaAccount {
  readonly #view: View;
  readonly #quota: Quota;
  /** The specs can exceed a quota that was lowered, and their tasks must still be able to run. */
  readonly #specUsage = { nanoCpus: 0, memoryBytes: 0, tasks: 0 };
  readonly #used = { nanoCpus: 0, memoryBytes: 0, tasks: 0 };
  readonly #slots = new Map<string, readonly Task[]>();
  /** For each service, the one slot whose old and new task may overlap at no cost. */
  readonly #overlappingSlots = new Map<string, string>();
  /** For each stack that has not woken yet, the services that then begin to count. */
  readonly #sleeping = new Map<string, readonly Service[]>();

  private constructor(view: View, quota: Quota) {
    this.#view = view;
    this.#quota = quota;
  }

  static *open(view: View, quota: Quota): Steps<QuotaAccount> {
    const account = new QuotaAccount(view, quota);
    for (const [stack, services] of listCoveredStacks(view, quota)) {
      const counted = isPattern(quota.stack)
        ? selectCounted(services, (service) => isUnwoken(service, view))
        : services;
      account.#reserve(counted);
      if (counted !== services) {
        account.#sleeping.set(
          stack,
          services.filter((service) => !counted.includes(service)),
        );
      }
      yield* eachInSteps(listStackTasks(view, stack, services), (task) => {
        if (isCounted(task, view)) account.#add(task);
      });
      yield;
    }
    return account;
  }

  findWaitReason(task: Task): string | null {
    const { stack, limits } = this.#quota;
    const woken = computeSpecUsage(this.#view, this.#listWoken(task));
    for (const resource of quotaResources) {
      const limit = limits[resource];
      if (limit === null) continue;
      const subject = isPattern(stack) ? `the stacks ${stack}` : `stack ${stack}`;
      const quota = `the quota of ${subject} is ${formatAmount(resource, limit)}`;
      if (woken[resource] > 0 && this.#specUsage[resource] + woken[resource] > limit) {
        return `${quota}, and those that are awake leave too little for this one; the task starts when another one sleeps or is removed, or when an admin raises the quota`;
      }
      const cost = this.#measureCost(task, resource);
      const fits = this.#used[resource] + cost <= Math.max(limit, this.#specUsage[resource]);
      if (cost <= 0 || fits || this.#isRestart(task, resource)) continue;
      return `${quota}, and tasks that are being replaced or stopped still use it; the task starts when they have ended, or when an admin raises the quota`;
    }
    return null;
  }

  admit(task: Task): void {
    const woken = this.#listWoken(task);
    if (woken.length > 0) this.#sleeping.delete(findStack(this.#view, task));
    this.#reserve(woken);
    this.#add(task);
  }

  /** A stack wakes as a whole. Otherwise, stacks that each wait for their database could hold all the room. */
  #listWoken(task: Task): readonly Service[] {
    const services = this.#sleeping.get(findStack(this.#view, task)) ?? [];
    const wakes = services.some(({ id, spec }) => id === task.serviceId && !isJob(spec));
    return wakes ? services : [];
  }

  #reserve(services: readonly Service[]): void {
    const usage = computeSpecUsage(this.#view, services);
    for (const resource of quotaResources) this.#specUsage[resource] += usage[resource];
  }

  #add(task: Task): void {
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

/** Returns true if a service sleeps, or has had no task on a node since it slept or was created. */
function isUnwoken(service: Service, view: View): boolean {
  if (isAsleep(service)) return true;
  let newest: Task | undefined;
  for (const task of view.table("tasks").by("service", service.id)) {
    if (occupiesNode(task) && isLive(task)) return false;
    if (task.runningAt == null && task.status.state !== "failed") continue;
    if (newest === undefined || compareAge(task, newest) > 0) newest = task;
  }
  return newest === undefined || newest.stopReason === "sleep";
}

function* listStackTasks(view: View, stack: string, services: readonly Service[]): Iterable<Task> {
  const tasks = view.table("tasks");
  for (const { id } of services) yield* withOneOffTasks(view, id);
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
