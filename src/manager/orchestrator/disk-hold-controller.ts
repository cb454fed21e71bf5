/**
 * Holds a service of which a task has filled a node's disk, so that no successor fills the next node.
 * The node reports that with the task's exit, or in its condition while the task still runs.
 */
import type { Node } from "../../model/node.ts";
import { conditionsOf } from "../../model/node-conditions.ts";
import type { DiskHold, Service } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import { updateRow } from "../../store/actions.ts";
import type { View } from "../../store/types.ts";
import { meetsConstraints } from "../common/constraints.ts";
import { type Controller, noChange } from "../common/controller.ts";
import { isDirty } from "../common/dirty.ts";
import { findDiskHold, hashVersion } from "../common/disk-hold.ts";
import { nodeName } from "../common/lookup.ts";

/** The controller's keys are service IDs. */
export const diskHoldController: Controller = {
  name: "disk-hold",
  *keysForChange({ table, before, after }, view) {
    if (table === "tasks" && after !== null && hasEndedFull(after)) yield after.serviceId;
    if (table !== "nodes" || after === null) return;
    yield* listNamedServices(after, view);
    if (isFull(before ?? undefined) && !isFull(after)) yield* listHeldServices(view);
  },
  *keysAtStart(view) {
    for (const node of view.table("nodes").all()) yield* listNamedServices(node, view);
    yield* listHeldServices(view);
  },
  reconcile(key, view) {
    const service = view.table("services").get(key);
    if (service === undefined) return noChange;
    const diskHold = decideHold(service, view);
    if (diskHold === (service.diskHold ?? null)) return noChange;
    return { groups: [[updateRow("services", service, { diskHold })]], requeueAt: null };
  },
};

function decideHold(service: Service, view: View): DiskHold | null {
  const stored = service.diskHold ?? null;
  const hold = stored !== null && hasMadeRoom(stored, view) ? null : stored;
  if (hold !== null && findDiskHold(service) !== null) return hold;
  const fillers = [...view.table("tasks").by("service", service.id)].filter(
    (task) => isFiller(task, view) && couldMove(task, view),
  );
  const current = fillers.find((task) => !isDirty(task, service, view));
  const filler = current ?? (hold === null ? fillers[0] : undefined);
  if (filler === undefined || filler.id === hold?.taskId) return hold;
  return {
    taskId: filler.id,
    nodeName: nodeName(view, filler.nodeId ?? ""),
    specHash: hashVersion(filler),
    specVersions: [filler.specVersion, ...(current === undefined ? [] : [service.specVersion])],
  };
}

/** Returns true if the task that filled the disk still runs, and the disk is no longer full. */
function hasMadeRoom({ taskId }: DiskHold, view: View): boolean {
  const task = view.table("tasks").get(taskId);
  const node = view.table("nodes").get(task?.nodeId ?? "");
  return (
    task?.status.state === "running" &&
    task.desired === "running" &&
    node?.state === "ready" &&
    !isFull(node)
  );
}

function isFiller(task: Task, view: View): boolean {
  const conditions = conditionsOf(view.table("nodes").get(task.nodeId ?? ""));
  return hasEndedFull(task) || conditions.some(({ filledBy }) => filledBy === task.id);
}

/** A global service has no next node, and neither has one that only a single node can run. */
function couldMove({ slot, nodeId, spec }: Task, view: View): boolean {
  const isOther = (node: Node) => node.id !== nodeId && meetsConstraints(spec.placement, node);
  return slot > 0 && [...view.table("nodes").all()].some(isOther);
}

function hasEndedFull({ status }: Task): boolean {
  return status.reason?.kind === "filled-disk";
}

function isFull(node: Node | undefined): boolean {
  return conditionsOf(node).some(({ kind }) => kind === "disk-full" || kind === "inodes");
}

function listNamedServices(node: Node, view: View): readonly string[] {
  return conditionsOf(node).flatMap(
    ({ filledBy = "" }) => view.table("tasks").get(filledBy)?.serviceId ?? [],
  );
}

function listHeldServices(view: View): readonly string[] {
  return [...view.table("services").all()].flatMap(({ id, diskHold }) => (diskHold ? id : []));
}
