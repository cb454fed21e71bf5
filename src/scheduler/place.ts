/** Chooses a node for each pending task, or explains why there is none. It has no side effects. */

import { present } from "../lib/assert.ts";
import { eachInSteps, filterInSteps, runToCompletion, type Steps } from "../lib/steps.ts";
import { isAvoided } from "../model/node-conditions.ts";
import { parseAffinityRules } from "../model/placement-labels.ts";
import type { GenericResource } from "../model/resources.ts";
import type { Task } from "../model/task.ts";
import type { TaskError } from "../model/task-reason.ts";
import { orderByAffinity } from "./affinity-order.ts";
import { type Candidate, createCandidate, isFirstChoice, withTask } from "./candidate.ts";
import { buildDecisionTree } from "./decision-tree.ts";
import { noSuitableNode, summarizeRejections } from "./explain.ts";
import { findRejectingFilter } from "./filters.ts";
import { buildPoolTree, type PoolTree } from "./node-pool.ts";
import { groupKey, type NodeView } from "./node-view.ts";
import { ServiceTasks } from "./service-tasks.ts";
import { requirementsKey, type TaskRequirements, taskRequirements } from "./task-requirements.ts";
import { countVacancies, matchPlaces, type PendingTask } from "./vacancies.ts";

export interface Placement {
  readonly taskId: string;
  readonly nodeId: string;
  /** The node's generic resources that are assigned to the task. */
  readonly genericResources: readonly GenericResource[];
}
type Place = Omit<Placement, "taskId">;
export interface Unplaced extends TaskError {
  readonly taskId: string;
}
export interface ScheduleResult {
  readonly placements: readonly Placement[];
  readonly unplaced: readonly Unplaced[];
}

/**
 * Places tasks in three phases:
 * 1. Tasks that already have a node (global services) are checked against that node.
 * 2. Tasks return to the node that has their data, or on which they slept, if it passes the filters.
 * 3. The rest are placed by group (service and spec version), in order of first appearance. Each
 *    group sees the resources that earlier groups took.
 */
export function schedule(
  tasks: readonly PendingTask[],
  nodes: readonly NodeView[],
): ScheduleResult {
  return runToCompletion(scheduleInSteps(tasks, nodes));
}

export function* scheduleInSteps(
  tasks: readonly PendingTask[],
  nodes: readonly NodeView[],
): Steps<ScheduleResult> {
  // One task per group is enough, because the plan needs only their common fields.
  const representativeTasks = new Map<string, Task>();
  yield* eachInSteps(tasks, (task) => representativeTasks.set(groupKey(task), task));
  const plan = new Plan([...representativeTasks.values()], nodes);
  yield* eachInSteps(tasks, (task) => {
    if (task.nodeId !== null) plan.placeOnAssignedNode(task, task.nodeId);
  });
  const rest = yield* filterInSteps(
    tasks,
    (task) => task.nodeId === null && !plan.placeOnFormerNode(task),
  );
  for (const group of yield* orderByAffinity(yield* groupTasks(rest))) {
    yield* plan.spread(group);
    yield;
  }
  return plan;
}

function* groupTasks(tasks: readonly Task[]): Steps<readonly (readonly Task[])[]> {
  const groups = new Map<string, Task[]>();
  yield* eachInSteps(tasks, (task) => {
    const key = groupKey(task);
    const group = groups.get(key);
    if (group === undefined) groups.set(key, [task]);
    else group.push(task);
  });
  return [...groups.values()];
}

/**
 * Returns the service names in the affinity rules of pending tasks and in the anti-affinity rules
 * of placed tasks.
 */
function servicesInAffinityRules(
  tasks: readonly Task[],
  nodes: readonly NodeView[],
): ReadonlySet<string> {
  const names = new Set<string>();
  for (const { excludedServices } of nodes) for (const name of excludedServices) names.add(name);
  for (const { serviceLabels } of tasks) {
    const { requiredServices, avoidedServices } = parseAffinityRules(serviceLabels);
    for (const name of requiredServices) names.add(name);
    for (const name of avoidedServices) names.add(name);
  }
  return names;
}

