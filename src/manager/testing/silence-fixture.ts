/**
 * A test cluster with the real orchestrator and scheduler, whose nodes can go silent and return.
 */
import { present } from "../../lib/assert.ts";
import { currentLevel } from "../../model/feature-level.ts";
import type { ServiceSpec } from "../../model/service.ts";
import type { Mount, Task, TaskSpec } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import { aMount } from "../../model/testing/rows.ts";
import { updateRow } from "../../store/actions.ts";
import { allocatorController } from "../allocator/allocator.ts";
import { orchestratorControllers } from "../orchestrator/controllers.ts";
import { placementController } from "../placement/placement.ts";
import { type ClusterFixture, createClusterFixture } from "./cluster-fixture.ts";
import { testServiceSpec, testTaskSpec } from "./rows.ts";

export const second = 1_000;
export const minute: number = 60 * second;

export function volume(source: string, options: Record<string, string> = {}): Mount {
  const driver = { name: "local", options };
  return aMount({
    kind: "volume",
    source,
    volume: { noCopy: false, subpath: "", labels: {}, driver },
  });
}

export function specWith(
  mounts: readonly Mount[],
  service: Partial<ServiceSpec> = {},
  task: Partial<TaskSpec> = {},
): ServiceSpec {
  const base = testTaskSpec(task);
  return testServiceSpec({
    task: { ...base, container: { ...base.container, mounts } },
    ...service,
  });
}

/** Creates nodes n1 to nN and the service `web`, and lets its tasks start. */
export async function swarmWith(
  spec: ServiceSpec,
  nodes = 3,
  historyLimit = 5,
): Promise<ClusterFixture> {
  const cluster = createClusterFixture(orchestratorControllers, 1, historyLimit, [
    allocatorController,
    placementController,
  ]);
  cluster.addNodes(...Array.from({ length: nodes }, (_, index) => `n${index + 1}`));
  cluster.createService("web", spec);
  await cluster.clock.advance(second);
  return cluster;
}

export function setLevel(cluster: ClusterFixture, nodeId: string, featureLevel: number): void {
  const { description } = cluster.node(nodeId);
  cluster.setNode(nodeId, { description: description && { ...description, featureLevel } });
}

/** Like `swarmWith`, for three nodes that run the current release. */
export async function upgradedSwarmWith(spec: ServiceSpec): Promise<ClusterFixture> {
  const cluster = await swarmWith(spec, 0);
  for (const id of ["n1", "n2", "n3"]) {
    cluster.addNodes(id);
    setLevel(cluster, id, currentLevel);
  }
  await cluster.clock.advance(second);
  return cluster;
}

export function disconnectNodes(cluster: ClusterFixture, ...nodeIds: readonly string[]): void {
  for (const id of nodeIds) {
    cluster.offlineNodes.add(id);
    cluster.setNode(id, { state: "down" });
  }
}

/** Reconnects the nodes, with their containers still running. */
export function reconnect(cluster: ClusterFixture, ...nodeIds: readonly string[]): void {
  for (const id of nodeIds) {
    cluster.setNode(id, { state: "ready" });
    cluster.restorePower(id);
  }
}

/** Simulates a node reporting that a task has ended. */
export function endTask(cluster: ClusterFixture, { id }: Task, state: "failed" | "complete"): void {
  const task = present(cluster.store.view().table("tasks").get(id), `task ${id}`);
  const status = { ...task.status, state, appliedAt: cluster.clock.now() };
  cluster.proposer.commit([updateRow("tasks", task, { status })]);
}

/** Returns the tasks of `web` that are running and should be, sorted by slot. */
export function servingTasks(cluster: ClusterFixture): readonly Task[] {
  return cluster
    .running("web")
    .filter(({ desired }) => !isTerminal(desired))
    .sort((a, b) => a.slot - b.slot);
}

export function firstServingTask(cluster: ClusterFixture): Task {
  return present(servingTasks(cluster)[0], "a running task");
}

export function ids(tasks: readonly Task[]): readonly string[] {
  return tasks.map(({ id }) => id).sort();
}

/** Returns the reasons why tasks of `web` are pending. */
export function waitReasons(cluster: ClusterFixture): readonly (string | null)[] {
  return cluster
    .tasks("web")
    .flatMap(({ status }) => (status.state === "pending" ? [status.error] : []));
}
