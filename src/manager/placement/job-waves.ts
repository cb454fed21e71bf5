/**
 * Makes the node of a job's next task independent of which earlier task completes first. The slots
 * form waves of `maxConcurrent`, and the nodes of the previous wave count as busy, even if their tasks
 * have completed (design/decisions/0047-an-update-keeps-its-nodes.md).
 */

import type { Task } from "../../model/task.ts";
import type { PendingTask } from "../../scheduler/vacancies.ts";
import type { View } from "../../store/types.ts";

/** A job with larger waves is placed without them, because each placement reads two waves. */
const waveSlotsMax = 256;

/** Returns a function that adds a task's recent nodes. It is valid only as long as `view` is. */
export function createWaveLookup(view: View): (task: Task) => PendingTask {
  const nodesByWave = new Map<string, ReadonlySet<string>>();
  return (task) => {
    if (task.jobIteration === undefined) return task;
    const mode = view.table("services").get(task.serviceId)?.spec.mode;
    const size = mode?.kind === "replicated-job" ? mode.maxConcurrent : 0;
    if (size < 2 || size > waveSlotsMax || task.slot <= size) return task;
    const wave = Math.floor((task.slot - 1) / size);
    const key = `${task.serviceId}/${wave}`;
    const recentNodeIds =
      nodesByWave.get(key) ?? listNodes(task, (wave - 1) * size + 1, (wave + 1) * size, view);
    nodesByWave.set(key, recentNodeIds);
    return { ...task, recentNodeIds };
  };
}

/** Returns the nodes that have had a task of the same run in these slots. */
function listNodes(task: Task, first: number, last: number, view: View): ReadonlySet<string> {
  const nodeIds = new Set<string>();
  for (let slot = first; slot <= last; slot++) {
    for (const other of view.table("tasks").by("slot", `${task.serviceId}/${slot}`)) {
      if (other.nodeId !== null && other.jobIteration === task.jobIteration)
        nodeIds.add(other.nodeId);
    }
  }
  return nodeIds;
}
