/** Chooses a node for each waiting task, or says why there is none. A pure function. */

import { present } from "../lib/assert.ts";
import { eachInSteps, filterInSteps, finish, type Steps } from "../lib/steps.ts";
import { parseAffinityRules } from "../model/placement-labels.ts";
import type { GenericResource } from "../model/resources.ts";
import type { Task } from "../model/task.ts";
import { type Candidate, createCandidate, isFirstChoice, withTask } from "./candidate.ts";
import { decisionTreeOf } from "./decision-tree.ts";
import { explainRefusals, noSuitableNode } from "./explain.ts";
import { refusingFilter } from "./filters.ts";
import { type PoolTree, poolTreeOf } from "./node-pool.ts";
import { groupKey, type NodeView } from "./node-view.ts";
import { ServiceTasks } from "./service-tasks.ts";
import { kindOf, requirementsOf, type TaskRequirements } from "./task-requirements.ts";

export interface Placement {
  readonly taskId: string;
  readonly nodeId: string;
  /** The node's generic resources that the task is given. */
  readonly genericResources: readonly GenericResource[];
}
export interface ScheduleResult {
  readonly placements: readonly Placement[];
  readonly unplaced: readonly { readonly taskId: string; readonly reason: string }[];
}

/**
 * Places the tasks. Those that name a node already (global services) are held against that node, before all others.
 * Then tasks return to the node that has their data, if it admits them.
 * The rest is planned group by group (service and spec version), in the order in which each group's first task comes;
 * what one group takes, the next one finds taken.
 */
export function schedule(tasks: readonly Task[], nodes: readonly NodeView[]): ScheduleResult {
  return finish(scheduleInSteps(tasks, nodes));
}

export function* scheduleInSteps(
  tasks: readonly Task[],
  nodes: readonly NodeView[],
): Steps<ScheduleResult> {
  // The plan needs only what the tasks of a group have in common.
  const examples = new Map<string, Task>();
  yield* eachInSteps(tasks, (task) => examples.set(groupKey(task), task));
  const plan = new Plan([...examples.values()], nodes);
  yield* eachInSteps(tasks, (task) => {
    if (task.nodeId !== null) plan.confirm(task, task.nodeId);
  });
  const rest = yield* filterInSteps(
    tasks,
    (task) => task.nodeId === null && !plan.placeWithData(task),
  );
  for (const group of companyLast(yield* groupsOf(rest))) {
    yield* plan.spread(group);
    yield;
  }
  return plan;
}

function* groupsOf(tasks: readonly Task[]): Steps<readonly (readonly Task[])[]> {
  const groups = new Map<string, Task[]>();
  yield* eachInSteps(tasks, (task) => {
    const key = groupKey(task);
    const group = groups.get(key);
    if (group === undefined) groups.set(key, [task]);
    else group.push(task);
  });
  return [...groups.values()];
}

/** Groups that are to be near another service come behind it. */
function companyLast(groups: readonly (readonly Task[])[]): readonly (readonly Task[])[] {
  const near = new Map<string, readonly string[]>();
  for (const [task] of groups) {
    const names = task === undefined ? [] : parseAffinityRules(task.serviceLabels).near;
    if (task !== undefined && names.length > 0) near.set(task.serviceName.toLowerCase(), names);
  }
  if (near.size === 0) return groups;
  const depthOf = (name: string, seen: readonly string[]): number => {
    const others = (near.get(name) ?? []).filter((other) => !seen.includes(other));
    return others.reduce(
      (depth, other) => Math.max(depth, 1 + depthOf(other, [...seen, other])),
      0,
    );
  };
  const depth = ([task]: readonly Task[]): number => {
    const name = task?.serviceName.toLowerCase() ?? "";
    return depthOf(name, [name]);
  };
  return groups.toSorted((a, b) => depth(a) - depth(b));
}

/** Names of services that a waiting task is to be near to or apart from, or a task on a node apart from. */
function namedBy(tasks: readonly Task[], nodes: readonly NodeView[]): ReadonlySet<string> {
  const names = new Set<string>();
  for (const { shunned } of nodes) for (const name of shunned) names.add(name);
  for (const { serviceLabels } of tasks) {
    const { near, apart } = parseAffinityRules(serviceLabels);
    for (const name of near) names.add(name);
    for (const name of apart) names.add(name);
  }
  return names;
}

class Plan implements ScheduleResult {
  readonly placements: Placement[] = [];
  readonly unplaced: { readonly taskId: string; readonly reason: string }[] = [];
  /** The nodes with what this plan has put on them so far; their `tasksOf` stays as it was. */
  readonly #nodes: Map<string, NodeView>;
  readonly #services: ServiceTasks;
  /** One for each kind of task, made when the first comes. */
  readonly #pools = new Map<string, PoolTree>();
  /** Services whose tasks on a node decide on others. */
  readonly #named: ReadonlySet<string>;

  constructor(tasks: readonly Task[], nodes: readonly NodeView[]) {
    this.#nodes = new Map(nodes.map((view) => [view.node.id, view]));
    this.#services = new ServiceTasks(tasks, nodes);
    this.#named = namedBy(tasks, nodes);
  }

