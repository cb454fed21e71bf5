/** Finds the features that decided the outcome of a command, from the rows of the real swarm. */
import type { Node } from "../../src/model/node.ts";
import { isAvoided } from "../../src/model/node-conditions.ts";
import type { Task } from "../../src/model/task.ts";
import type { View } from "../../src/store/types.ts";
import { type Change, createdTasks, evictedTasks, startedTasks } from "./facts.ts";

export const features = [
  "eviction",
  "tasks kept together by a managed volume",
  "wait for the one writer",
  "move of a volume",
  "quota",
  "promotion of canaries",
  "canaries without room",
  "blue-green switch",
  "failed update",
  "reservation",
  "constraint",
  "spread preference",
  "node condition",
  "drained node",
  "down node",
  "global service",
  "job",
  "eviction hidden from a deployer",
] as const;
export type Feature = (typeof features)[number];

export function findFeatures(change: Change, view: View): readonly Feature[] {
  const [created, started] = [createdTasks(change), startedTasks(change)];
  const nodes = [...view.table("nodes").all()];
  const waits = (reason: RegExp) => started.some(({ status }) => reason.test(status.error ?? ""));
  const placed = started.filter((task) => task.runningAt != null && task.slot > 0);
  const countOn = (task: Task, nodeId: string | null) =>
    [...view.table("tasks").by("service", task.serviceId)].filter(
      (other) => other.nodeId === nodeId && other.status.state === "running",
    ).length;
  /** Returns whether a node has two tasks of a service, although one of these nodes has none. */
  const skips = (isSkipped: (node: Node, task: Task) => boolean) =>
    placed.some(
      (task) =>
        countOn(task, task.nodeId) > 1 &&
        nodes.some((node) => countOn(task, node.id) === 0 && isSkipped(node, task)),
    );
  const reserved = ({ spec }: Task) => spec.reservations?.nanoCpus ?? 0;
  /** Returns whether neither data, constraints nor reservations keep the task off the node. */
  const fits = (node: Node, task: Task) =>
    task.spec.container.mounts.length === 0 &&
    !task.spec.placement?.constraints.some((text) => isExcluded(node, text)) &&
    [task, ...view.table("tasks").by("node", node.id)]
      .filter(({ status }) => status.state === "running")
      .reduce((sum, one) => sum + reserved(one), 0) <= (node.description?.resources.nanoCpus ?? 0);
  const isExcluded = (node: Node, constraint: string) =>
    constraint.includes("zone")
      ? !constraint.endsWith(node.spec.labels["zone"] ?? "")
      : node.role !== "worker";
  const leaves = (isLeft: (node: Node) => boolean) =>
    [...change.before.values()].some(
      (old) =>
        old.desired === "running" &&
        nodes.some((node) => node.id === old.nodeId && isLeft(node)) &&
        placed.some((task) => task.serviceId === old.serviceId && task.slot === old.slot),
    );
  const isUsable = (node: Node) =>
    node.state === "ready" && node.spec.availability === "active" && !isAvoided(node);
  const canaries = created.filter(({ isCanary }) => isCanary !== undefined);
  const hasMoved = (task: Task) =>
    [...change.before.values()].some(
      (old) =>
        old.volumes?.[0]?.name === task.volumes?.[0]?.name &&
        old.status.state === "running" &&
        old.nodeId !== task.nodeId,
    );
  const hasFailed = change.services.some(
    ({ id, updateStatus }) =>
      /failure|aborted/.test(updateStatus?.message ?? "") &&
      created.some(({ serviceId }) => serviceId === id),
  );
  const found: Partial<Record<Feature, boolean>> = {
    eviction: evictedTasks(change).length > 0,
    "tasks kept together by a managed volume": skips(
      (node, task) => !!task.volumes && isUsable(node),
    ),
    "wait for the one writer": waits(/one writer/),
    "move of a volume": placed.some((task) => task.volumes !== undefined && hasMoved(task)),
    "promotion of canaries":
      canaries.some(({ runningAt }) => runningAt != null) && placed.length > 0,
    "canaries without room": canaries.some(({ nodeId }) => nodeId === null),
    "blue-green switch": started.some(({ isCanary }) => isCanary === false),
    "failed update": hasFailed,
    reservation: waits(/insufficient resources/),
    constraint: skips(
      (node, { spec }) =>
        isUsable(node) && !!spec.placement?.constraints.some((text) => isExcluded(node, text)),
    ),
    "spread preference": skips(
      (node, task) =>
        fits(node, task) && isUsable(node) && !!task.spec.placement?.spreadOver.length,
    ),
    "node condition":
      skips((node, task) => fits(node, task) && isAvoided(node)) || waits(/cannot start tasks/),
    "drained node": leaves(({ spec }) => spec.availability === "drain"),
    "down node": leaves(({ state }) => state === "down"),
    "global service": started.some(
      ({ slot, jobIteration }) => slot === 0 && jobIteration === undefined,
    ),
    job: started.some(({ status }) => status.state === "complete"),
  };
  return features.filter((feature) => found[feature] === true);
}
