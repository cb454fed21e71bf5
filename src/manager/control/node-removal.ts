/** States what the removal of a node assumes about its tasks, and what becomes of their data. */
import type { InstantMs } from "../../lib/clock.ts";
import type { Node } from "../../model/node.ts";
import { type Task, taskName } from "../../model/task.ts";
import { describeVolumes } from "../../model/task-volumes.ts";
import { writtenVolumeNames } from "../../model/volume-writers.ts";
import { updateRow } from "../../store/actions.ts";
import type { ActionGroup, View } from "../../store/types.ts";
import { listDataLocations } from "../common/data-location.ts";
import { hasLease, mayBeRunning } from "../common/exclusive.ts";
import { nodeName } from "../common/lookup.ts";
import { taskVolumes } from "../common/task-volumes.ts";
import { needsFencing } from "../common/writers.ts";

/** The maximum number of tasks or services that one warning names. */
const namesMax = 10;

/** A connected node learns of its removal at once, so its writers get the time to stop. */
export function awaitWriters(node: Node, view: View, now: InstantMs): ActionGroup {
  const tasks = node.state === "ready" ? listSoleTasks(node, view) : [];
  return tasks.map((task) => updateRow("tasks", task, { nodeRemovedAt: now }));
}

export function warnAboutTasks(node: Node, view: View): readonly string[] {
  // The end of a lease confirms that its task has stopped.
  const tasks = listSoleTasks(node, view).filter((task) => !hasLease(task));
  if (tasks.length === 0 || node.silence?.hasLeft === true) return [];
  const name = nodeName(view, node.id);
  const assumption = node.state === "ready" ? "after their stop grace period" : "at once";
  return [
    `Node ${name} has not confirmed that these tasks, which must not run twice, have stopped: ${formatList(tasks.map(taskName))}. ` +
      `A removal makes the managers assume so ${assumption}, but ${name} stops them only when it learns of the removal. Power it off to be sure.`,
  ];
}

export function warnAboutOrdinaryVolumes({ id }: Node, view: View): readonly string[] {
  const uses = [...view.table("services").by("mounts-volumes", "yes")].flatMap((service) =>
    listDataLocations(service, (nodeId) => nodeId === id, view)
      .filter(([slot]) => slot > 0)
      .map(([slot, { volumes }]) => `${service.spec.name} (${describeVolumes(volumes, slot)})`),
  );
  if (uses.length === 0) return [];
  return [
    `Without node ${nodeName(view, id)}, these services start elsewhere on empty volumes: ${formatList(uses)}.`,
  ];
}

function listSoleTasks({ id }: Node, view: View): readonly Task[] {
  const writesManagedVolume = (task: Task) =>
    taskVolumes(task, view).some(({ name }) => writtenVolumeNames(task).includes(name));
  return [...view.table("tasks").by("node", id)].filter(
    (task) => mayBeRunning(task) && (needsFencing(task, view) || writesManagedVolume(task)),
  );
}

function formatList(names: readonly string[]): string {
  const more = names.length > namesMax ? ` and ${names.length - namesMax} more` : "";
  return `${names.slice(0, namesMax).join(", ")}${more}`;
}
