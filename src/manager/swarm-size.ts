/** Keeps a swarm within the size that its managers can replicate, and warns about what it outgrows. */

import { withLargestCount } from "../features/scaling/model/count.ts";
import { failure } from "../lib/errors.ts";
import type { Service, ServiceSpec } from "../model/service.ts";
import type { View } from "../store/types.ts";
import { ingressNetwork } from "./common/ingress.ts";

/**
 * @limit Services and the swarm: Nodes of a swarm. Further nodes cannot join.
 *
 * The cluster port of one manager accepts all of these nodes, with room for other requests.
 */
export const nodesMax = 15_000;
/**
 * @limit Services and the swarm: Stored size of the tasks that all services ask for, in bytes. A
 * task counts with its spec and labels, which is about 1.4 kB for a small spec. A service with
 * `shoal.scale` counts with its maximum.
 *
 * The maximum stored size of the tasks that all services ask for. It is less than half of the
 * largest snapshot, which leaves room for ended tasks.
 */
export const taskBytesMax: number = 1_800 * 1024 * 1024;
/** The stored size of a task without its spec and labels. */
const taskOverheadBytes = 400;
/** A manager needs this much heap for a task while it replaces its rows with those of a snapshot. */
const heapBytesPerTask = 2_000;

export function requireRoomForNode(view: View): void {
  if (view.table("nodes").size < nodesMax) return;
  throw failure(
    "failed-precondition",
    `this node cannot join: the swarm has ${nodesMax} nodes, which is the maximum; remove the nodes that are down, or create a second swarm`,
  );
}

/** Throws if `spec` makes the tasks too large. A change that does not add to them always passes. */
export function requireRoomForTasks(view: View, spec: ServiceSpec, service: Service | null): void {
  const nodeCount = view.table("nodes").size;
  const sizeOf = (one: ServiceSpec): number => countWanted(one, nodeCount) * estimateTaskBytes(one);
  const addedBytes = sizeOf(spec) - (service === null ? 0 : sizeOf(service.spec));
  if (addedBytes <= 0) return;
  let bytes = addedBytes;
  for (const other of view.table("services").all()) bytes += sizeOf(other.spec);
  if (bytes <= taskBytesMax) return;
  throw failure(
    "invalid",
    `service ${spec.name} does not fit into the swarm: the tasks of all services would take ${toMib(bytes)} MiB in the managers' store, and at most ${toMib(taskBytesMax)} MiB are allowed. Each task stores a copy of its spec and labels, so use fewer replicas, or move large values to a config`,
  );
}

/** Returns the warnings of `docker info` on a manager with this heap limit. */
export function sizeWarnings(view: View, heapBytesMax: number): readonly string[] {
  const warnings: string[] = [];
  const tasks = view.table("tasks");
  let bytes = 0;
  for (const { id, spec } of view.table("services").all()) {
    bytes += tasks.count("service", id) * estimateTaskBytes(spec);
  }
  if (bytes > taskBytesMax) {
    warnings.push(
      `WARNING: The swarm's ${tasks.size} tasks, including ended ones, take about ${toMib(bytes)} MiB in the managers' store. Above ${toMib(taskBytesMax)} MiB, backups and the recovery of a manager can fail. Lower the swarm's task history limit.`,
    );
  }
  if (tasks.size * heapBytesPerTask > heapBytesMax) {
    warnings.push(
      `WARNING: The swarm's ${tasks.size} tasks can need ${toMib(tasks.size * heapBytesPerTask)} MiB of heap, and this daemon's limit is ${toMib(heapBytesMax)} MiB. Raise it with --max-old-space-size in the daemon's NODE_OPTIONS, or lower the swarm's task history limit.`,
    );
  }
  return [...warnings, ...ingressWarnings(view)];
}

/** A node gets its address a moment after it joins, so the warning depends on the subnet's size. */
function ingressWarnings(view: View): readonly string[] {
  const subnet = ingressNetwork(view)?.subnet;
  if (subnet === undefined) return [];
  // The first address, the last one and the gateway are reserved.
  const capacity = 2 ** (32 - Number(subnet.split("/")[1])) - 3;
  const { size } = view.table("nodes");
  if (size < capacity) return [];
  return [
    `WARNING: The ingress network ${subnet} has ${capacity} addresses, and the swarm has ${size} nodes. Each node, each service with a published port and each of its tasks needs one. Create the ingress network again with a larger subnet, or publish ports in host mode.`,
  ];
}

function countWanted(spec: ServiceSpec, nodeCount: number): number {
  const { mode } = withLargestCount(spec);
  if (mode.kind === "replicated") return mode.replicas;
  return mode.kind === "replicated-job" ? mode.totalCompletions : nodeCount;
}

const taskBytes = new WeakMap<ServiceSpec, number>();

/** JSON is slightly larger than the stored form. */
function estimateTaskBytes(spec: ServiceSpec): number {
  const bytes =
    taskBytes.get(spec) ??
    Buffer.byteLength(JSON.stringify([spec.task, spec.labels])) + taskOverheadBytes;
  taskBytes.set(spec, bytes);
  return bytes;
}

function toMib(bytes: number): number {
  return Math.ceil(bytes / 2 ** 20);
}
