/**
 * Checks that the cluster recovers after the faults stop: it has a leader, all managers have the
 * same state, and the nodes run exactly the desired tasks.
 */
import type { Service } from "../../src/model/service.ts";
import { slotKey, type Task } from "../../src/model/task.ts";
import type { View } from "../../src/store/types.ts";
import type { Cluster } from "../cluster.ts";
import { findJobProblem } from "./jobs.ts";
import { findPendingTasks, isBlockedByOutage } from "./priorities.ts";

/**
 * The time limit for convergence, in ms. It includes the monitoring periods of updates and the
 * grace periods of stops.
 */
const convergeMsMax = 300_000;
/** How long there must be no writes for the cluster to count as idle, in ms. */
const quietMs = 12_000;

/**
 * Waits until the cluster has converged and is idle, and returns how long that took, in ms. On
 * timeout, reports the unmet condition as a violation.
 */
export async function waitForConvergence(
  cluster: Cluster,
  findOtherProblem: () => string | null = () => null,
): Promise<number> {
  const { world } = cluster;
  const start = world.now();
  let quietSince = world.now();
  let index = -1;
  let problem = "";
  while (world.now() - start < convergeMsMax) {
    await cluster.advance(500);
    problem = findProblem(cluster) ?? findOtherProblem() ?? "";
    const latestIndex = cluster.safety.highestAppliedIndex;
    if (problem !== "" || latestIndex !== index) quietSince = world.now();
    index = latestIndex;
    if (world.now() - quietSince >= quietMs) {
      for (const machine of cluster.machines) {
        if (machine.manager !== null)
          cluster.safety.checkDigest(machine.host, machine.manager.store);
      }
      cluster.safety.checkAcknowledgedWrites();
      await cluster.advance(1);
      return quietSince - start;
    }
  }
  world.fail(
    `no progress in ${convergeMsMax} ms without faults: ${problem || `writes continue at index ${index}`}`,
  );
  await cluster.advance(1);
  return convergeMsMax;
}

/**
 * Describes the first unmet convergence condition, or returns null if the cluster has converged.
 */
function findProblem(cluster: Cluster): string | null {
  const leader = cluster.leader();
  if (leader === null) return "there is no leader";
  const view = leader.store.view();
  for (const manager of cluster.managers()) {
    const { index } = manager.store.view();
    if (index !== view.index) return `a manager is at index ${index}, the leader at ${view.index}`;
  }
  return (
    findMembershipProblem(cluster, view) ??
    findNodeProblem(cluster, view) ??
    findRotationProblem(view) ??
    findTaskProblem(cluster, view)
  );
}

/**
 * Checks that any root certificate rotation has finished, and that every ready node has a
 * certificate from the current root.
 */
function findRotationProblem(view: View): string | null {
  const [{ rootCa, nextRoot } = {}] = view.table("clusters").all();
  if (nextRoot != null) return `the rotation to ${nextRoot.keyDigest} is still in progress`;
  for (const { id, state, description } of view.table("nodes").all()) {
    const isCurrent = description?.certificate?.issuerKey === (rootCa?.keyDigest ?? "");
    if (state === "ready" && !isCurrent) return `${id} has a certificate from an earlier root`;
  }
  return null;
}

/**
 * Checks that the Raft membership matches the node rows, and that each node runs in its assigned
 * role.
 */
function findMembershipProblem(cluster: Cluster, view: View): string | null {
  const voters = new Set(cluster.leader()?.raft.status().membership.voters ?? []);
  for (const machine of cluster.machines) {
    const node = view.table("nodes").get(machine.nodeId);
    if (node === undefined) return `node ${machine.nodeId} is gone`;
    if (!machine.powered) continue;
    const shouldBeManager = node.spec.role === "manager";
    if (shouldBeManager !== (node.manager !== null))
      return `${machine.host} has not changed its role to ${node.spec.role}`;
    if ((machine.manager !== null) !== shouldBeManager)
      return `${machine.host} is not a ${node.spec.role}`;
    if (node.manager === null) continue;
    if (machine.raftId !== node.manager.raftId) return `${machine.host} has the wrong Raft ID`;
    if (!voters.has(node.manager.raftId)) return `${machine.host} does not vote`;
  }
  return null;
}

function findNodeProblem(cluster: Cluster, view: View): string | null {
  for (const machine of cluster.machines) {
    const state = view.table("nodes").get(machine.nodeId)?.state ?? "gone";
    const expectedState = machine.powered ? "ready" : "down";
    if (state !== expectedState) return `node ${machine.host} is ${state}, not ${expectedState}`;
    if (machine.powered && machine.agent?.connected !== true)
      return `${machine.host} has no session`;
  }
  return null;
}

