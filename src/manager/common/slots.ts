/**
 * Groups a service's tasks by slot. A slot is identified by its number in a replicated service, and
 * by its node in a global one.
 */

import { after, type InstantMs, nsPerMs } from "../../lib/clock.ts";
import { eachInSteps, runToCompletion, type Steps } from "../../lib/steps.ts";
import { defaultStopGraceNs } from "../../model/defaults.ts";
import { isShuttingDown, type Node } from "../../model/node.ts";
import { isAvoided, isBlocked, waitsForBlockedNode } from "../../model/node-conditions.ts";
import {
  isSticky,
  usesStartFirstOnDrain,
  usesStartFirstOnShutdown,
} from "../../model/placement-labels.ts";
import type { ServiceSpec } from "../../model/service.ts";
import { compareAge, isDiscarded, isSuspended, slotKey, type Task } from "../../model/task.ts";
import { isBefore, isTerminal } from "../../model/task-state.ts";
import type { View } from "../../store/types.ts";
import { clockSkewMsMax, stopMarginMs } from "./limits.ts";
import { isHeldByVolume, mustReleaseVolume } from "./task-volumes.ts";

/** All task rows of one slot. */
export interface Slot {
  readonly key: string;
  /** The slot number, starting at 1. It is 0 for a global service. */
  readonly number: number;
  /** All rows, oldest first. */
  readonly tasks: readonly Task[];
  /** The tasks that should run, now or later. */
  readonly live: readonly Task[];
  /** The tasks on silent nodes that may resume, oldest first. */
  readonly suspended: readonly Task[];
  /**
   * The newest task that is not being removed and was not stopped in favor of an older one, or
   * null.
   */
  readonly newest: Task | null;
}

const noTasks: readonly Task[] = [];

/** Returns the slots of a service that have any task, by key. */
export function serviceSlots(view: View, serviceId: string): Map<string, Slot> {
  return runToCompletion(groupBySlot(view.table("tasks").by("service", serviceId)));
}

/** Groups tasks of one service into slots, by key. */
export function* groupBySlot(serviceTasks: Iterable<Task>): Steps<Map<string, Slot>> {
  const rows = new Map<string, Task[]>();
  yield* eachInSteps(serviceTasks, (task) => {
    const key = slotKey(task);
    const slotTasks = rows.get(key);
    if (slotTasks === undefined) rows.set(key, [task]);
    else slotTasks.push(task);
  });
  const slots = new Map<string, Slot>();
  yield* eachInSteps(rows, ([key, tasks]) => slots.set(key, buildSlot(key, tasks)));
  return slots;
}

/** Builds the slot `key` from its rows, which may be in any order. */
export function buildSlot(key: string, rows: readonly Task[]): Slot {
  const [firstTask] = rows;
  // This is the fast path for the common case of one live task, because a service can have very
  // many slots.
  if (
    rows.length === 1 &&
    firstTask !== undefined &&
    isLive(firstTask) &&
    firstTask.stopReason === undefined &&
    !isSuspended(firstTask)
  ) {
    return {
      key,
      number: firstTask.slot,
      tasks: rows,
      live: rows,
      suspended: noTasks,
      newest: firstTask,
    };
  }
  const tasks = rows.length < 2 ? rows : [...rows].sort(compareAge);
  const kept = tasks.filter((task) => task.desired !== "remove");
  return {
    key,
    number: tasks[0]?.slot ?? 0,
    tasks,
    live: kept.filter(isLive),
    suspended: kept.filter(isSuspended),
    newest: kept.findLast((task) => !isDiscarded(task)) ?? null,
  };
}

/** Returns whether the task should run, now or later. */
export function isLive(task: Task): boolean {
  return !isTerminal(task.desired);
}

/**
 * Returns whether the task is assumed not to be running: it has ended, was never assigned, or its
 * node is down or removed.
 */
export function hasStopped(task: Task, view: View): boolean {
  if (isTerminal(task.status.state) || isBefore(task.status.state, "assigned")) return true;
  return task.nodeId === null || !isNodeUp(task.nodeId, view);
}

/** Returns the slot's tasks that should stop but may still be running, oldest first. */
export function stoppingTasks(slot: Slot, view: View): readonly Task[] {
  return slot.tasks.filter((task) => !isLive(task) && !hasStopped(task, view));
}

