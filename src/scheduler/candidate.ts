/** A node while one group is placed: its counts grow with every task it is given. */
import { claimResources, subtractResources } from "../model/generic-resources.ts";
import type { Node } from "../model/node.ts";
import { type GenericResource, noResources, type Resources } from "../model/resources.ts";
import type { NodeView } from "./node-view.ts";
import type { TaskRequirements } from "./task-requirements.ts";

/** From so many failures of the group on a node, nodes with fewer come first (swarmkit scheduler.go maxFailures). */
const failuresMax = 5;

/** A node as the filters see it. */
export interface Candidate {
  readonly node: Node;
  readonly free: Resources;
  readonly freeGeneric: readonly GenericResource[];
  /** Generic resources that the task placed last on it was given. */
  readonly given: readonly GenericResource[];
  /** Active tasks of the group's service. */
  readonly serviceTasks: number;
  readonly activeTasks: number;
  /** Recent failures of the group. */
  readonly failures: number;
  readonly hostPorts: ReadonlySet<string>;
  readonly services: ReadonlySet<string>;
  readonly shunned: ReadonlySet<string>;
}

/** The node as the group finds it, with so many tasks of its service. */
export function candidateOf(
  view: NodeView,
  requirements: TaskRequirements,
  serviceTasks: number = view.tasksOf.get(requirements.serviceId) ?? 0,
): Candidate {
  return {
    node: view.node,
    free: view.free,
    freeGeneric: view.freeGeneric,
    given: [],
    serviceTasks,
    activeTasks: view.activeTasks,
    failures: Math.max(
      view.failuresOf.get(requirements.groupKey) ?? 0,
      requirements.failuresOn.get(view.node.id) ?? 0,
    ),
    hostPorts: view.hostPorts,
    services: view.services,
    shunned: view.shunned,
  };
}

/** The node with one more task of the group. */
export function withTask(candidate: Candidate, requirements: TaskRequirements): Candidate {
  const given = claimResources(candidate.freeGeneric, requirements.genericReservations) ?? [];
  return {
    ...candidate,
    given,
    freeGeneric: subtractResources(candidate.freeGeneric, given),
    free: {
      nanoCpus: candidate.free.nanoCpus - requirements.reservations.nanoCpus,
      memoryBytes: candidate.free.memoryBytes - requirements.reservations.memoryBytes,
    },
    serviceTasks: candidate.serviceTasks + 1,
    activeTasks: candidate.activeTasks + 1,
    hostPorts:
      requirements.hostPorts.length === 0
        ? candidate.hostPorts
        : new Set([...candidate.hostPorts, ...requirements.hostPorts]),
    // A service may be apart from itself.
    services: requirements.company.apart.includes(requirements.serviceName)
      ? new Set([...candidate.services, requirements.serviceName])
      : candidate.services,
  };
}

export type Order = (a: Candidate, b: Candidate) => boolean;

/** The order in which a group's tasks take nodes. */
export function orderFor({ company }: TaskRequirements): Order {
  return company.isPacked ? packsBefore : ranksBefore;
}

/** True when `a` is fuller by its reservations, then by its tasks: bin-packing. */
function packsBefore(a: Candidate, b: Candidate): boolean {
  const difference =
    failureRank(a) - failureRank(b) ||
    reservedShare(b) - reservedShare(a) ||
    b.activeTasks - a.activeTasks;
  return difference === 0 ? a.node.id < b.node.id : difference < 0;
}

/** The larger of the shares of processors and memory that are reserved. */
export function reservedShare({ node, free }: Candidate): number {
  const total = node.description?.resources ?? noResources;
  const share = (left: number, all: number): number => (all > 0 ? 1 - left / all : 0);
  return Math.max(share(free.nanoCpus, total.nanoCpus), share(free.memoryBytes, total.memoryBytes));
}

/**
 * True when a task goes to `a` rather than to `b`: one of them failed often and `a` less, then fewer tasks of the
 * service, then fewer tasks in all, then the lower id, so that every manager decides alike.
 */
export function ranksBefore(a: Candidate, b: Candidate): boolean {
  const difference =
    failureRank(a) - failureRank(b) ||
    a.serviceTasks - b.serviceTasks ||
    a.activeTasks - b.activeTasks;
  return difference === 0 ? a.node.id < b.node.id : difference < 0;
}

/** True for a node that comes before all that have tasks or many failures of the group. */
export function isUntried(candidate: Candidate): boolean {
  return candidate.serviceTasks === 0 && failureRank(candidate) === 0;
}

/** A few failures say nothing. */
function failureRank(candidate: Candidate): number {
  return candidate.failures >= failuresMax ? candidate.failures : 0;
}
