/** Decides whether a task speaks against its version. */
import { defaultRestart } from "../../model/defaults.ts";
import { isRouted } from "../../model/http-routes.ts";
import { hasEndedWithNode, type Task } from "../../model/task.ts";
import { isFailure } from "../../scheduler/node-view.ts";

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
