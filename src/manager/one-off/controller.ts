/** Stops and removes one-off tasks. Whoever has created one starts it. */
import { after, type InstantMs } from "../../lib/clock.ts";
import type { Task } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import type { Action, View } from "../../store/types.ts";
import { type Controller, noChange } from "../common/controller.ts";
import { scheduleCheckMs } from "../common/limits.ts";
import { setDesiredState } from "../common/rows.ts";
import { isLive, nodeLossReason } from "../common/slots.ts";

/** The controller's keys are task IDs. */
export const oneOffController: Controller = {
  name: "one-off",
  *keysForChange(change, view) {
    if (change.table === "tasks" && change.after?.oneOff !== undefined) yield change.after.id;
    if (change.table !== "nodes" && change.table !== "volumes") return;
    for (const { id, oneOff } of view.table("tasks").by("one-off", "all")) {
      if (oneOff?.kind === "run") yield id;
    }
  },
  keysAtStart: (view) => [...view.table("tasks").by("one-off", "all")].map(({ id }) => id),
  reconcile(key, view, now) {
    const task = view.table("tasks").get(key);
    if (task?.oneOff === undefined || task.desired === "remove") return noChange;
    const { deadline, removeAt } = task.oneOff;
    const dueAt = isLive(task) ? deadline : removeAt;
    const isDue = dueAt !== null && dueAt <= now;
    const action = isLive(task)
      ? decideStop(task, isDue, view, now)
      : isDue
        ? setDesiredState(task, "remove", now)
        : null;
    if (action !== null) return { groups: [[action]], requeueAt: null };
    const requeueAt = dueAt && (Math.min(dueAt, after(now, scheduleCheckMs)) as InstantMs);
    return { groups: [], requeueAt };
  },
};

/** A release step continues on a node that is drained or silent, because it may be changing data. */
function decideStop(task: Task, isOverdue: boolean, view: View, now: InstantMs): Action | null {
  if (isTerminal(task.status.state)) return setDesiredState(task, "shutdown", now);
  if (isOverdue) return setDesiredState(task, "shutdown", now, { stopReason: "job-timeout" });
  const mustLeave = task.oneOff?.kind === "run" && nodeLossReason(task, view) !== null;
  return mustLeave ? setDesiredState(task, "shutdown", now) : null;
}
