/**
 * What a node does when it learns that it is no longer in the swarm. The managers then let other
 * tasks take the place of its own, so it stops those that must never run twice. Other tasks keep
 * running until the node leaves.
 */
import { errorMessage } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import { isExclusive } from "../model/exclusive.ts";
import { taskName } from "../model/task.ts";
import { isTerminal } from "../model/task-state.ts";
import { declaresOneWriter } from "../model/volume-writers.ts";
import type { NetworkAssignment } from "../overlay-net/node/networks.ts";
import type { AssignedTask } from "../wire/session.ts";
import type { TaskHooks } from "./agent-part.ts";
import type { TaskRunner } from "./task-runner.ts";

/** Resolves when each task that has to stop has been told to. It never rejects. */
export async function stopSoleTasks(
  runners: Iterable<TaskRunner>,
  hooks: readonly TaskHooks[],
  log: Log,
): Promise<void> {
  const stopIfSole = async (runner: TaskRunner) => {
    const { task, status } = runner;
    if (isTerminal(status.state)) return;
    const names = { task: task.id, taskName: taskName(task) };
    const isSole = await mustRunOnce(task, hooks).catch((error: unknown) => {
      log.warn({ ...names, error: errorMessage(error) }, "reading the volumes of a task failed");
      return true;
    });
    if (!isSole || runner.isUrgent) return;
    log.warn(names, "stopping a task that must not run twice, because this node is not a member");
    runner.shutDown(true);
  };
  await Promise.all([...runners].map(stopIfSole));
}

/** Returns the assignment without the routing mesh, the HTTP proxy and the tasks' host ports. */
export function withoutPublishedPorts(assignment: NetworkAssignment): NetworkAssignment {
  const { proxyAttachment: _, ...rest } = assignment;
  const endpoints = rest.endpoints.map((endpoint) => ({ ...endpoint, ingressPorts: [] }));
  return { ...rest, endpoints, closesHostPorts: true };
}

async function mustRunOnce(task: AssignedTask, hooks: readonly TaskHooks[]): Promise<boolean> {
  if (task.isExclusive === true || isExclusive(task.serviceLabels)) return true;
  const mounts = task.spec.container.mounts.filter(({ readOnly }) => !readOnly);
  if (declaresOneWriter({ mounts })) return true;
  for (const hook of hooks) if (await hook.mustRunOnce?.(task)) return true;
  return false;
}
