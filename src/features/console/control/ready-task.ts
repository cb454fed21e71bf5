/** Chooses the task of a service that receives a command or a forwarded connection. */
import { command, say } from "../../../lib/advice.ts";
import { failure } from "../../../lib/errors.ts";
import { nodeName } from "../../../manager/common/lookup.ts";
import { findTaskByContainer } from "../../../manager/control/task-containers.ts";
import { isJob, type Service } from "../../../model/service.ts";
import { readSleep } from "../../../model/sleep.ts";
import { compareAge, formatSlot, type Task } from "../../../model/task.ts";
import { isTerminal } from "../../../model/task-state.ts";
import type { View } from "../../../store/types.ts";

export type TaskChoice =
  | { readonly kind: "ready"; readonly task: Task }
  | { readonly kind: "asleep" }
  | { readonly kind: "waiting"; readonly reason: string };

/**
 * Prefers the lowest slot, so that consecutive connections reach the same task. A task that is named by
 * its slot need not pass its readiness check. Throws if waiting would not help.
 */
export function chooseTask(
  view: View,
  service: Service,
  slot: string | null,
  isAccessible: (task: Task) => boolean,
): TaskChoice {
  const { name } = service.spec;
  const named = slot === null ? null : findTaskByContainer(view, `${name}.${slot}`);
  if (named?.oneOff === undefined && readSleep(service) !== null) return { kind: "asleep" };
  if (slot !== null && named === null) {
    throw failure(
      "not-found",
      say`service ${name} has no task ${name}.${slot}; ${command("service ps", name)} lists its tasks`,
    );
  }
  const tasks = named === null ? [...view.table("tasks").by("service", service.id)] : [named];
  const rank = (task: Task) => (isAccessible(task) ? 0 : 2) + (task.isCanary ? 1 : 0);
  const [task] = tasks
    .filter(
      (candidate) => isRunning(view, candidate) && (slot !== null || !candidate.status.isUnready),
    )
    .sort((a, b) => rank(a) - rank(b) || a.slot - b.slot || compareAge(b, a));
  if (task !== undefined) return { kind: "ready", task };
  const live = tasks.filter(
    ({ desired, status }) => !isTerminal(desired) && !isTerminal(status.state),
  );
  const cause = live.length === 0 ? explainAbsence(service, named, tasks) : null;
  if (cause !== null) {
    throw failure(
      "failed-precondition",
      say`service ${name} has no running task, because ${cause}; ${command("service run", name, { rest: [{ placeholder: "COMMAND" }] })} starts a new container with its settings`,
    );
  }
  return { kind: "waiting", reason: describeWait(view, live, tasks) };
}

function isRunning(view: View, { desired, status, nodeId }: Task): boolean {
  const isUp = view.table("nodes").get(nodeId ?? "")?.state !== "down";
  return isUp && desired === "running" && status.state === "running";
}

/** Returns why no task will start, or null if one may. */
function explainAbsence(
  { spec }: Service,
  named: Task | null,
  tasks: readonly Task[],
): string | null {
  if (named?.oneOff !== undefined) return "that task has ended";
  if (isJob(spec)) return "it is a job that is not running";
  if (spec.mode.kind === "replicated" && spec.mode.replicas === 0) return "it is scaled to 0";
  const last = tasks
    .filter(({ oneOff }) => oneOff === undefined)
    .toSorted(compareAge)
    .at(-1);
  const state = last?.status.state;
  const condition = spec.task.restart?.condition ?? "any";
  const isFinal =
    (state === "complete" && condition !== "any") || (state === "failed" && condition === "none");
  return isFinal ? `its last task has exited, and its restart condition is ${condition}` : null;
}

function describeWait(view: View, live: readonly Task[], all: readonly Task[]): string {
  const findNewest = (tasks: readonly Task[]) => tasks.toSorted(compareAge).at(-1);
  const task = findNewest(live);
  if (task === undefined) return "no task is starting";
  const { state, error } = task.status;
  const subject = `task ${task.serviceName}.${formatSlot(task)}`;
  if (task.nodeId !== null && view.table("nodes").get(task.nodeId)?.state === "down") {
    return `${subject} is on node ${nodeName(view, task.nodeId)}, which is down`;
  }
  // The replacement of a task that has crashed says nothing about the cause.
  const previous = findNewest(all.filter(({ status }) => isTerminal(status.state)))?.status.error;
  if (error === null && previous) return `${subject} is being replaced: ${previous}`;
  if (error === null) return `${subject} is starting`;
  return `${subject} is ${state}: ${error}`;
}
