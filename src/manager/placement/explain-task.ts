/** Explains where a task is running or what it is waiting for, for `shoal service explain`. */

import type { ManagedVolume } from "../../features/volumes/model/managed-volume.ts";
import type { InstantMs } from "../../lib/clock.ts";
import { isJob } from "../../model/service.ts";
import { isSuspended, slotKey, type Task } from "../../model/task.ts";
import { taskNotice } from "../../model/task-notice.ts";
import { isBefore, isTerminal } from "../../model/task-state.ts";
import { explainNodes, type NodeVerdict } from "../../scheduler/explain.ts";
import type { View } from "../../store/types.ts";
import { taskWaitReason } from "../common/dependencies.ts";
import { nodeViewsWithout } from "../common/node-views.ts";
import { buildSlot } from "../common/slots.ts";
import { taskVolumes } from "../common/task-volumes.ts";
import { hooksOf } from "../hooks.ts";
import { isFinished } from "../orchestrator/restart.ts";
import { toScheduledTask } from "./scheduled-task.ts";
import { explainUserNamespace } from "./task-user-namespace.ts";

export interface TaskReasons {
  /** The explanation, as one sentence. */
  readonly reason: string;
  /** When the task entered the state that the reason describes. */
  readonly since: InstantMs;
  /** The verdict for each node if the task were placed now. It is empty once the task has ended. */
  readonly nodes: readonly NodeVerdict[];
}

export function explainTask(view: View, task: Task, now: InstantMs): TaskReasons {
  const volumes = isTerminal(task.desired) ? [] : taskVolumes(task, view);
  const nodes = isTerminal(task.status.state)
    ? []
    : explainNodes(toScheduledTask(view, task), nodeViewsWithout(view, now, task.id)).map(
        (verdict) => withVolumeVerdict(verdict, volumes),
      );
  const state = describeState(view, task, now);
  const notices = hooksOf(view, "verdicts").flatMap(
    (hooks) => hooks.explainTask?.(task, view) ?? [],
  );
  const reason = [
    state,
    task.isCanary === true ? "it is a canary" : [],
    describeChoice(task, volumes, nodes),
    taskNotice(task) ?? [],
    notices.filter((part) => !state.includes(part)),
    explainUserNamespace(view, task),
    explainNotReplaced(view, task),
  ]
    .flat()
    .join("; ");
  return { reason, since: task.status.at, nodes };
}

/** Returns why a running task is on its node. */
function describeChoice(
  task: Task,
  volumes: readonly ManagedVolume[],
  nodes: readonly NodeVerdict[],
): string[] {
  if (task.status.state !== "running" || isTerminal(task.desired) || task.slot === 0) return [];
  const [volume] = volumes;
  if (volume !== undefined) return [`this node has volume ${volume.name}`];
  if (task.data?.nodeId === task.nodeId) return task.data.lost ? [] : ["this node has its volumes"];
  const suitable = nodes.filter(({ fits }) => fits);
  const rank = suitable.findIndex(({ nodeId }) => nodeId === task.nodeId) + 1;
  if (rank === 0) return [];
  return suitable.length === 1
    ? ["it is the only suitable node"]
    : [`it now ranks ${rank} of ${suitable.length} suitable nodes`];
}

/** Rejects a node that does not have the task's managed volumes. */
function withVolumeVerdict(verdict: NodeVerdict, volumes: readonly ManagedVolume[]): NodeVerdict {
  const distant = volumes.find(({ nodeId }) => nodeId !== null && nodeId !== verdict.nodeId);
  if (distant === undefined || !verdict.fits) return verdict;
  const reason = `volume ${distant.name} is on ${distant.nodeName}`;
  return { ...verdict, fits: false, filter: "volume", reason };
}

/** Returns the reason why the restart policy leaves this task's slot empty, if it does. */
function explainNotReplaced(view: View, task: Task): string[] {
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
    `it is not replaced because ${cause}. Run "shoal service update --force ${service.spec.name}" to start a new task`,
  ];
}

function describeState(view: View, task: Task, now: InstantMs): string {
  const { state, message, error } = task.status;
  if (isTerminal(state))
    return `the task has ended (${state})${error === null ? "" : `: ${error}`}`;
  if (isBefore(state, "assigned")) {
    if (error !== null) return `${message}: ${error}`;
    return state === "new" ? "waiting for the allocator to assign addresses" : message;
  }
  const location = `on node ${nodeName(view, task.nodeId)}`;
  if (isSuspended(task)) {
    return task.suspension?.isOverdue === true
      ? `${location}, which is down: its replacement has taken over, so it stops when the node returns`
      : `${location}, which is down: it is out of service, and continues if the node returns in time`;
  }
  const waitReason = startDelayReason(view, task, now);
  if (waitReason !== null && isBefore(state, "starting")) return `${location}: ${waitReason}`;
  if (!isBefore(task.desired, "complete"))
    return `${location}: ${state}, and is being stopped (${task.desired})`;
  return `${location}: ${error === null ? message : `${message}: ${error}`}`;
}

/** Returns the reason why a prepared task has not started yet, or null if nothing delays it. */
function startDelayReason(view: View, task: Task, now: InstantMs): string | null {
  if (task.desired !== "ready") return null;
  const { startNotBefore, waitsFor } = task;
  if (startNotBefore !== null && startNotBefore > now) {
    return `starts in ${((startNotBefore - now) / 1000).toFixed(1)} s (restart delay)`;
  }
  if (waitsFor !== null) return `starts when task ${waitsFor} has stopped`;
  return taskWaitReason(task, view) ?? "prepared and waiting to start";
}

function nodeName(view: View, nodeId: string | null): string {
  if (nodeId === null) return "nowhere";
  return view.table("nodes").get(nodeId)?.description?.hostname ?? nodeId;
}