/**
 * Returns the reason why the task must leave its node. Returns null if it has no node, can stay, or
 * stays until its replacement is running.
 */
export function nodeLossReason(
  task: Task,
  view: View,
): "gone" | "down" | "drain" | "shutdown" | "evicted" | "volume" | "blocked" | null {
  if (task.nodeId === null) return null;
  const node = view.table("nodes").get(task.nodeId);
  if (node === undefined) return "gone";
  if (isBefore(task.status.state, "assigned") && isStickyTask(task, view)) return null;
  if (node.state === "down") return "down";
  if (task.isEvicted === true) return "evicted";
  if (mustReleaseVolume(task, view)) return "volume";
  if (cannotStartOn(node, task)) return "blocked";
  // A task leaves a drained node together with its managed volumes, or not at all.
  if (node.spec.availability === "drain" && !isHeldByVolume(task, view)) {
    return servesUntilReplaced(task, view, usesStartFirstOnDrain) ? null : "drain";
  }
  if (!isShuttingDown(node)) return null;
  return servesUntilReplaced(task, view, usesStartFirstOnShutdown) ? null : "shutdown";
}

/** Returns true if the task is assigned, and a condition keeps the node from starting its process. */
function cannotStartOn(node: Node, task: Task): boolean {
  const { state } = task.status;
  if (!isAvoided(node) || isBefore(state, "assigned")) return false;
  if (waitsForBlockedNode(task)) return true;
  // The task's own pull may be what fills the disk. A second attempt is left to end with its error.
  const isSecondAttempt = state === "preparing" && task.withdrawnFrom?.includes(node.id) === true;
  return isBlocked(node) && isBefore(state, "starting") && !isSecondAttempt;
}

/** Returns whether the task belongs to a sticky slot, and so must wait for its home node. */
function isStickyTask({ serviceId, slot, oneOff }: Task, view: View): boolean {
  const service = view.table("services").get(serviceId);
  return slot > 0 && !oneOff && service !== undefined && isSticky(service.spec);
}

/** Returns true if a node that is drained or shutting down keeps the task until its replacement runs. */
function servesUntilReplaced(
  task: Task,
  view: View,
  startsFirst: (spec: ServiceSpec) => boolean,
): boolean {
  if (task.status.state !== "running" || !isLive(task) || task.slot === 0) return false;
  if (task.oneOff !== undefined) return false;
  const spec = view.table("services").get(task.serviceId)?.spec;
  return spec?.mode.kind === "replicated" && startsFirst(spec);
}

/** Returns the task's stop grace period, in milliseconds. */
export function stopGraceMs(task: Task): number {
  return (task.spec.container.stopGraceNs ?? defaultStopGraceNs) / nsPerMs;
}

/** Returns the time at which a stopping task is assumed to have stopped. */
export function stopDeadline(task: Task): InstantMs {
  return after(task.meta.updatedAt, stopGraceMs(task) + stopMarginMs);
}

/**
 * Returns the time at which a task with the desired state `ready` may start. The task can start
 * earlier if the tasks that it waits for stop before their deadlines.
 */
export function startTime(task: Task, slot: Slot, view: View, now: InstantMs): InstantMs {
  let startAt = isInFuture(task.meta.createdAt, now) ? now : (task.startNotBefore ?? now);
  if (task.waitsFor === null) return startAt;
  // Wait for all stopping tasks in the slot, not only `waitsFor`, so that rapid replacements never
  // overlap.
  for (const stoppingTask of stoppingTasks(slot, view)) {
    if (stoppingTask.id === task.id) continue;
    const deadline = stopDeadline(stoppingTask);
    if (deadline > startAt) startAt = deadline;
  }
  return startAt;
}

/**
 * Returns whether a timestamp came from a clock that was ahead. Callers treat a delay that starts
 * at such a time as over.
 */
export function isInFuture(timestamp: InstantMs, now: InstantMs): boolean {
  return timestamp > after(now, clockSkewMsMax);
}

function isNodeUp(nodeId: string, view: View): boolean {
  const node = view.table("nodes").get(nodeId);
  return node !== undefined && node.state !== "down";
}
