/** The tasks of a service by slot: the slot's number of a replicated service, the node of a global one. */

import { after, type InstantMs, nsPerMs } from "../../lib/clock.ts";
import { eachInSteps, finish, type Steps } from "../../lib/steps.ts";
import { defaultStopGraceNs } from "../../model/defaults.ts";
import { isShuttingDown } from "../../model/node.ts";
import {
  isSticky,
  startsFirstAtDrain,
  startsFirstAtShutdown,
} from "../../model/placement-labels.ts";
import type { ServiceSpec } from "../../model/service.ts";
import { compareCreation } from "../../model/stored.ts";
import { isSuspended, slotKey, type Task } from "../../model/task.ts";
import { isBefore, isTerminal } from "../../model/task-state.ts";
import type { View } from "../../store/types.ts";
import { clockSkewMsMax, stopMarginMs } from "./limits.ts";

/** All task rows of one slot. */
export interface Slot {
  readonly key: string;
  /** From 1; 0 for a global service. */
  readonly number: number;
  /** All rows, oldest first. */
  readonly tasks: readonly Task[];
  /** Tasks that are meant to run, now or later. */
  readonly live: readonly Task[];
  /** Tasks of silent nodes that may continue, oldest first. */
  readonly suspended: readonly Task[];
  /** The youngest task that is not being removed and did not give way to an older one, or null. */
  readonly newest: Task | null;
}

const noTasks: readonly Task[] = [];

/** The slots of a service that have a row, by key. */
export function slotsOf(view: View, serviceId: string): Map<string, Slot> {
  return finish(slotsAmong(view.table("tasks").by("service", serviceId)));
}

/** The slots that these tasks of one service are in, by key. */
export function* slotsAmong(all: Iterable<Task>): Steps<Map<string, Slot>> {
  const rows = new Map<string, Task[]>();
  yield* eachInSteps(all, (task) => {
    const key = slotKey(task);
    const found = rows.get(key);
    if (found === undefined) rows.set(key, [task]);
    else found.push(task);
  });
  const slots = new Map<string, Slot>();
  yield* eachInSteps(rows, ([key, tasks]) => slots.set(key, slotOf(key, tasks)));
  return slots;
}

/** The slot `key` with these rows, in any order. */
export function slotOf(key: string, rows: readonly Task[]): Slot {
  const [only] = rows;
  // Most slots have one live task, and a service can have very many of them.
  if (
    rows.length === 1 &&
    only !== undefined &&
    isLive(only) &&
    only.stopReason === undefined &&
    !isSuspended(only)
  ) {
    return { key, number: only.slot, tasks: rows, live: rows, suspended: noTasks, newest: only };
  }
  const tasks = rows.length < 2 ? rows : [...rows].sort(byAge);
  const kept = tasks.filter((task) => task.desired !== "remove");
  return {
    key,
    number: tasks[0]?.slot ?? 0,
    tasks,
    live: kept.filter(isLive),
    suspended: kept.filter(isSuspended),
    newest: kept.findLast(({ stopReason }) => stopReason !== "original-returned") ?? null,
  };
}

/** Oldest first; rows of one entry in an order that is the same everywhere. */
export function byAge(a: Task, b: Task): number {
  return compareCreation(a, b) || (a.id < b.id ? -1 : 1);
}

/** Whether the task is meant to run, now or later. */
export function isLive(task: Task): boolean {
  return !isTerminal(task.desired);
}

/** Whether nothing of the task runs any more, as far as anybody can know: it ended, never got a node, or its node is down or gone. */
export function isOver(task: Task, view: View): boolean {
  if (isTerminal(task.status.state) || isBefore(task.status.state, "assigned")) return true;
  return task.nodeId === null || !isNodeUp(task.nodeId, view);
}

/** Tasks of the slot that were told to stop and may still run; oldest first. */
export function stoppingOf(slot: Slot, view: View): readonly Task[] {
  return slot.tasks.filter((task) => !isLive(task) && !isOver(task, view));
}

/** Why a task's node can keep it no longer; null when it can, or until another one has taken over, and for a task without node. */
export function lossOf(task: Task, view: View): "gone" | "down" | "drain" | "shutdown" | null {
  if (task.nodeId === null) return null;
  const node = view.table("nodes").get(task.nodeId);
  if (node === undefined) return "gone";
  if (isBefore(task.status.state, "assigned") && isAtHome(task, view)) return null;
  if (node.state === "down") return "down";
  if (node.spec.availability === "drain") {
    return servesUntilReplaced(task, view, startsFirstAtDrain) ? null : "drain";
  }
  if (!isShuttingDown(node)) return null;
  return servesUntilReplaced(task, view, startsFirstAtShutdown) ? null : "shutdown";
}

/** Whether the task waits for the one node that it may go to. */
function isAtHome({ serviceId, slot }: Task, view: View): boolean {
  const service = view.table("services").get(serviceId);
  return slot > 0 && service !== undefined && isSticky(service.spec);
}

/** Returns true if a node that is drained or shutting down keeps the task until its replacement runs. */
function servesUntilReplaced(
  task: Task,
  view: View,
  startsFirst: (spec: ServiceSpec) => boolean,
): boolean {
  if (task.status.state !== "running" || !isLive(task) || task.slot === 0) return false;
  const spec = view.table("services").get(task.serviceId)?.spec;
  return spec?.mode.kind === "replicated" && startsFirst(spec);
}

/** A task's own stop grace, in milliseconds. */
export function stopGraceMs(task: Task): number {
  return (task.spec.container.stopGraceNs ?? defaultStopGraceNs) / nsPerMs;
}

/** When a task that was told to stop counts as stopped at the latest. */
export function givenUpAt(task: Task): InstantMs {
  return after(task.meta.updatedAt, stopGraceMs(task) + stopMarginMs);
}

/**
 * When a task in desired `ready` may run: `now` or before when it may already, a later time when time alone will do,
 * at the latest; what it waits for may end sooner.
 */
export function startTime(task: Task, slot: Slot, view: View, now: InstantMs): InstantMs {
  let at = isAhead(task.meta.createdAt, now) ? now : (task.startNotBefore ?? now);
  if (task.waitsFor === null) return at;
  // All that the slot still has stopping counts, not only the one named: a chain of quick replacements must not overlap.
  for (const old of stoppingOf(slot, view)) {
    if (old.id === task.id) continue;
    const deadline = givenUpAt(old);
    if (deadline > at) at = deadline;
  }
  return at;
}

/** Whether a row's time comes from a clock that was ahead. A delay that began then is over: it would else last until that time. */
export function isAhead(at: InstantMs, now: InstantMs): boolean {
  return at > after(now, clockSkewMsMax);
}

function isNodeUp(nodeId: string, view: View): boolean {
  const node = view.table("nodes").get(nodeId);
  return node !== undefined && node.state !== "down";
}
