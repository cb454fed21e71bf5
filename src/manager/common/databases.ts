/**
 * Reads which volumes hold a database, as their nodes have reported. The node itself admits only one
 * writer (engine/volumes/second-writer.ts). These rules spare a task the wait there.
 */

import { getStack } from "../../features/access/model/user.ts";
import type { ListedVolume } from "../../features/volumes/model/node-volumes.ts";
import { ofService } from "../../model/mentions.ts";
import type { Service, ServiceSpec } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import { type TaskError, taskError } from "../../model/task-reason.ts";
import { describeDatabase, sharingAdvice, writtenVolumeNames } from "../../model/volume-writers.ts";
import type { View } from "../../store/types.ts";
import type { Slot } from "./slots.ts";
import { findVolume } from "./task-volumes.ts";
import { findOtherWriters, findTaskVolumes } from "./writers.ts";

/** Returns what the nodes say about a volume. For a managed one, only its own node counts. */
export function listVolumeUses(
  name: string,
  view: View,
): readonly (ListedVolume & { readonly nodeId: string })[] {
  const holderId = findVolume(view, name)?.nodeId;
  return [...view.table("nodeVolumes").by("name", name)]
    .filter(({ id }) => (holderId ?? id) === id)
    .flatMap(({ id, volumes }) =>
      volumes.flatMap((one) => (one.name === name ? { ...one, nodeId: id } : [])),
    );
}

/** Returns the name of the server whose files a volume has, or null. */
export function findDatabase(name: string, view: View): string | null {
  return listVolumeUses(name, view).find(({ database }) => database)?.database ?? null;
}

/** Returns true if the next task of the slot would write to the database of a current one. */
export function keepsDatabase({ spec }: Service, slot: Slot, view: View): boolean {
  return slot.live.some((task) => {
    const next = writtenVolumeNames({ ...task, spec: spec.task });
    return findTaskVolumes(task, view).some(
      ({ name, allowsMany }) =>
        !allowsMany &&
        next.includes(name) &&
        listVolumeUses(name, view).some((use) => use.database && use.nodeId === task.nodeId),
    );
  });
}

/** Returns a service outside the stack of `spec` that has written to the volume, and will again. */
export function findForeignWriter(
  name: string,
  spec: Pick<ServiceSpec, "name" | "labels">,
  view: View,
): Service | undefined {
  const stack = getStack(spec.labels);
  return findOtherWriters(name, spec.name, view).find(
    ({ id, spec: { labels, mode } }) =>
      (stack === undefined || getStack(labels) !== stack) &&
      (mode.kind === "global" || (mode.kind === "replicated" && mode.replicas > 0)) &&
      hasWritten(id, name, view),
  );
}

/**
 * Returns why a task must not be placed, or null. On the node, it would take the database of another
 * stack at the first moment at which that one restarts or sleeps.
 */
export function databaseWaitReason(task: Task, view: View): TaskError | null {
  for (const { name, managed, allowsMany } of findTaskVolumes(task, view)) {
    const database = managed === undefined || allowsMany ? null : findDatabase(name, view);
    if (database === null || hasWritten(task.serviceId, name, view)) continue;
    const other = findForeignWriter(
      name,
      { name: task.serviceName, labels: task.serviceLabels },
      view,
    );
    if (other === undefined) continue;
    const text = `${describeDatabase(name, database)}; the task ${ofService(other.spec.name)} has it; remove one of the services, or ${sharingAdvice}`;
    return taskError(text, { kind: "second-writer" });
  }
  return null;
}

function hasWritten(serviceId: string, name: string, view: View): boolean {
  for (const task of view.table("tasks").by("service", serviceId)) {
    if (task.runningAt != null && writtenVolumeNames(task).includes(name)) return true;
  }
  return false;
}