/** Checks that the nodes run exactly the tasks that the services require. */
function findTaskProblem(cluster: Cluster, view: View): string | null {
  const running = new Map<string, string>();
  const byService = new Map<string, Task[]>();
  for (const machine of cluster.machines) {
    for (const taskId of machine.executor.running()) {
      const task = view.table("tasks").get(taskId);
      if (task === undefined)
        return `${machine.host} runs task ${taskId}, which is not in the store`;
      if (task.nodeId !== machine.nodeId)
        return `${machine.host} runs task ${taskId}, which belongs to another node`;
      if (task.status.state !== "running" || task.desired !== "running") {
        return `${machine.host} runs task ${taskId}, which is ${task.status.state} and desired ${task.desired}`;
      }
      running.set(taskId, machine.host);
      byService.set(task.serviceId, [...(byService.get(task.serviceId) ?? []), task]);
    }
  }
  for (const network of view.table("networks").all()) {
    if (network.removed) return `network ${network.spec.name} was removed but still exists`;
  }
  for (const service of view.table("services").by("lacks-endpoint", "yes")) {
    return `service ${service.spec.name} is missing ports or addresses`;
  }
  for (const service of view.table("services").all()) {
    const serviceTasks = (byService.get(service.id) ?? []).filter(
      (task) => service.spec.mode.kind !== "global" || !isOnPausedNode(view, task),
    );
    const problem = findServiceProblem(cluster, view, service, serviceTasks);
    if (problem !== null) return `service ${service.spec.name}: ${problem}`;
    byService.delete(service.id);
  }
  for (const id of byService.keys()) return `tasks of the removed service ${id} are still running`;
  for (const task of view.table("tasks").all()) {
    // A network attachment task for a standalone container has no process.
    if (task.attached !== undefined) continue;
    if (task.status.state !== "running" || running.has(task.id)) continue;
    const isNodePowered = cluster.machines.some(
      (candidate) => candidate.powered && candidate.nodeId === task.nodeId,
    );
    if (isNodePowered)
      return `task ${task.id} is reported as running on ${task.nodeId}, but has no process`;
  }
  return null;
}

/** A paused node keeps its existing task of a global service, but is not required to have one. */
function isOnPausedNode(view: View, { nodeId }: Task): boolean {
  return view.table("nodes").get(nodeId ?? "")?.spec.availability === "pause";
}

function findServiceProblem(
  cluster: Cluster,
  view: View,
  service: Service,
  running: readonly Task[],
): string | null {
  const eligible = cluster.machines.filter(
    (machine) =>
      machine.powered && view.table("nodes").get(machine.nodeId)?.spec.availability === "active",
  );
  const { mode, task } = service.spec;
  if (mode.kind === "replicated-job" || mode.kind === "global-job") {
    if (
      [...view.table("tasks").by("service", service.id)].some((candidate) =>
        isBlockedByOutage(view, candidate),
      )
    ) {
      return null;
    }
    return findJobProblem(
      view,
      service,
      eligible.map(({ nodeId }) => nodeId),
      cluster.world.now(),
    );
  }
  // A first version whose release steps have failed must not start.
  if (service.release?.phase === "failed" && service.previousSpec === null) return null;
  const pendingTasks = findPendingTasks(view, service);
  if (typeof pendingTasks === "string") return pendingTasks;
  // A pending replacement does not leave its slot empty while the old task is still running.
  const emptySlots = new Set(
    pendingTasks.filter((one) => mode.kind !== "global" || !isOnPausedNode(view, one)).map(slotKey),
  );
  for (const task of running) emptySlots.delete(slotKey(task));
  const slotCount = mode.kind === "global" ? eligible.length : mode.replicas;
  const expectedCount = slotCount - emptySlots.size;
  const slots = new Set(running.map(slotKey));
  if (slots.size !== running.length) return "two tasks are running in the same slot";
  if (running.length > expectedCount)
    return `${running.length} tasks are running, expected ${expectedCount}`;
  const condition = task.restart?.condition ?? "any";
  const state = service.updateStatus?.state;
  // Too few running tasks is a problem only if the restart condition is "any".
  if (running.length < expectedCount && condition === "any") {
    return `${running.length} tasks are running, expected ${expectedCount} (update ${state ?? "none"})`;
  }
  // An update cannot continue until there are resources for its pending tasks.
  if (pendingTasks.length > 0) return null;
  if (state === "updating" || state === "rollback_started") return `its update is ${state}`;
  if (state === "paused" || state === "rollback_paused") return null;
  // A start-first update keeps the old task if the new one failed and will not be restarted.
  if (condition !== "any") return null;
  const outdatedTask = running.find(
    (candidate) => JSON.stringify(candidate.spec) !== JSON.stringify(service.spec.task),
  );
  return outdatedTask === undefined
    ? null
    : `task ${outdatedTask.id} runs an older spec (update ${state ?? "none"})`;
}
