/**
 * Keeps a task of an exclusive service pending while another task of its slot may be running. Every
 * task passes through placement, so this one check covers restarts, updates, drains and failover.
 */
import { command, type Message, say } from "../../lib/advice.ts";
import { nsPerMs } from "../../lib/clock.ts";
import { formatGoDuration } from "../../lib/format-duration.ts";
import { leaseDurationMs } from "../../model/exclusive.ts";
import { compareAge, type Task } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import type { View } from "../../store/types.ts";
import { isExclusiveTask, mayBeRunning } from "../common/exclusive.ts";

/** Returns the reason why the task must not be placed yet, or null. */
export function exclusiveWaitReason(task: Task, view: View): Message | null {
  if (!isExclusiveTask(task, view)) return null;
  const others = competingTasks(task, view).filter(
    ({ id, status }) => id !== task.id && !isTerminal(status.state),
  );
  const holder = others.find(mayBeRunning);
  if (holder !== undefined) return describeWait(holder, view);
  // Only the oldest task is placed, because its assignment may be proposed but not yet committed.
  const older = others.find((other) => compareAge(other, task) < 0);
  return older === undefined ? null : `waiting for the older exclusive task ${older.id}`;
}

/**
 * Returns the tasks of the same slot, including those of a removed service with the same name. For
 * a single replica it returns the tasks of all slots, because scaling can change the slot number.
 */
function competingTasks({ serviceId, serviceName, slot }: Task, view: View): readonly Task[] {
  const tasks = view.table("tasks");
  const name = serviceName.toLowerCase();
  const mode = view.table("services").get(serviceId)?.spec.mode;
  return mode?.kind === "replicated" && mode.replicas === 1
    ? [...tasks.by("service", serviceId), ...tasks.by("exclusive", name)]
    : [...tasks.by("slot", `${serviceId}/${slot}`), ...tasks.by("exclusive", `${name}/${slot}`)];
}

function describeWait(holder: Task, view: View): Message {
  const node = view.table("nodes").get(holder.nodeId ?? "");
  const name = node?.description?.hostname ?? holder.nodeId;
  const task = `exclusive task ${holder.id}`;
  if (node?.state === "ready") return `waiting for node ${name} to stop ${task}`;
  const state = node === undefined ? "was removed" : `is ${node.state}`;
  const leaseMs = leaseDurationMs(holder.serviceLabels);
  if (leaseMs !== null) {
    return `waiting for the ${formatGoDuration(leaseMs * nsPerMs)} lease of ${task} to expire; its node ${name} ${state}`;
  }
  const reason = `waiting for node ${name}, which ${state} and may still run ${task}`;
  return node === undefined
    ? reason
    : say`${reason}; if the node is powered off, run ${command("node fence", name)}`;
}
