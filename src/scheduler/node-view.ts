/** A node as placement sees it: its free resources and its tasks. */
import { after, type InstantMs } from "../lib/clock.ts";
import { subtractResources } from "../model/generic-resources.ts";
import type { Node } from "../model/node.ts";
import { parseAffinityRules } from "../model/placement-labels.ts";
import { portKey } from "../model/port.ts";
import { type GenericResource, noResources, type Resources } from "../model/resources.ts";
import { isSuspended, type Task } from "../model/task.ts";
import { isBefore, stateRank } from "../model/task-state.ts";

/** A failure on a node is held against it for so long (swarmkit scheduler/scheduler.go monitorFailures). */
export const failureMemoryMs: number = 5 * 60 * 1000;

export interface NodeView {
  readonly node: Node;
  /** Resources of its description, less the reservations of its active tasks; may be negative. */
  readonly free: Resources;
  /** The same of its generic resources. */
  readonly freeGeneric: readonly GenericResource[];
  /** Tasks on it that are meant to run and are not over. */
  readonly activeTasks: number;
  /** The same by service id. */
  readonly tasksOf: ReadonlyMap<string, number>;
  /** Names of the services that these tasks are of, lower-cased. */
  readonly services: ReadonlySet<string>;
  /** Names of services that these tasks are to be apart from. */
  readonly shunned: ReadonlySet<string>;
  /** Tasks that failed or were rejected there within `failureMemoryMs`, by `groupKey`. */
  readonly failuresOf: ReadonlyMap<string, number>;
  /** Ports that tasks have open on it for themselves, by portKey. */
  readonly hostPorts: ReadonlySet<string>;
  /** When the first of those failures is forgotten, and this view with it; null: never. */
  readonly goodUntil: InstantMs | null;
}

/** Tasks with the same key are alike: they are planned together, and their failures count together. */
export function groupKey(task: Pick<Task, "serviceId" | "specVersion">): string {
  return `${task.serviceId}/${task.specVersion}`;
}

/** The tasks of a node that has none, made once: a large cluster has many such nodes. */
const noTasks: Omit<NodeView, "node" | "free" | "freeGeneric"> = {
  activeTasks: 0,
  tasksOf: new Map(),
  services: new Set(),
  shunned: new Set(),
  failuresOf: new Map(),
  hostPorts: new Set(),
  goodUntil: null,
};

const firstOccupying = stateRank("assigned");
const lastOccupying = stateRank("running");

/** The view of a node with these tasks, which are all rows that name it. */
export function nodeViewOf(node: Node, tasks: Iterable<Task>, now: InstantMs): NodeView {
  const total = node.description?.resources ?? noResources;
  const rows = [...tasks];
  if (rows.length === 0) {
    return { node, free: total, freeGeneric: node.description?.genericResources ?? [], ...noTasks };
  }
  let { nanoCpus, memoryBytes } = total;
  const taken: GenericResource[] = [];
  let activeTasks = 0;
  const tasksOf = new Map<string, number>();
  const failuresOf = new Map<string, number>();
  const hostPorts = new Set<string>();
  const services = new Set<string>();
  const shunned = new Set<string>();
  let goodUntil: InstantMs | null = null;
  for (const task of rows) {
    if (task.attached !== undefined) continue;
    if (occupies(task)) {
      nanoCpus -= task.spec.reservations?.nanoCpus ?? 0;
      memoryBytes -= task.spec.reservations?.memoryBytes ?? 0;
      taken.push(...task.genericResources);
      for (const port of hostPortsOf(task)) hostPorts.add(port);
      // The suspended tasks of a node that has returned are about to continue.
      if (isMeantToRun(task) || (node.state !== "down" && isSuspended(task))) {
        activeTasks++;
        count(tasksOf, task.serviceId);
        services.add(task.serviceName.toLowerCase());
        for (const name of parseAffinityRules(task.serviceLabels).apart) shunned.add(name);
      }
    } else if (isFailure(task)) {
      const forgottenAt = after(task.status.appliedAt ?? task.status.at, failureMemoryMs);
      if (forgottenAt <= now) continue;
      count(failuresOf, groupKey(task));
      if (goodUntil === null || forgottenAt < goodUntil) goodUntil = forgottenAt;
    }
  }
  return {
    node,
    free: { nanoCpus, memoryBytes },
    freeGeneric: subtractResources(node.description?.genericResources ?? [], taken),
    activeTasks,
    tasksOf,
    services,
    shunned,
    failuresOf,
    hostPorts,
    goodUntil,
  };
}

/** The numbered ports that a task opens on its node, by portKey. */
export function hostPortsOf({ hostPorts }: Pick<Task, "hostPorts">): readonly string[] {
  return hostPorts.filter(({ published }) => published > 0).map(portKey);
}

/** True while the task holds its reservations on its node: assigned, and not over. */
export function occupies(task: Task): boolean {
  if (task.nodeId === null) return false;
  const rank = stateRank(task.status.state);
  return rank >= firstOccupying && rank <= lastOccupying;
}

/** True for a task that occupies its node and is meant to go on doing so: it counts when tasks are spread. */
export function isActive(task: Task): boolean {
  return occupies(task) && isMeantToRun(task);
}

function isMeantToRun(task: Task): boolean {
  return isBefore(task.desired, "shutdown");
}

export function isFailure(task: Task): boolean {
  return task.status.state === "failed" || task.status.state === "rejected";
}

export function count(counts: Map<string, number>, key: string): void {
  counts.set(key, (counts.get(key) ?? 0) + 1);
}