class Plan implements ScheduleResult {
  readonly placements: Placement[] = [];
  readonly unplaced: Unplaced[] = [];
  /**
   * The nodes, including the placements made so far. Their `tasksByService` maps are not updated.
   */
  readonly #nodes: Map<string, NodeView>;
  readonly #services: ServiceTasks;
  /** One pool tree for each kind of task, created on first use. */
  readonly #pools = new Map<string, PoolTree>();
  /** The services that appear in an affinity or anti-affinity rule. */
  readonly #servicesInRules: ReadonlySet<string>;
  readonly #hasAvoidedNodes: boolean;

  constructor(tasks: readonly Task[], nodes: readonly NodeView[]) {
    this.#nodes = new Map(nodes.map((view) => [view.node.id, view]));
    this.#services = new ServiceTasks(tasks, nodes);
    this.#servicesInRules = servicesInAffinityRules(tasks, nodes);
    this.#hasAvoidedNodes = nodes.some(({ node }) => isAvoided(node));
  }

  placeOnAssignedNode(task: Task, nodeId: string): void {
    const view = this.#nodes.get(nodeId);
    if (view === undefined) {
      this.unplaced.push({ taskId: task.id, error: `node ${nodeId} is no longer in the cluster` });
      return;
    }
    const requirements = taskRequirements(task);
    const candidate = this.#toCandidate(view, requirements);
    if (findRejectingFilter(requirements, candidate) === null) {
      this.#assign(task, withTask(candidate, requirements), requirements);
    } else {
      this.unplaced.push({
        taskId: task.id,
        ...summarizeRejections(requirements, [candidate]),
      });
    }
  }

  /**
   * Places a task on the node that has its data, or else on its node before a sleep. Returns false
   * if there is no such node or a filter rejects it.
   */
  placeOnFormerNode(task: Task): boolean {
    const nodeId = task.data?.nodeId ?? task.lastNodeId;
    const view = nodeId === undefined ? undefined : this.#nodes.get(nodeId);
    if (view === undefined || (task.data === undefined && isAvoided(view.node))) return false;
    const requirements = taskRequirements(task);
    const candidate = this.#toCandidate(view, requirements);
    if (findRejectingFilter(requirements, candidate) !== null) return false;
    this.#assign(task, withTask(candidate, requirements), requirements);
    return true;
  }

