/** Why a task is where it is, or what it waits for, for `shoal service explain`. */
import type { InstantMs } from "../../lib/clock.ts";
import { isJob } from "../../model/service.ts";
import { isSuspended, slotKey, type Task } from "../../model/task.ts";
import { taskNotice } from "../../model/task-notice.ts";
import { isBefore, isTerminal } from "../../model/task-state.ts";
import { explainNodes, type NodeVerdict } from "../../scheduler/explain.ts";
import type { View } from "../../store/types.ts";
import { dependencyWaitReason } from "../orchestrator/dependencies.ts";
import { isFinished } from "../orchestrator/restart.ts";
import { buildSlot } from "../orchestrator/slots.ts";
import { nodeViewsWithout } from "./node-views.ts";

export interface TaskReasons {
  /** One sentence. */
  readonly reason: string;
  /** When the task came into the state that the reason tells of. */
  readonly since: InstantMs;
  /** The verdict of every node on the task, as if it were placed now; empty once it is over. */
  readonly nodes: readonly NodeVerdict[];
}

export function explainTask(view: View, task: Task, now: InstantMs): TaskReasons {
  const nodes = isTerminal(task.status.state)
    ? []
    : explainNodes(task, nodeViewsWithout(view, now, task.id));
  const reason = [reasonOf(view, task, now), taskNotice(task) ?? [], whyNotReplaced(view, task)]
    .flat()
    .join("; ");
  return { reason, since: task.status.at, nodes };
}

/** Returns why the restart policy leaves the slot of this task empty, if it does. */
function whyNotReplaced(view: View, task: Task): string[] {
  const service = view.table("services").get(task.serviceId);
  if (service === undefined || task.desired !== "shutdown") return [];
  // A task that completed needs no replacement, unless its policy always restarts it.
  const { condition = "any", maxAttempts } = task.spec.restart ?? {};
  if (task.status.state === "complete" && (condition !== "any" || isJob(service.spec))) return [];
  const key = slotKey(task);
  const slot = buildSlot(key, [...view.table("tasks").by("slot", `${service.id}/${key}`)]);
  if (slot.newest?.id !== task.id || !isFinished(slot)) return [];
  const cause =
    condition === "none"
      ? "the restart condition is none"
      : `its restart attempts are used up (--restart-max-attempts ${maxAttempts})`;
  return [
    `it is not replaced because ${cause}. Run "docker service update --force ${service.spec.name}" to start a new task`,
  ];
}

function reasonOf(view: View, task: Task, now: InstantMs): string {
  const { state, message, error } = task.status;
  if (isTerminal(state)) return `the task is over (${state})${error === null ? "" : `: ${error}`}`;
  if (isBefore(state, "assigned")) {
    if (error !== null) return `${message}: ${error}`;
    return state === "new" ? "waiting for the allocator to give it addresses" : message;
  }
  const place = `on node ${nodeName(view, task.nodeId)}`;
  if (isSuspended(task)) {
    return task.suspension?.isOverdue === true
      ? `${place}, which is down: its replacement has taken over, so it stops when the node returns`
      : `${place}, which is down: it is out of service, and continues if the node returns in time`;
  }
  const wait = waitOf(view, task, now);
  if (wait !== null && isBefore(state, "starting")) return `${place}: ${wait}`;
  if (!isBefore(task.desired, "complete"))
    return `${place}: ${state}, and is to stop (${task.desired})`;
  return `${place}: ${error === null ? message : `${message}: ${error}`}`;
}

/** The reason why a prepared task does not start yet; null when nothing delays it. */
function waitOf(view: View, task: Task, now: InstantMs): string | null {
  if (task.desired !== "ready") return null;
  const { startNotBefore, waitsFor } = task;
  if (startNotBefore !== null && startNotBefore > now) {
    return `starts in ${((startNotBefore - now) / 1000).toFixed(1)} s (restart delay)`;
  }
  if (waitsFor !== null) return `starts when task ${waitsFor} has stopped`;
  const service = view.table("services").get(task.serviceId);
  const wait = service === undefined ? null : dependencyWaitReason(service, view);
  return wait ?? "prepared, and not to start yet";
}

function nodeName(view: View, nodeId: string | null): string {
  if (nodeId === null) return "nowhere";
  return view.table("nodes").get(nodeId)?.description?.hostname ?? nodeId;
}