  confirm(task: Task, nodeId: string): void {
    const view = this.#nodes.get(nodeId);
    if (view === undefined) {
      this.unplaced.push({ taskId: task.id, reason: `node ${nodeId} is no longer in the cluster` });
      return;
    }
    const requirements = requirementsOf(task);
    const candidate = this.#candidateOf(view, requirements);
    if (refusingFilter(requirements, candidate) === null) {
      this.#assign(task, withTask(candidate, requirements), requirements);
    } else {
      this.unplaced.push({ taskId: task.id, reason: explainRefusals(requirements, [candidate]) });
    }
  }

  /** Places a task on the node that has its data. Returns false if there is none, or if a filter refuses it. */
  placeWithData(task: Task): boolean {
    const view = task.data === undefined ? undefined : this.#nodes.get(task.data.nodeId);
    if (view === undefined) return false;
    const requirements = requirementsOf(task);
    const candidate = this.#candidateOf(view, requirements);
    if (refusingFilter(requirements, candidate) !== null) return false;
    this.#assign(task, withTask(candidate, requirements), requirements);
    return true;
  }

  /** Tasks of one group. */
  *spread(group: readonly Task[]): Steps {
    const failures = ({ pastFailures }: Task): number => pastFailures?.length ?? 0;
    // These tasks differ only in their slots' past failures: the one with the most stands for all.
    let [first] = group;
    yield* eachInSteps(group, (task) => {
      if (first === undefined || failures(task) > failures(first)) first = task;
    });
    if (first === undefined) return;
    const requirements = requirementsOf(first);
    const isIndexed = this.#isIndexed(requirements);
    const tree = decisionTreeOf({
      requirements,
      known: isIndexed ? this.#knownTo(requirements) : this.#candidates(requirements),
      pools: isIndexed ? this.#poolsFor(requirements) : null,
      candidateOf: (view) => this.#candidateOf(view, requirements),
    });
    let reason: string | null = null;
    yield* eachInSteps(group, (task) => {
      const chosen = tree.place();
      if (chosen === null) {
        // The same for all that are left: nothing is placed any more.
        reason ??= noSuitableNode(requirements, this.#candidates(requirements));
        this.unplaced.push({ taskId: task.id, reason });
      } else {
        this.#assign(task, chosen, requirements);
      }
    });
    tree.end();
  }

  /** Pools are in the order of spreading, and know nothing of other services. */
  #isIndexed({ company: { isPacked, near, apart }, serviceName }: TaskRequirements): boolean {
    return !isPacked && near.length + apart.length === 0 && !this.#named.has(serviceName);
  }

  /** Nodes that rank behind those that the group has not tried. */
  #knownTo(requirements: TaskRequirements): readonly Candidate[] {
    const active = this.#services.activeOf(requirements);
    const failures = this.#services.failuresOf(requirements);
    if (active.size + failures.size + requirements.failuresOn.size === 0) return [];
    const ids = new Set([...active.keys(), ...failures.keys(), ...requirements.failuresOn.keys()]);
    return [...ids]
      .flatMap((id) => this.#nodes.get(id) ?? [])
      .map((view) => this.#candidateOf(view, requirements))
      .filter((candidate) => !isFirstChoice(candidate));
  }

  #poolsFor(requirements: TaskRequirements): PoolTree {
    const kind = kindOf(requirements);
    const known = this.#pools.get(kind);
    if (known !== undefined) return known;
    const pools = poolTreeOf([...this.#nodes.values()], requirements.spreadOver, this.#nodes);
    this.#pools.set(kind, pools);
    return pools;
  }

  #candidates(requirements: TaskRequirements): readonly Candidate[] {
    return [...this.#nodes.values()].map((view) => this.#candidateOf(view, requirements));
  }

  #candidateOf(view: NodeView, requirements: TaskRequirements): Candidate {
    const active = this.#services.activeOf(requirements).get(view.node.id);
    return createCandidate(view, requirements, active ?? 0);
  }

  /** `loaded` is the node with the task on it. */
  #assign(task: Task, loaded: Candidate, requirements: TaskRequirements): void {
    const nodeId = loaded.node.id;
    const view = present(this.#nodes.get(nodeId), `the view of node ${nodeId}`);
    this.placements.push({ taskId: task.id, nodeId, genericResources: loaded.given });
    this.#services.setActive(requirements, nodeId, loaded.serviceTasks);
    this.#nodes.set(nodeId, {
      ...view,
      free: loaded.free,
      freeGeneric: loaded.freeGeneric,
      activeTasks: loaded.activeTasks,
      hostPorts: loaded.hostPorts,
      ...this.#companyOn(view, requirements),
    });
  }

  /** Kept up only where a waiting task asks for it. */
  #companyOn(
    { services, shunned }: NodeView,
    { serviceName, company: { apart } }: TaskRequirements,
  ): Pick<NodeView, "services" | "shunned"> {
    return {
      services: this.#named.has(serviceName) ? new Set([...services, serviceName]) : services,
      shunned: apart.length > 0 ? new Set([...shunned, ...apart]) : shunned,
    };
  }
}
