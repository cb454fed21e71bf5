/**
 * Keeps an update in place. Among nodes with equally many tasks of the service, a new task gets the
 * node of the task that it replaces. The nodes' total task counts, which change while other services
 * are updated, then have no say (design/decisions/0047-an-update-keeps-its-nodes.md).
 */
import { eachInSteps, mapInSteps, type Steps } from "../lib/steps.ts";
import type { Task } from "../model/task.ts";

export interface Predecessor {
  readonly nodeId: string;
  /** How many active tasks of the service on that node only serve until their replacements run. */
  readonly leavingTasks: number;
}

/** A task as the scheduler gets it. */
export type PendingTask = Task & {
  readonly predecessor?: Predecessor;
  /** For a task of a job, the nodes that count as having one of its tasks, even if it has completed. */
  readonly recentNodeIds?: ReadonlySet<string>;
};

export interface Vacancies {
  /** The number of tasks to be placed whose predecessor is on the node. */
  readonly count: number;
  readonly leavingTasks: number;
}

/** Returns the vacancies for the tasks of one group, by node ID. */
export function* countVacancies(
  tasks: readonly PendingTask[],
): Steps<ReadonlyMap<string, Vacancies>> {
  const vacancies = new Map<string, Vacancies>();
  yield* eachInSteps(tasks, ({ predecessor }) => {
    if (predecessor === undefined) return;
    const { nodeId, leavingTasks } = predecessor;
    vacancies.set(nodeId, { count: (vacancies.get(nodeId)?.count ?? 0) + 1, leavingTasks });
  });
  return vacancies;
}

/**
 * Returns the place of each task, or undefined if none is left for it. A task gets a place on its
 * predecessor's node if there is one. The others get the remaining places in order.
 */
export function* matchPlaces<Place extends { readonly nodeId: string }>(
  tasks: readonly PendingTask[],
  places: readonly Place[],
): Steps<readonly (Place | undefined)[]> {
  if (tasks.every(({ predecessor }) => predecessor === undefined)) return places;
  const byNode = new Map<string | undefined, Place[]>();
  const free = new Set<Place>();
  yield* eachInSteps(places, (place) => {
    const others = byNode.get(place.nodeId);
    if (others === undefined) byNode.set(place.nodeId, [place]);
    else others.push(place);
    free.add(place);
  });
  const kept = yield* mapInSteps(tasks, ({ predecessor }) => {
    const place = byNode.get(predecessor?.nodeId)?.pop();
    if (place !== undefined) free.delete(place);
    return place;
  });
  const remaining = free.values();
  return yield* mapInSteps(kept, (place) => place ?? remaining.next().value);
}
