/**
 * Plans moves of running tasks to even out their distribution after nodes have joined or returned.
 */
import type { Steps } from "../lib/steps.ts";
import type { Task } from "../model/task.ts";
import { type Candidate, createCandidate, withTask } from "./candidate.ts";
import { labelValue } from "./constraint.ts";
import { findRejectingFilter } from "./filters.ts";
import type { NodeView } from "./node-view.ts";
import { type TaskRequirements, taskRequirements } from "./task-requirements.ts";

export interface PlannedMove {
  readonly task: Task;
  readonly from: string;
  readonly to: string;
  /** For example, "worker-1 has 4 tasks of the service, worker-2 has 0". */
  readonly reason: string;
}

/** The movable tasks of one service and spec, and how many of them may move at a time. */
export interface MovableTasks {
  readonly tasks: readonly Task[];
  readonly max: number;
}

/**
 * Plans up to `max` moves. It balances a service's tasks across its spread label values, then
 * across nodes, and then balances the nodes' total task counts. Each move reduces the first of
 * these differences that is at least 2, so rebalancing terminates.
 */
export function* planMoves(
  services: readonly MovableTasks[],
  nodes: readonly NodeView[],
  max: number,
): Steps<readonly PlannedMove[]> {
  const views = new Map(nodes.map((view) => [view.node.id, view]));
  const moves: PlannedMove[] = [];
  for (const { tasks, max: serviceMax } of services) {
    const remaining = new Set(tasks);
    while (moves.length < max && tasks.length - remaining.size < serviceMax) {
      yield;
      const move = bestMove([...remaining], views);
      if (move === null) break;
      moves.push(move.planned);
      remaining.delete(move.planned.task);
      for (const { node, ...changed } of [move.from, move.to]) {
        const view = views.get(node.id);
        if (view === undefined) continue;
        const tasksByService = new Map(view.tasksByService).set(
          move.planned.task.serviceId,
          changed.serviceTasks,
        );
        views.set(node.id, { ...view, ...changed, tasksByService });
      }
    }
  }
  return moves;
}

/**
 * A node with the counts that are compared: the service's tasks under each of its label values, the
 * service's tasks on the node, and all tasks on the node.
 */
interface RatedNode {
  readonly candidate: Candidate;
  /** For each spread level, the JSON-encoded label values from the top level down to that level. */
  readonly places: readonly string[];
  readonly counts: readonly number[];
}
interface MoveResult {
  readonly planned: PlannedMove;
  /** The source and target nodes after the move. */
  readonly from: Candidate;
  readonly to: Candidate;
}

function bestMove(tasks: readonly Task[], views: ReadonlyMap<string, NodeView>): MoveResult | null {
  const [first] = tasks;
  if (first === undefined) return null;
  const requirements = { ...taskRequirements(first), skipsAvoidedNodes: true };
  const rated = rateNodes(requirements, [...views.values()]);
  const targets = findTargets(requirements, rated);
  const byNode = new Map(tasks.toReversed().map((task) => [task.nodeId, task]));
  const sources = rated
    .filter(({ candidate }) => byNode.has(candidate.node.id))
    .sort((a, b) => compare(b.counts, a.counts));
  for (const from of sources) {
    const task = byNode.get(from.candidate.node.id);
    const to = targets.find((target) => moveReason(from, target) !== null);
    if (task === undefined || to === undefined) continue;
    return {
      planned: {
        task,
        from: from.candidate.node.id,
        to: to.candidate.node.id,
        reason: moveReason(from, to) ?? "",
      },
      // The task's resources on the source node are released only after its replacement is running.
      from: {
        ...from.candidate,
        serviceTasks: from.candidate.serviceTasks - 1,
        activeTasks: from.candidate.activeTasks - 1,
      },
      to: withTask(to.candidate, requirements),
    };
  }
  return null;
}

function rateNodes(
  requirements: TaskRequirements,
  views: readonly NodeView[],
): readonly RatedNode[] {
  const totals = new Map<string, number>();
  const placed = views.map((view) => {
    const candidate = createCandidate(view, requirements);
    const values = requirements.spreadOver.map((label) => labelValue(label, view.node) ?? "");
    const labelPaths = values.map((_, depth) => JSON.stringify(values.slice(0, depth + 1)));
    for (const labelPath of labelPaths) {
      totals.set(labelPath, (totals.get(labelPath) ?? 0) + candidate.serviceTasks);
    }
    return { candidate, places: labelPaths };
  });
  return placed.map(({ candidate, places: labelPaths }) => ({
    candidate,
    places: labelPaths,
    counts: [
      ...labelPaths.map((labelPath) => totals.get(labelPath) ?? 0),
      candidate.serviceTasks,
      candidate.activeTasks,
    ],
  }));
}

/**
 * Returns the best target for each combination of label values, emptiest first. Nodes on which the
 * service recently failed are excluded.
 */
function findTargets(
  requirements: TaskRequirements,
  rated: readonly RatedNode[],
): readonly RatedNode[] {
  const best = new Map<string, RatedNode>();
  for (const entry of rated) {
    const { candidate } = entry;
    if (candidate.failures > 0 || findRejectingFilter(requirements, candidate) !== null) continue;
    const labelPath = entry.places.at(-1) ?? "";
    const current = best.get(labelPath);
    if (current === undefined || compare(entry.counts, current.counts) < 0)
      best.set(labelPath, entry);
  }
  return [...best.values()].sort((a, b) => compare(a.counts, b.counts));
}

/**
 * Describes the imbalance that a move between the nodes would reduce. Returns null if the move
 * would not help.
 */
function moveReason(from: RatedNode, to: RatedNode): string | null {
  if (from.candidate.node.id === to.candidate.node.id) return null;
  for (const [level, count] of from.counts.entries()) {
    const labelPath = from.places[level];
    if (labelPath !== undefined && labelPath === to.places[level]) continue;
    const targetCount = to.counts[level] ?? 0;
    if (count - targetCount < 1) return null;
    if (count - targetCount >= 2) return describeImbalance(from, to, level);
  }
  return null;
}

function describeImbalance(from: RatedNode, to: RatedNode, level: number): string {
  const displayName = (rated: RatedNode): string => {
    const values = rated.places[level];
    if (values !== undefined) return `"${(JSON.parse(values) as string[]).join("/")}"`;
    return rated.candidate.node.description?.hostname ?? rated.candidate.node.id;
  };
  const unit = level === from.counts.length - 1 ? "tasks in all" : "tasks of the service";
  return `${displayName(from)} has ${from.counts[level]} ${unit}, ${displayName(to)} has ${to.counts[level]}`;
}

function compare(a: readonly number[], b: readonly number[]): number {
  for (const [level, count] of a.entries()) {
    const difference = count - (b[level] ?? 0);
    if (difference !== 0) return difference;
  }
  return 0;
}