  /** Places the tasks of one group. Avoided nodes get only those that fit nowhere else. */
  *spread(group: readonly Task[]): Steps {
    const failures = ({ pastFailures }: Task): number => pastFailures?.length ?? 0;
    // The tasks differ only in their slots' past failures. The task with the most failures
    // represents the group.
    let [representative] = group;
    yield* eachInSteps(group, (task) => {
      if (representative === undefined || failures(task) > failures(representative))
        representative = task;
    });
    if (representative === undefined) return;
    const requirements = taskRequirements(representative);
    const rest = this.#hasAvoidedNodes
      ? yield* this.#placeEach(group, { ...requirements, skipsAvoidedNodes: true })
      : group;
    const unplaced = rest.length === 0 ? rest : yield* this.#placeEach(rest, requirements);
    if (unplaced.length === 0) return;
    // No further task of the group can be placed, so the reason is the same for all of them.
    const error = noSuitableNode(requirements, this.#candidates(requirements));
    yield* eachInSteps(unplaced, (task) => this.unplaced.push({ taskId: task.id, ...error }));
  }

  /** Places the tasks that fit, and returns the others. */
  *#placeEach(tasks: readonly PendingTask[], common: TaskRequirements): Steps<readonly Task[]> {
    const vacancies = yield* countVacancies(tasks);
    const requirements = { ...common, vacancies, recentNodeIds: tasks[0]?.recentNodeIds };
    const usesPools = this.#canUsePools(requirements);
    const tree = buildDecisionTree({
      requirements,
      trackedNodes: usesPools
        ? this.#nodesUsedByGroup(requirements)
        : this.#candidates(requirements),
      pools: usesPools ? this.#poolsFor(requirements) : null,
      toCandidate: (view) => this.#toCandidate(view, requirements),
    });
    const places: Place[] = [];
    yield* eachInSteps(tasks, () => {
      const chosen = tree.place();
      if (chosen !== null) places.push(this.#occupy(chosen, requirements));
    });
    tree.releaseNodes();
    const matched = (yield* matchPlaces(tasks, places)).values();
    return yield* filterInSteps(tasks, ({ id }) => {
      const place = matched.next().value;
      if (place !== undefined) this.placements.push({ taskId: id, ...place });
      return place === undefined;
    });
  }

  /**
   * Returns whether the group can use the pools, which support neither bin-packing nor affinity
   * rules.
   */
  #canUsePools({
    affinity: { binpack, requiredServices, avoidedServices },
    serviceName,
  }: TaskRequirements): boolean {
    return (
      !binpack &&
      requiredServices.length + avoidedServices.length === 0 &&
      !this.#servicesInRules.has(serviceName)
    );
  }

  /**
   * Returns the nodes that have tasks, vacancies or repeated failures of the group. The order of the
   * pools does not apply to them.
   */
  #nodesUsedByGroup(requirements: TaskRequirements): readonly Candidate[] {
    const active = this.#services.activeByNode(requirements);
    const failures = this.#services.failuresByNode(requirements);
    const ids = new Set([
      ...active.keys(),
      ...failures.keys(),
      ...requirements.failuresByNode.keys(),
      ...(requirements.vacancies?.keys() ?? []),
      ...(requirements.recentNodeIds ?? []),
    ]);
    return [...ids]
      .flatMap((id) => this.#nodes.get(id) ?? [])
      .map((view) => this.#toCandidate(view, requirements))
      .filter((candidate) => candidate.vacancies > 0 || !isFirstChoice(candidate));
  }

  #poolsFor(requirements: TaskRequirements): PoolTree {
    const kind = requirementsKey(requirements);
    const cached = this.#pools.get(kind);
    if (cached !== undefined) return cached;
    const pools = buildPoolTree([...this.#nodes.values()], requirements.spreadOver, this.#nodes);
    this.#pools.set(kind, pools);
    return pools;
  }

  #candidates(requirements: TaskRequirements): readonly Candidate[] {
    return [...this.#nodes.values()].map((view) => this.#toCandidate(view, requirements));
  }

  #toCandidate(view: NodeView, requirements: TaskRequirements): Candidate {
    const active = this.#services.activeByNode(requirements).get(view.node.id);
    return createCandidate(view, requirements, active ?? 0);
  }

  #assign(task: Task, updated: Candidate, requirements: TaskRequirements): void {
    this.placements.push({ taskId: task.id, ...this.#occupy(updated, requirements) });
  }

  /** Records one more task on a node. `updated` is the candidate with the task already added. */
  #occupy(updated: Candidate, requirements: TaskRequirements): Place {
    const nodeId = updated.node.id;
    const view = present(this.#nodes.get(nodeId), `the view of node ${nodeId}`);
    this.#services.setActive(requirements, nodeId, updated.serviceTasks);
    this.#nodes.set(nodeId, {
      ...view,
      free: updated.free,
      freeGeneric: updated.freeGeneric,
      freeDevices: updated.freeDevices,
      activeTasks: updated.activeTasks,
      hostPorts: updated.hostPorts,
      ...this.#updatedAffinity(view, requirements),
    });
    return { nodeId, genericResources: updated.assignedGeneric };
  }

  /**
   * Returns the node's updated affinity data. It tracks only the services that appear in a rule.
   */
  #updatedAffinity(
    { services, excludedServices }: NodeView,
    { serviceName, affinity: { avoidedServices } }: TaskRequirements,
  ): Pick<NodeView, "services" | "excludedServices"> {
    return {
      services: this.#servicesInRules.has(serviceName)
        ? new Set([...services, serviceName])
        : services,
      excludedServices:
        avoidedServices.length > 0
          ? new Set([...excludedServices, ...avoidedServices])
          : excludedServices,
    };
  }
}
