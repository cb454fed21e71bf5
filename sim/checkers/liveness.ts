/** Checks that the cluster recovers once faults are over: a leader, one state, and the machines run exactly what is wanted. */
import type { Service } from "../../src/model/service.ts";
import { slotKey, type Task } from "../../src/model/task.ts";
import type { View } from "../../src/store/types.ts";
import type { Cluster } from "../cluster.ts";
import { jobMissing } from "./jobs.ts";
import { awaitsOutage, waitingFor } from "./priorities.ts";

/** How long the cluster has, in ms; updates with their monitoring and stops with their grace are in it. */
const convergeMsMax = 300_000;
/** How long nothing must be written for the cluster to count as quiet, in ms. */
const quietMs = 12_000;

/** Waits until the cluster is as it should be and has been quiet; fails with what is missing. Returns how long it took, in ms. */
export async function converges(cluster: Cluster): Promise<number> {
  const { world } = cluster;
  const start = world.now();
  let quietSince = world.now();
  let index = -1;
  let missing = "";
  while (world.now() - start < convergeMsMax) {
    await cluster.pass(500);
    missing = whatIsMissing(cluster) ?? "";
    const now = cluster.safety.highest;
    if (missing !== "" || now !== index) quietSince = world.now();
    index = now;
    if (world.now() - quietSince >= quietMs) {
      for (const machine of cluster.machines) {
        if (machine.manager !== null) cluster.safety.digest(machine.host, machine.manager.store);
      }
      cluster.safety.acknowledgedAreThere();
      await cluster.pass(1);
      return quietSince - start;
    }
  }
  world.fail(
    `no progress in ${convergeMsMax} ms without faults: ${missing || `writes go on, index ${index}`}`,
  );
  await cluster.pass(1);
  return convergeMsMax;
}

/** The first thing that is not yet as it should be; null when all is. */
function whatIsMissing(cluster: Cluster): string | null {
  const leader = cluster.leader();
  if (leader === null) return "nobody leads";
  const view = leader.store.view();
  for (const manager of cluster.managers()) {
    const { index } = manager.store.view();
    if (index !== view.index) return `a manager is at index ${index}, the leader at ${view.index}`;
  }
  return (
    membershipMissing(cluster, view) ??
    nodesMissing(cluster, view) ??
    rotationMissing(view) ??
    tasksMissing(cluster, view)
  );
}

/** Each rotation of the root certificate ends, and nodes that were away have followed it. */
function rotationMissing(view: View): string | null {
  const [{ rootCa, nextRoot } = {}] = view.table("clusters").all();
  if (nextRoot != null) return `the rotation to ${nextRoot.keyDigest} goes on`;
  for (const { id, state, description } of view.table("nodes").all()) {
    const isCurrent = description?.certificate?.issuerKey === (rootCa?.keyDigest ?? "");
    if (state === "ready" && !isCurrent) return `${id} has a certificate of an earlier root`;
  }
  return null;
}

/** Raft's membership is what the rows say, and each manager's machine knows. */
function membershipMissing(cluster: Cluster, view: View): string | null {
  const voters = new Set(cluster.leader()?.raft.status().membership.voters ?? []);
  for (const machine of cluster.machines) {
    const node = view.table("nodes").get(machine.nodeId);
    if (node === undefined) return `node ${machine.nodeId} is gone`;
    if (!machine.powered) continue;
    const wanted = node.spec.role === "manager";
    if (wanted !== (node.manager !== null)) return `${machine.host} has no role ${node.spec.role}`;
    if ((machine.manager !== null) !== wanted) return `${machine.host} is not a ${node.spec.role}`;
    if (node.manager === null) continue;
    if (machine.raftId !== node.manager.raftId) return `${machine.host} has another Raft id`;
    if (!voters.has(node.manager.raftId)) return `${machine.host} does not vote`;
  }
  return null;
}

function nodesMissing(cluster: Cluster, view: View): string | null {
  for (const machine of cluster.machines) {
    const state = view.table("nodes").get(machine.nodeId)?.state ?? "gone";
    const wanted = machine.powered ? "ready" : "down";
    if (state !== wanted) return `node ${machine.host} is ${state}, not ${wanted}`;
    if (machine.powered && machine.agent?.connected !== true)
      return `${machine.host} has no session`;
  }
  return null;
}

