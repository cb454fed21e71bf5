/** The notice that `docker service ps`, `shoal service explain` and the dashboard show for a task. */

import { madeRoomFor } from "./mentions.ts";
import { displaySlot, isDiscarded, isSuspended, type Task } from "./task.ts";
import { isBefore } from "./task-state.ts";
import { describeVolumes, isSeparatedFromData } from "./task-volumes.ts";

/**
 * Returns a notice that explains the managers' decisions about the task, or null if there is none.
 */
export function taskNotice(task: Task): string | null {
  const notices = [stopNotice(task), dataNotice(task), task.status.warning ?? null].filter(
    (text) => text !== null,
  );
  return notices.length === 0 ? null : notices.join("; ");
}

/** Returns the error that the task's node reported, followed by the notice. */
export function errorWithNotice(error: string | null, task: Task): string | null {
  const notice = taskNotice(task);
  if (error === null || error === "") return notice;
  return notice === null ? error : `${error}; ${notice}`;
}

/** Returns the warning for a task that runs without the data of its slot, or null. */
export function dataNotice(task: Task): string | null {
  if (task.data?.lost !== undefined && !isBefore(task.status.state, "assigned")) {
    const lost = describeVolumes(task.data.lost.volumes, displaySlot(task));
    return `the swarm was restored without ${lost}: this task uses an empty copy, unless the data was put back`;
  }
  if (task.data === undefined || !isSeparatedFromData(task)) return null;
  const { nodeName, volumes } = task.data;
  // The node comes first, because `docker service ps` truncates the text.
  return `data left on node ${nodeName}: this task uses an empty or older copy of ${describeVolumes(volumes, displaySlot(task))}`;
}

function stopNotice(task: Task): string | null {
  const { madeRoomFor: preemptor, stopReason } = task;
  if (preemptor !== undefined) {
    return `${madeRoomFor(preemptor.name)}, whose priority is ${preemptor.priority}`;
  }
  if (task.isEvicted === true) return "assigned node no longer meets constraints";
  if (stopReason === "volume-switch") return "stopped for a transfer or backup of its volume";
  if (stopReason === "sleep") return "the service went to sleep";
  if (stopReason === "aborted") return "stopped by shoal service abort";
  if (stopReason === "job-timeout") return "stopped because the run exceeded shoal.job.timeout";
  if (stopReason === "node-blocked") return "withdrawn because its node could not start it";
  // A task on a silent node has no notice, so that API clients see the same as with Docker.
  if (!isDiscarded(task) || isSuspended(task)) return null;
  return "stopped because the node of the original task came back";
}
