/** Decides whether a task speaks against its version. */
import { after, type InstantMs, nsPerMs } from "../../lib/clock.ts";
import { defaultRestart } from "../../model/defaults.ts";
import { isRouted } from "../../model/http-routes.ts";
import { isWrongPortText } from "../../model/status-text.ts";
import { hasEndedWithNode, type Task } from "../../model/task.ts";
import type { StartHealth } from "../../model/task-reason.ts";
import { isFailure } from "../../scheduler/node-view.ts";
import { isInFuture } from "./slots.ts";

/** @limit Stacks and revisions: Time for which a new task may listen only on other ports than that of its route, or only on localhost, in milliseconds. A longer `start_period` of its health check applies instead. */
const wrongPortMsMax = 60_000;
/** @limit Stacks and revisions: Time for which a new task may listen on the wrong port once it has passed its health check, in milliseconds. */
const healthyWrongPortMsMax = 20_000;

/**
 * Returns true if the task has failed, and not with its node, or has exited with 0 although it is
 * meant to keep running: its restart condition is `any`, or it has to serve an HTTP route.
 */
export function hasFailedByExit(task: Task): boolean {
  if (task.status.state !== "complete") return isFailure(task) && !hasEndedWithNode(task);
  if (task.jobIteration !== undefined || task.oneOff !== undefined) return false;
  return (task.spec.restart ?? defaultRestart).condition === "any" || isRouted(task.serviceLabels);
}

/** Returns true if the task has exited with 0, and that is a success. */
export function hasSucceeded(task: Task): boolean {
  return task.status.state === "complete" && !hasFailedByExit(task);
}

/**
 * Returns when a starting task fails its deployment for a cause that waiting does not heal, or null
 * if it reports none. `dueAt` can be in the future. `cause` names only ports, so viewers may read it.
 */
export function findStartFailure(
  task: Task,
  now: InstantMs,
): { readonly dueAt: InstantMs; readonly cause: string } | null {
  const { state, error, appliedAt } = task.status;
  if (task.desired !== "running" || state !== "starting" || error === null) return null;
  const health = readWrongPort(task, error);
  if (health === null) return null;
  // A task that opens or closes a port reports a new status, which starts the time again.
  const since = appliedAt === null || isInFuture(appliedAt, now) ? now : appliedAt;
  const limitMs = health.isHealthy ? healthyWrongPortMsMax : wrongPortMsMax;
  return { dueAt: after(since, Math.max(limitMs, health.startPeriodMs)), cause: error };
}

/** A node of an earlier release reports only the text, and nothing about the health check. */
function readWrongPort({ status: { reason }, spec }: Task, error: string): StartHealth | null {
  if (reason?.kind === "wrong-port") return reason;
  const startPeriodMs = (spec.container.health?.startPeriodNs ?? 0) / nsPerMs;
  return isWrongPortText(error) ? { isHealthy: false, startPeriodMs } : null;
}