/** The machines run exactly what the services want. */
function tasksMissing(cluster: Cluster, view: View): string | null {
  const running = new Map<string, string>();
  const byService = new Map<string, Task[]>();
  for (const machine of cluster.machines) {
    for (const taskId of machine.executor.running()) {
      const task = view.table("tasks").get(taskId);
      if (task === undefined) return `${machine.host} runs task ${taskId}, which no row names`;
      if (task.nodeId !== machine.nodeId) return `${machine.host} runs task ${taskId} of another`;
      if (task.status.state !== "running" || task.desired !== "running") {
        return `${machine.host} runs task ${taskId}, which is ${task.status.state} and desired ${task.desired}`;
      }
      running.set(taskId, machine.host);
      byService.set(task.serviceId, [...(byService.get(task.serviceId) ?? []), task]);
    }
  }
  for (const network of view.table("networks").all()) {
    if (network.removed) return `network ${network.spec.name} was removed and is still there`;
  }
  for (const service of view.table("services").by("lacks-endpoint", "yes")) {
    return `service ${service.spec.name} has not all its ports and addresses`;
  }
  for (const service of view.table("services").all()) {
    const there = (byService.get(service.id) ?? []).filter(
      (task) => service.spec.mode.kind !== "global" || !isOnPausedNode(view, task),
    );
    const missing = serviceMissing(cluster, view, service, there);
    if (missing !== null) return `service ${service.spec.name}: ${missing}`;
    byService.delete(service.id);
  }
  for (const id of byService.keys()) return `tasks of service ${id} run, which is gone`;
  for (const task of view.table("tasks").all()) {
    // A task that holds the place of a user's container runs nothing.
    if (task.attached !== undefined) continue;
    if (task.status.state !== "running" || running.has(task.id)) continue;
    const up = cluster.machines.some((one) => one.powered && one.nodeId === task.nodeId);
    if (up) return `task ${task.id} is said to run on ${task.nodeId}, and does not`;
  }
  return null;
}

/** A paused node keeps what it has of a global service, and needs nothing. */
function isOnPausedNode(view: View, { nodeId }: Task): boolean {
  return view.table("nodes").get(nodeId ?? "")?.spec.availability === "pause";
}

function serviceMissing(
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
    if ([...view.table("tasks").by("service", service.id)].some((one) => awaitsOutage(view, one))) {
      return null;
    }
    return jobMissing(
      view,
      service,
      eligible.map(({ nodeId }) => nodeId),
      cluster.world.now(),
    );
  }
  const waiting = waitingFor(view, service);
  if (typeof waiting === "string") return waiting;
  // One that takes over from a running task leaves nothing out while it waits.
  const missing = new Set(waiting.map(slotKey));
  for (const task of running) missing.delete(slotKey(task));
  const places = mode.kind === "global" ? eligible.length : mode.replicas;
  const wanted = places - missing.size;
  const slots = new Set(running.map(slotKey));
  if (slots.size !== running.length) return "two tasks of one slot run";
  if (running.length > wanted) return `${running.length} run, ${wanted} are wanted`;
  const condition = task.restart?.condition ?? "any";
  const state = service.updateStatus?.state;
  // A task that ended and is not to be started again is as it should be.
  if (running.length < wanted && condition === "any") {
    return `${running.length} run, ${wanted} are wanted (update ${state ?? "none"})`;
  }
  // An update goes on when there is room for its tasks.
  if (waiting.length > 0) return null;
  if (state === "updating" || state === "rollback_started") return `its update is ${state}`;
  if (state === "paused" || state === "rollback_paused") return null;
  // Start-first keeps the old task where the new one failed and is not to be started again.
  if (condition !== "any") return null;
  const old = running.find((one) => JSON.stringify(one.spec) !== JSON.stringify(service.spec.task));
  return old === undefined ? null : `task ${old.id} runs an older spec (update ${state ?? "none"})`;
}
