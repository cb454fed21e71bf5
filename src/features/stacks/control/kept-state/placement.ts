/** Gives a task a suffix for its host name if another task of its slot may still have that name. */

import { mayBeRunning } from "../../../../manager/common/exclusive.ts";
import { findVolume } from "../../../../manager/common/task-volumes.ts";
import type { PlacementPass } from "../../../../manager/hooks.ts";
import { expandHostname } from "../../../../model/expand.ts";
import { isImageVolume } from "../../../../model/image-volumes.ts";
import { compareAge, type Mount, slotKey, type Task } from "../../../../model/task.ts";
import { taskContainerId } from "../../../../model/task-container-id.ts";
import {
  hostnameSuffixes,
  isGeneratedHostname,
  withTaskHostname,
} from "../../../../model/task-hostname.ts";
import { isTerminal } from "../../../../model/task-state.ts";
import { stableName } from "../../../../model/volume-declarations.ts";
import type { View } from "../../../../store/types.ts";
import { listDataMounts } from "./context.ts";

const anyNode = { hostname: "", os: "", architecture: "" };

export function createHostnamePass(view: View): PlacementPass {
  return {
    assign(task) {
      const hostnameSuffix = chooseSuffix(task, view);
      return { fields: hostnameSuffix === "" ? {} : { hostnameSuffix }, actions: [] };
    },
  };
}

function chooseSuffix(task: Task, view: View): string {
  if (!isGeneratedHostname(task.spec.container.hostname)) return "";
  const others = [...view.table("tasks").by("slot", `${task.serviceId}/${slotKey(task)}`)]
    .filter(({ id, nodeId }) => id !== task.id && nodeId !== null)
    .sort(compareAge);
  const hasData = hasStoredData(task, view);
  const rivals = others.filter((other) => overlaps(task, other, hasData, view));
  const taken = new Set(rivals.map(getHostname));
  const last =
    others.find(({ id }) => id === task.waitsFor) ??
    others.findLast(({ runningAt }) => runningAt != null);
  const previous = last?.hostnameSuffix ?? "";
  const isFree = (hostnameSuffix: string) => !taken.has(getHostname({ ...task, hostnameSuffix }));
  return [previous, ...hostnameSuffixes].find(isFree) ?? `-${task.id.slice(0, 1)}`;
}

/** An image's volume that is created again has nothing that could be named after a host. */
function hasStoredData(task: Task, view: View): boolean {
  const isNew = (mount: Mount) =>
    findVolume(view, stableName(mount.source ?? "", task) ?? "")?.state === "unplaced";
  return listDataMounts(task.spec).some((mount) => !isImageVolume(mount) || !isNew(mount));
}

function overlaps(task: Task, other: Task, hasData: boolean, view: View): boolean {
  const isSilent = view.table("nodes").get(other.nodeId ?? "")?.state !== "ready";
  // The managers give up the tasks of a node that stays down, but those may still run.
  if (!mayBeRunning(other) && other.status.state !== "orphaned") return false;
  if (!isTerminal(other.desired)) return true;
  // Data that was restored or promoted from a copy needs the name under which it was written.
  return !hasData && (isSilent || task.waitsFor !== other.id);
}

function getHostname(task: Task): string {
  const name = expandHostname(withTaskHostname(task), task, anyNode);
  return name || taskContainerId(task.id).slice(0, 12);
}
