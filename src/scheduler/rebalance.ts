/** Which running tasks would be better off on another node, where tasks came to lie uneven after nodes joined or returned. */
import type { Task } from "../model/task.ts";
import { type Candidate, createCandidate, withTask } from "./candidate.ts";
import { labelValue } from "./constraint.ts";
import { refusingFilter } from "./filters.ts";
import type { NodeView } from "./node-view.ts";
import { requirementsOf, type TaskRequirements } from "./task-requirements.ts";

export interface PlannedMove {
  readonly task: Task;
  readonly from: string;
  readonly to: string;
  /** "worker-1 has 4 tasks of the service, worker-2 has 0". */
  readonly reason: string;
}

/** Tasks of one service and spec that may move, and how many of them at a time. */
export interface Movable {
  readonly tasks: readonly Task[];
  readonly max: number;
}

/**
 * Moves that level the tasks, `max` at most: first over the values of the labels that a service spreads over, then over the nodes for each
 * service, then over the nodes in all. Each one lessens the first of these differences that is 2 or more, so the moves come to an end.
 */
export function planMoves(
  services: readonly Movable[],
  nodes: readonly NodeView[],
  max: number,
): readonly PlannedMove[] {
  const views = new Map(nodes.map((view) => [view.node.id, view]));
  const moves: PlannedMove[] = [];
  for (const { tasks, max: ofService } of services) {
    const left = new Set(tasks);
    while (moves.length < max && tasks.length - left.size < ofService) {
      const move = bestMove([...left], views);
      if (move === null) break;
      moves.push(move.planned);
      left.delete(move.planned.task);
      for (const { node, ...changed } of [move.from, move.to]) {
        const view = views.get(node.id);
        if (view === undefined) continue;
        const tasksOf = new Map(view.tasksOf).set(
          move.planned.task.serviceId,
          changed.serviceTasks,
        );
        views.set(node.id, { ...view, ...changed, tasksOf });
      }
    }
  }
  return moves;
}

/** A node with what is compared: the tasks of the service under each of its label values, those on it, and all tasks on it. */
interface Rated {
  readonly candidate: Candidate;
  /** Label values from the outermost on, each with those around it. */
  readonly places: readonly string[];
  readonly counts: readonly number[];
}
interface Found {
  readonly planned: PlannedMove;
  /** Both nodes as they are after the move. */
  readonly from: Candidate;
  readonly to: Candidate;
}

function bestMove(tasks: readonly Task[], views: ReadonlyMap<string, NodeView>): Found | null {
  const [first] = tasks;
  if (first === undefined) return null;
  const requirements = requirementsOf(first);
  const rated = rate(requirements, [...views.values()]);
  const targets = targetsAmong(requirements, rated);
  const byNode = new Map(tasks.toReversed().map((task) => [task.nodeId, task]));
  const sources = rated
    .filter(({ candidate }) => byNode.has(candidate.node.id))
    .sort((a, b) => compare(b.counts, a.counts));
  for (const from of sources) {
    const task = byNode.get(from.candidate.node.id);
    const to = targets.find((target) => gainOf(from, target) !== null);
    if (task === undefined || to === undefined) continue;
    return {
      planned: {
        task,
        from: from.candidate.node.id,
        to: to.candidate.node.id,
        reason: gainOf(from, to) ?? "",
      },
      // Resources of the task are free there only when the other one runs.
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

function rate(requirements: TaskRequirements, views: readonly NodeView[]): readonly Rated[] {
  const totals = new Map<string, number>();
  const placed = views.map((view) => {
    const candidate = createCandidate(view, requirements);
    const values = requirements.spreadOver.map((label) => labelValue(label, view.node) ?? "");
    const places = values.map((_, depth) => JSON.stringify(values.slice(0, depth + 1)));
    for (const place of places) {
      totals.set(place, (totals.get(place) ?? 0) + candidate.serviceTasks);
    }
    return { candidate, places };
  });
  return placed.map(({ candidate, places }) => ({
    candidate,
    places,
    counts: [
      ...places.map((place) => totals.get(place) ?? 0),
      candidate.serviceTasks,
      candidate.activeTasks,
    ],
  }));
}

/** The emptiest node of each innermost label value, emptiest first: no other node there gains more. A node where the service failed of late is none. */
function targetsAmong(requirements: TaskRequirements, rated: readonly Rated[]): readonly Rated[] {
  const best = new Map<string, Rated>();
  for (const one of rated) {
    const { candidate } = one;
    if (candidate.failures > 0 || refusingFilter(requirements, candidate) !== null) continue;
    const place = one.places.at(-1) ?? "";
    const rival = best.get(place);
    if (rival === undefined || compare(one.counts, rival.counts) < 0) best.set(place, one);
  }
  return [...best.values()].sort((a, b) => compare(a.counts, b.counts));
}

/** The gain when a task goes from one node to the other, in words; null: none. */
function gainOf(from: Rated, to: Rated): string | null {
  if (from.candidate.node.id === to.candidate.node.id) return null;
  for (const [at, count] of from.counts.entries()) {
    const place = from.places[at];
    if (place !== undefined && place === to.places[at]) continue;
    const there = to.counts[at] ?? 0;
    if (count - there < 1) return null;
    if (count - there >= 2) return wordsOf(from, to, at);
  }
  return null;
}

function wordsOf(from: Rated, to: Rated, at: number): string {
  const nameOf = (rated: Rated): string => {
    const values = rated.places[at];
    if (values !== undefined) return `"${(JSON.parse(values) as string[]).join("/")}"`;
    return rated.candidate.node.description?.hostname ?? rated.candidate.node.id;
  };
  const what = at === from.counts.length - 1 ? "tasks in all" : "tasks of the service";
  return `${nameOf(from)} has ${from.counts[at]} ${what}, ${nameOf(to)} has ${to.counts[at]}`;
}

function compare(a: readonly number[], b: readonly number[]): number {
  for (const [at, count] of a.entries()) {
    const difference = count - (b[at] ?? 0);
    if (difference !== 0) return difference;
  }
  return 0;
}
