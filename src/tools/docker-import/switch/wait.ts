/** Waits for a group to stop or to run in one of the engines. */
import { setTimeout as sleep } from "node:timers/promises";
import { nsPerMs } from "../../../lib/clock.ts";
import { type Engine, isActive, isRunningTask } from "../engine.ts";
import type { NodeRecord } from "../journal.ts";
import { pollIntervalMs, taskEndMs } from "../limits.ts";
import { findSharedVolume, getContainerName } from "../plan/status.ts";
import type { ContainerPlan, GroupPlan } from "../plan/types.ts";
import { isJob } from "../plan/workloads.ts";
import { type Session, settleAll } from "../session.ts";
import { type ContainerDetails, serviceIdLabel } from "../types.ts";

/** One engine's view of a group. */
export interface GroupInEngine {
  readonly plan: GroupPlan;
  readonly engine: (node: string | null) => Engine;
  /** The IDs of the services by name. A service that does not exist is absent. */
  readonly serviceIds: ReadonlyMap<string, string>;
  /** The IDs of the containers. A container that does not exist is absent. */
  readonly containerIds: ReadonlyMap<ContainerPlan, string>;
}

const terminalStates = ["complete", "shutdown", "failed", "rejected", "remove", "orphaned"];
const defaultStopMs = 10_000;

/** Returns the longest time that a container of the group may take to stop. */
export function computeStopMs({ services, containers }: GroupPlan): number {
  return Math.max(
    defaultStopMs,
    ...services.map(
      ({ dockerSpec }) => (dockerSpec.TaskTemplate.ContainerSpec?.StopGracePeriod ?? 0) / nsPerMs,
    ),
    ...containers.map(({ request }) => (request.StopTimeout ?? 0) * 1000),
  );
}

/**
 * Describes something that runs the group or uses its volumes, or returns null. The managers report
 * the tasks that may still start, and the engine of every node reports its containers. Throws if an
 * engine does not respond.
 */
async function findActivity(session: Session, group: GroupInEngine): Promise<string | null> {
  const { plan, engine } = group;
  const serviceIds = [...group.serviceIds.values()];
  const { nodes } = session.journal;
  const task = (await engine(null).listTasks(serviceIds)).find(
    ({ NodeID, Status }) =>
      nodes.some(({ dockerId, shoalId }) => NodeID && [dockerId, shoalId].includes(NodeID)) &&
      !terminalStates.includes(Status.State),
  );
  const containerIds = [...group.containerIds.values()];
  const reports = await settleAll(
    nodes.map(async ({ name: node }) => {
      const container = (await engine(node).listContainers())
        .filter(isActive)
        .find(
          (other) =>
            containerIds.includes(other.Id) ||
            serviceIds.includes(other.Labels?.[serviceIdLabel] ?? "") ||
            findSharedVolume(plan, node, other) !== undefined,
        );
      if (container === undefined) return [];
      return `${engine(node).title} runs container ${getContainerName(container)}`;
    }),
  );
  return reports.flat()[0] ?? (task ? `task ${task.ID} is ${task.Status.State}` : null);
}

export async function waitUntilStopped(session: Session, group: GroupInEngine): Promise<void> {
  await session.waitUntil(() => findActivity(session, group), computeStopMs(group.plan));
}

/**
 * Waits for the tasks of a service that are being stopped, and returns the nodes that have not
 * reported their end in time. A task that started earlier could write to the same volume. With
 * `isStopped`, the spec allows no task, so this includes those that the orchestrator has yet to stop.
 */
export async function waitForStoppingTasks(
  session: Session,
  { plan, engine }: Pick<GroupInEngine, "plan" | "engine">,
  serviceId: string,
  isStopped: boolean,
): Promise<readonly NodeRecord[]> {
  const deadline = performance.now() + computeStopMs(plan) + taskEndMs;
  for (;;) {
    const stopping = (await engine(null).listTasks([serviceId])).filter(
      ({ DesiredState, Status }) =>
        (isStopped || terminalStates.includes(DesiredState)) &&
        !terminalStates.includes(Status.State),
    );
    const nodes = session.journal.nodes.filter(({ dockerId, shoalId }) =>
      stopping.some(({ NodeID }) => NodeID && [dockerId, shoalId].includes(NodeID)),
    );
    if (nodes.length === 0 || performance.now() > deadline) return nodes;
    await sleep(pollIntervalMs);
  }
}

/**
 * Waits until as many tasks and containers run as the plan found, and the same ones have run for
 * `stableMs`. Returns the time on the monotonic clock at which they were first seen running.
 */
export async function waitUntilRunning(
  session: Session,
  group: GroupInEngine,
  stableMs: number,
): Promise<number> {
  let since = 0;
  await session.waitUntil(async () => {
    const before = await inspectInstances(group);
    if (before.pending !== null) return before.pending;
    since = performance.now();
    await sleep(stableMs);
    const { pending, instances } = await inspectInstances(group);
    const isStable = before.instances.every((instance) => instances.includes(instance));
    return pending ?? (isStable ? null : "its containers keep restarting");
  });
  return since;
}

async function inspectInstances({ plan, engine, serviceIds, containerIds }: GroupInEngine) {
  const instances: string[] = [];
  const tasks = await engine(null).listTasks([...serviceIds.values()]);
  for (const service of plan.services) {
    const id = serviceIds.get(service.name);
    if (id === undefined || isJob(service.dockerSpec) || service.tasks.length === 0) continue;
    const own = tasks.filter(({ ServiceID }) => ServiceID === id);
    const running = own.filter(isRunningTask);
    instances.push(...running.map(({ ID }) => ID));
    if (running.length >= service.tasks.length) continue;
    const error = own.findLast(({ Status }) => Status.Err)?.Status.Err;
    const count = `${running.length} of ${service.tasks.length} tasks`;
    return {
      instances,
      pending: `service ${service.name} runs ${count}${error ? `: ${error}` : ""}`,
    };
  }
  for (const [{ name, node, isRunning, isHealthy }, id] of containerIds) {
    if (!isRunning) continue;
    const { State } = await engine(node).get<ContainerDetails>(`/containers/${id}/json`);
    const health = isHealthy ? (State.Health?.Status ?? "healthy") : "healthy";
    instances.push(`${id}@${State.StartedAt}`);
    if (State.Status === "running" && health === "healthy") continue;
    const state =
      State.Status === "running" ? health : `${State.Status} (exit code ${State.ExitCode})`;
    return { instances, pending: `container ${name} on ${node} is ${state}` };
  }
  return { instances, pending: null };
}
