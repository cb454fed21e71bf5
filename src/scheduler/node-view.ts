/** The scheduler's view of a node, with its free resources and task counts. */

import { after, type InstantMs } from "../lib/clock.ts";
import { findFreeDevices } from "../model/device-reservations.ts";
import { subtractResources } from "../model/generic-resources.ts";
import { allocatableResources, type Node } from "../model/node.ts";
import { parseAffinityRules } from "../model/placement-labels.ts";
import { portKey } from "../model/port.ts";
import type { GenericResource, NodeDevice, Resources } from "../model/resources.ts";
import { isSuspended, type Task } from "../model/task.ts";
import { isBefore, stateRank } from "../model/task-state.ts";

/**
 * How long a task failure counts against its node (monitorFailures in swarmkit's
 * scheduler/scheduler.go).
 */
export const failureWindowMs: number = 5 * 60 * 1000;

export interface NodeView {
  readonly node: Node;
  /** The node's resources minus its tasks' reservations. The values can be negative. */
  readonly free: Resources;
  /** The generic resources that are not assigned to a task. */
  readonly freeGeneric: readonly GenericResource[];
  /** The CDI devices that are not assigned to a task. */
  readonly freeDevices: readonly NodeDevice[];
  /** The number of tasks on the node that should be running and have not ended. */
  readonly activeTasks: number;
  /** The number of active tasks, by service ID. */
  readonly tasksByService: ReadonlyMap<string, number>;
  /** The lower-case names of the services that have active tasks on the node. */
  readonly services: ReadonlySet<string>;
  /** The names of the services with which the active tasks have anti-affinity. */
  readonly excludedServices: ReadonlySet<string>;
  /**
   * The number of tasks that failed or were rejected on the node within `failureWindowMs`, by
   * `groupKey`.
   */
  readonly failuresByGroup: ReadonlyMap<string, number>;
  /** The host-mode ports that tasks use on the node, as `portKey` strings. */
  readonly hostPorts: ReadonlySet<string>;
  /**
   * The time at which the oldest failure expires and this view becomes stale. Null if there are no
   * recent failures.
   */
  readonly validUntil: InstantMs | null;
}

/**
 * Returns the key of a task's group. Tasks in a group have the same spec, are planned together and
 * share failure counts.
 */
export function groupKey(
  task: Pick<Task, "serviceId" | "specVersion" | "oneOff"> & { readonly id?: string },
): string {
  if (task.oneOff !== undefined) return `one-off/${task.id}`;
  return `${task.serviceId}/${task.specVersion}`;
}

/** Shared values for nodes without tasks, which are common in a large cluster. */
const noTasks: Omit<NodeView, "node" | "free" | "freeGeneric" | "freeDevices"> = {
  activeTasks: 0,
  tasksByService: new Map(),
  services: new Set(),
  excludedServices: new Set(),
  failuresByGroup: new Map(),
  hostPorts: new Set(),
  validUntil: null,
};

const firstOccupying = stateRank("assigned");
const lastOccupying = stateRank("running");

/** Builds the view of a node. `tasks` must include all tasks that are assigned to it. */
export function buildNodeView(node: Node, tasks: Iterable<Task>, now: InstantMs): NodeView {
  const total = allocatableResources(node);
  const { genericResources = [], devices = [] } = node.description ?? {};
  const rows = [...tasks];
  if (rows.length === 0) {
    return { node, free: total, freeGeneric: genericResources, freeDevices: devices, ...noTasks };
  }
  let { nanoCpus, memoryBytes } = total;
  const assignedGeneric: GenericResource[] = [];
  let activeTasks = 0;
  const tasksByService = new Map<string, number>();
  const failuresByGroup = new Map<string, number>();
  const hostPorts = new Set<string>();
  const services = new Set<string>();
  const excludedServices = new Set<string>();
  let validUntil: InstantMs | null = null;
  for (const task of rows) {
    if (task.attached !== undefined) continue;
    if (occupiesNode(task)) {
      nanoCpus -= task.spec.reservations?.nanoCpus ?? 0;
      memoryBytes -= task.spec.reservations?.memoryBytes ?? 0;
      assignedGeneric.push(...task.genericResources);
      for (const port of hostPortKeys(task)) hostPorts.add(port);
      if (task.oneOff !== undefined) continue;
      // The suspended tasks of a node that has returned are about to resume.
      if (isMeantToRun(task) || (node.state !== "down" && isSuspended(task))) {
        activeTasks++;
        incrementCount(tasksByService, task.serviceId);
        services.add(task.serviceName.toLowerCase());
        for (const name of parseAffinityRules(task.serviceLabels).avoidedServices)
          excludedServices.add(name);
      }
    } else if (isFailure(task) && task.oneOff === undefined) {
      const expiresAt = after(task.status.appliedAt ?? task.status.at, failureWindowMs);
      if (expiresAt <= now) continue;
      incrementCount(failuresByGroup, groupKey(task));
      if (validUntil === null || expiresAt < validUntil) validUntil = expiresAt;
    }
  }
  return {
    node,
    free: { nanoCpus, memoryBytes },
    freeGeneric: subtractResources(genericResources, assignedGeneric),
    freeDevices: findFreeDevices(devices, assignedGeneric),
    activeTasks,
    tasksByService,
    services,
    excludedServices,
    failuresByGroup,
    hostPorts,
    validUntil,
  };
}

/** Returns a task's host-mode ports that have a fixed number, as `portKey` strings. */
export function hostPortKeys({ hostPorts }: Pick<Task, "hostPorts">): readonly string[] {
  return hostPorts.filter(({ published }) => published > 0).map(portKey);
}

/**
 * Returns whether the task holds its reservations on a node, which it does from assignment until it
 * ends.
 */
export function occupiesNode(task: Task): boolean {
  if (task.nodeId === null) return false;
  const rank = stateRank(task.status.state);
  return rank >= firstOccupying && rank <= lastOccupying;
}

/**
 * Returns whether the task occupies a node and should keep running. Only such tasks count for
 * spreading.
 */
export function isActive(task: Task): boolean {
  return occupiesNode(task) && isMeantToRun(task);
}

function isMeantToRun(task: Task): boolean {
  return isBefore(task.desired, "shutdown");
}

export function isFailure(task: Task): boolean {
  return task.status.state === "failed" || task.status.state === "rejected";
}

export function incrementCount(counts: Map<string, number>, key: string): void {
  counts.set(key, (counts.get(key) ?? 0) + 1);
}
