/**
 * The state of a node while a group of tasks is being placed. Its counts grow with each task that
 * is assigned to it.
 */
import { claimDevices, toResource } from "../model/device-reservations.ts";
import { claimResources, subtractResources } from "../model/generic-resources.ts";
import { allocatableResources, type Node } from "../model/node.ts";
import type { GenericResource, NodeDevice, Resources } from "../model/resources.ts";
import type { NodeView } from "./node-view.ts";
import type { TaskRequirements } from "./task-requirements.ts";

/**
 * A node with at least this many failures for the group ranks after nodes with fewer (maxFailures
 * in swarmkit's scheduler.go).
 */
const failuresMax = 5;

/** The node data that the filters evaluate. */
export interface Candidate {
  readonly node: Node;
  readonly free: Resources;
  readonly freeGeneric: readonly GenericResource[];
  readonly freeDevices: readonly NodeDevice[];
  /** The generic resources and devices of the task that was most recently placed on this node. */
  readonly assignedGeneric: readonly GenericResource[];
  /** Active tasks of the group's service. */
  readonly serviceTasks: number;
  /** Those of `serviceTasks` that do not count for spreading, because they are being replaced. */
  readonly leavingTasks: number;
  /** How many more tasks of the group replace a task of this node. */
  readonly vacancies: number;
  /** True if a task of the same job has just been on this node. */
  readonly isRecent: boolean;
  readonly activeTasks: number;
  /** The number of recent failures of the group's tasks on this node. */
  readonly failures: number;
  readonly hostPorts: ReadonlySet<string>;
  readonly services: ReadonlySet<string>;
  readonly excludedServices: ReadonlySet<string>;
}

/**
 * Creates the initial candidate for a node that has `serviceTasks` tasks of the group's service.
 */
export function createCandidate(
  view: NodeView,
  requirements: TaskRequirements,
  serviceTasks: number = view.tasksByService.get(requirements.serviceId) ?? 0,
): Candidate {
  const vacancies = requirements.vacancies?.get(view.node.id);
  return {
    node: view.node,
    free: view.free,
    freeGeneric: view.freeGeneric,
    freeDevices: view.freeDevices,
    assignedGeneric: [],
    serviceTasks,
    leavingTasks: Math.min(serviceTasks, vacancies?.leavingTasks ?? 0),
    vacancies: vacancies?.count ?? 0,
    isRecent: requirements.recentNodeIds?.has(view.node.id) === true,
    activeTasks: view.activeTasks,
    failures: Math.max(
      view.failuresByGroup.get(requirements.groupKey) ?? 0,
      requirements.failuresByNode.get(view.node.id) ?? 0,
    ),
    hostPorts: view.hostPorts,
    services: view.services,
    excludedServices: view.excludedServices,
  };
}

/** Returns the candidate after one more task of the group is placed on it. */
export function withTask(candidate: Candidate, requirements: TaskRequirements): Candidate {
  const assignedGeneric =
    claimResources(candidate.freeGeneric, requirements.genericReservations) ?? [];
  const { node, freeDevices } = candidate;
  const { claimed } = claimDevices(
    requirements.devices,
    node.description?.devices ?? [],
    freeDevices,
  );
  return {
    ...candidate,
    assignedGeneric: [...assignedGeneric, ...claimed.map(toResource)],
    freeDevices: freeDevices.filter((device) => !claimed.includes(device)),
    freeGeneric: subtractResources(candidate.freeGeneric, assignedGeneric),
    free: {
      nanoCpus: candidate.free.nanoCpus - requirements.reservations.nanoCpus,
      memoryBytes: candidate.free.memoryBytes - requirements.reservations.memoryBytes,
    },
    serviceTasks: candidate.serviceTasks + 1,
    vacancies: Math.max(0, candidate.vacancies - 1),
    activeTasks: candidate.activeTasks + 1,
    hostPorts:
      requirements.hostPorts.length === 0
        ? candidate.hostPorts
        : new Set([...candidate.hostPorts, ...requirements.hostPorts]),
    // A service can have anti-affinity with itself.
    services: requirements.affinity.avoidedServices.includes(requirements.serviceName)
      ? new Set([...candidate.services, requirements.serviceName])
      : candidate.services,
  };
}

export type NodeOrder = (a: Candidate, b: Candidate) => boolean;

/** Returns the order in which nodes are chosen for a group's tasks. */
export function getNodeOrder({ affinity }: TaskRequirements): NodeOrder {
  return affinity.binpack ? packsBefore : ranksBefore;
}

/**
 * The bin-packing order. Returns true if `a` is fuller than `b`, first by reservations and then by
 * task count.
 */
function packsBefore(a: Candidate, b: Candidate): boolean {
  const difference =
    failureRank(a) - failureRank(b) ||
    reservedShare(b) - reservedShare(a) ||
    b.activeTasks - a.activeTasks;
  return difference === 0 ? a.node.id < b.node.id : difference < 0;
}

/** Returns the reserved fraction of CPU or memory, whichever is larger. */
export function reservedShare({ node, free }: Candidate): number {
  const total = allocatableResources(node);
  const share = (available: number, capacity: number): number =>
    capacity > 0 ? 1 - available / capacity : 0;
  return Math.max(share(free.nanoCpus, total.nanoCpus), share(free.memoryBytes, total.memoryBytes));
}

/**
 * Returns true if `a` is preferred over `b`. It compares repeated failures, then the service's task
 * count, and lower is better. Next comes a node with a vacancy, and then one with fewer tasks in all.
 * The node ID breaks ties, so that every manager makes the same choice.
 */
export function ranksBefore(a: Candidate, b: Candidate): boolean {
  const difference =
    failureRank(a) - failureRank(b) ||
    spreadCount(a) - spreadCount(b) ||
    stayingTasks(a) - stayingTasks(b) ||
    Math.sign(b.vacancies) - Math.sign(a.vacancies) ||
    (a.vacancies > 0 ? 0 : a.activeTasks - b.activeTasks);
  return difference === 0 ? a.node.id < b.node.id : difference < 0;
}

/**
 * Returns true if the node has no tasks of the service and no repeated failures. Such a node ranks
 * before all others.
 */
export function isFirstChoice(candidate: Candidate): boolean {
  return spreadCount(candidate) === 0 && failureRank(candidate) === 0;
}

/** Returns the number of the service's tasks that count for spreading. */
export function spreadCount(candidate: Candidate): number {
  return Math.max(stayingTasks(candidate), Number(candidate.isRecent));
}

function stayingTasks({ serviceTasks, leavingTasks }: Candidate): number {
  return serviceTasks - leavingTasks;
}

/** Returns the failure count for ranking. Counts below `failuresMax` are ignored. */
function failureRank(candidate: Candidate): number {
  return candidate.failures >= failuresMax ? candidate.failures : 0;
}
