/**
 * Corrects the rows of a restored backup. They describe hosts as they were, but the host that takes
 * a manager's identity has none of its containers, and may have none of its volumes.
 */
import type { InstantMs } from "../../lib/clock.ts";
import type { Service } from "../../model/service.ts";
import type { DataLocation, Task } from "../../model/task.ts";
import { updateRow } from "../../store/actions.ts";
import type { Action, ActionGroup, View } from "../../store/types.ts";
import { listDataLocations } from "../common/data-location.ts";
import { expandVolumeNames } from "../common/lost-data.ts";
import { isOnNode } from "../common/task-volumes.ts";

/** What a restore has found out about the hosts of the backup's nodes. */
export interface RestoredHosts {
  /** Returns true if the node's host is gone, or another host has taken its identity. */
  isReplaced(nodeId: string): boolean;
  /** Returns true if the host that has replaced the node has a volume of this name. */
  hasVolume(nodeId: string, name: string): boolean;
}

export function correctRestoredRows(view: View, hosts: RestoredHosts, now: InstantMs): ActionGroup {
  return [
    ...[...view.table("services").all()].flatMap((service) => markLostData(service, view, hosts)),
    ...[...view.table("tasks").all()].flatMap((task) => correctTask(task, hosts, now)),
  ];
}

function correctTask(task: Task, hosts: RestoredHosts, now: InstantMs): readonly Action[] {
  if (task.nodeId === null || !isOnNode(task)) return [];
  if (!hosts.isReplaced(task.nodeId)) {
    return task.status.state === "running" ? [updateRow("tasks", task, { isRestored: true })] : [];
  }
  const status: Task["status"] = {
    state: "shutdown",
    message: "shutdown",
    error: "the swarm was restored from a backup, which has no containers",
    exitCode: null,
    containerId: null,
    pid: 0,
    at: now,
    appliedAt: now,
  };
  return [updateRow("tasks", task, { status })];
}

function markLostData(service: Service, view: View, hosts: RestoredHosts): readonly Action[] {
  const { forceUpdate } = service.spec.task;
  const marked = listDataLocations(service, hosts.isReplaced, view).flatMap(
    ([slot, location]): [number, DataLocation][] => {
      const volumes = location.volumes.filter((source) =>
        expandVolumeNames([source], service, slot).some(
          (name) => !hosts.hasVolume(location.nodeId, name),
        ),
      );
      // The backup may be one of a swarm that was itself restored.
      const { lost, ...found } = location;
      if (volumes.length === 0) return lost === undefined ? [] : [[slot, found]];
      return [[slot, { ...found, lost: { volumes, forceUpdate } }]];
    },
  );
  if (marked.length === 0) return [];
  const dataLocations = { ...service.dataLocations, ...Object.fromEntries(marked) };
  return [updateRow("services", service, { dataLocations })];
}
