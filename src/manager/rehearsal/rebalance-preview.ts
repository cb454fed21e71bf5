/** Predicts the moves of a rebalance, from a rehearsal. */
import type { InstantMs } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import type { Steps } from "../../lib/steps.ts";
import type { Task } from "../../model/task.ts";
import type { PlannedMove } from "../../scheduler/rebalance.ts";
import type { View } from "../../store/types.ts";
import { clusterMovesMax, requestRebalance } from "../placement/rebalance.ts";
import { rehearse } from "./rehearse.ts";

/** Each round of moves reads all tasks. This limits the product of the moves and the tasks. */
const moveTasksMax = 2_000_000;

/**
 * Returns the first moves that a request for these services causes, in the order in which they would
 * start. The leader also moves the tasks of services with `shoal.rebalance=auto` on that occasion.
 */
export function* predictMoves(
  view: View,
  serviceIds: ReadonlySet<string>,
  shownMax: number,
  random: Random,
  now: InstantMs,
): Steps<readonly PlannedMove[]> {
  if (serviceIds.size === 0) return [];
  const affordable = Math.floor(moveTasksMax / view.table("tasks").size);
  const movesMax = Math.min(shownMax, Math.max(clusterMovesMax, affordable));
  const request = (rows: View) => requestRebalance(rows, serviceIds);
  const options = { now, random, untilTasks: movesMax };
  const { created, explanations } = yield* rehearse(view, [request], options);
  const findTask = (id = ""): Task | undefined => created.get(id) ?? view.table("tasks").get(id);
  const moves = [...created.values()].flatMap(({ replaces = "", nodeId: to }) => {
    const [task, reason] = [findTask(replaces), explanations.get(replaces)];
    if (task?.nodeId == null || !to || !reason) return [];
    return [{ task, from: task.nodeId, to, reason }];
  });
  return moves.slice(0, movesMax);
}
