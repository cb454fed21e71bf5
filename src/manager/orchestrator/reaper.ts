/** Controller of task history: keeps the last few tasks of each slot, and deletes what is to be removed and has ended. */

import type { InstantMs } from "../../lib/clock.ts";
import type { Service } from "../../model/service.ts";
import { slotKey, type Task } from "../../model/task.ts";
import { isBefore, isTerminal } from "../../model/task-state.ts";
import { removeRow } from "../../store/actions.ts";
import type { Action, Change, View } from "../../store/types.ts";
import { type Controller, type Decision, noChange } from "../controller.ts";
import { defaultTaskHistoryLimit } from "./limits.ts";
import { countsAsAttempt } from "./restart.ts";
import { desire } from "./rows.ts";
import { isLive, type Slot, slotOf } from "./slots.ts";
import { isCreatedByUpdate } from "./update-tasks.ts";

/** Keys are slots, `serviceId/slotKey`. */
export const reaperController: Controller = {
  name: "reaper",
  keysForChange,
  *keysAtStart(view) {
    const keys = new Set<string>();
    for (const task of view.table("tasks").all()) {
      // Live tasks of a service are never deleted, and most slots have no others.
      if (!isLive(task) || view.table("services").get(task.serviceId) === undefined)
        keys.add(keyOf(task));
    }
    yield* keys;
  },
  reconcile(key, view, now): Decision {
    const rows = [...view.table("tasks").by("slot", key)];
    const first = rows[0];
    if (first === undefined) return noChange;
    const service = view.table("services").get(first.serviceId);
    const slot = slotOf(slotKey(first), rows);
    const groups = (
      service === undefined ? removeSlot(slot, view, now) : trim(slot, service, view)
    ).map((action) => [action]);
    return groups.length === 0 ? noChange : { groups, requeueAt: null };
  },
};

function* keysForChange(change: Change, view: View): Iterable<string> {
  if (change.table === "tasks") {
    if (change.after !== null && matters(change.before, change.after)) yield keyOf(change.after);
  } else if (change.table === "services" && change.after === null && change.before !== null) {
    for (const task of view.table("tasks").by("service", change.before.id)) yield keyOf(task);
  } else if (change.table === "nodes" && change.after === null && change.before !== null) {
    for (const task of view.table("tasks").by("node", change.before.id)) yield keyOf(task);
  } else if (change.table === "clusters" || change.table === "services") {
    const limitBefore = limitIn(change);
    if (limitBefore) yield* concerned(change, view);
  }
}

/** Whether the change moves how much history is kept. */
function limitIn(change: Change): boolean {
  if (change.table === "clusters") {
    return change.before?.spec.taskHistoryLimit !== change.after?.spec.taskHistoryLimit;
  }
  if (change.table !== "services" || change.before === null || change.after === null) return false;
  return (
    attemptsOf(change.before) !== attemptsOf(change.after) ||
    change.before.updateStatus?.state !== change.after.updateStatus?.state
  );
}

function* concerned(change: Change, view: View): Iterable<string> {
  const rows =
    change.table === "services" && change.after !== null
      ? view.table("tasks").by("service", change.after.id)
      : view.table("tasks").all();
  // Live tasks are never deleted.
  for (const task of rows) if (!isLive(task)) yield keyOf(task);
}

function matters(before: Task | null, after: Task): boolean {
  if (before === null) return true;
  return before.desired !== after.desired || isEnded(before) !== isEnded(after);
}

/** Tasks of a service that is gone: told to go, and deleted once they did. */
function removeSlot(slot: Slot, view: View, now: InstantMs): Action[] {
  return slot.tasks.flatMap((task) => {
    if (isRemovable(task, view)) return [removeRow("tasks", task)];
    // A container that a user made stays until its node says otherwise, whatever a manager of an earlier release told it.
    if (task.attached !== undefined) {
      return task.desired === "running" ? [] : [desire(task, "running", now)];
    }
    return task.desired === "remove" ? [] : [desire(task, "remove", now)];
  });
}

/** Deletes what is to be removed and has ended, and the oldest tasks beyond the limit. */
function trim(slot: Slot, service: Service, view: View): Action[] {
  const doomed = slot.tasks.filter((task) => task.desired === "remove" && isRemovable(task, view));
  const limit = historyLimit(service, view);
  const pinned = pinnedOf(slot, service);
  for (const kept of limit < 0 ? [] : historiesOf(slot, service)) {
    let surplus = kept.length - limit;
    for (const task of kept) {
      if (surplus <= 0) break;
      if (isLive(task) || task === pinned || !isEnded(task) || tellsTheEnd(task, slot, service))
        continue;
      doomed.push(task);
      surplus -= 1;
    }
  }
  return doomed.map((task) => removeRow("tasks", task));
}

/** Restart attempts are counted from rows, so other rows must not push those out of the history. */
function historiesOf(slot: Slot, service: Service): readonly (readonly Task[])[] {
  const kept = slot.tasks.filter((task) => task.desired !== "remove");
  if (attemptsOf(service) === 0) return [kept];
  return [kept.filter(countsAsAttempt), kept.filter((task) => !countsAsAttempt(task))];
}

/** Without this row its slot would look as if it had never been run, and would be run again. */
function tellsTheEnd(task: Task, slot: Slot, { job }: Service): boolean {
  if (job !== undefined && task.jobIteration === job.iteration && task.status.state === "complete")
    return true;
  return slot.live.length === 0 && task === slot.newest;
}

/** How many tasks a slot may have, live ones included; negative keeps all. Counting restarts needs one more than are allowed. */
function historyLimit(service: Service, view: View): number {
  const attempts = attemptsOf(service);
  if (attempts > 0 && service.job === undefined) return attempts + 1;
  const [cluster] = view.table("clusters").by("name", "default");
  const limit = cluster?.spec.taskHistoryLimit ?? defaultTaskHistoryLimit;
  // The history of a job also holds its earlier runs.
  return attempts > 0 && limit >= 0 ? Math.max(limit, attempts + 1) : limit;
}

function attemptsOf(service: Service): number {
  return service.spec.task.restart?.maxAttempts ?? 0;
}

/** While an update is watched, the first task it made in the slot is what it is judged by. */
function pinnedOf(slot: Slot, service: Service): Task | null {
  const status = service.updateStatus;
  if (status?.state !== "updating" && status?.state !== "rollback_started") return null;
  return slot.tasks.find((task) => isCreatedByUpdate(task, service)) ?? null;
}

/** It has ended, or will never run, or its node is gone and cannot say so any more. */
function isRemovable(task: Task, view: View): boolean {
  if (isTerminal(task.status.state) || isBefore(task.status.state, "assigned")) return true;
  return task.nodeId === null || view.table("nodes").get(task.nodeId) === undefined;
}

function isEnded({ status: { state } }: Task): boolean {
  return isTerminal(state) || isBefore(state, "assigned");
}

function keyOf(task: Task): string {
  return `${task.serviceId}/${slotKey(task)}`;
}
