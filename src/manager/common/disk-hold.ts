/** Tells whether a service is held because one of its tasks has filled a node's disk, and says so. */
import { isDeepEqual } from "../../lib/deep-equal.ts";
import { replacingValues } from "../../model/label-effects.ts";
import { shoalLabels } from "../../model/labels.ts";
import type { DiskHold, Service } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import type { View } from "../../store/types.ts";
import { isSameTaskSpec } from "./dirty.ts";

type Version = Pick<Task, "specVersion" | "spec" | "serviceLabels">;

/** Returns the hold if it applies to `task`, or else to the tasks of the service's current spec. */
export function findDiskHold(service: Service, view: View, task?: Version): DiskHold | null {
  const hold = service.diskHold ?? null;
  if (hold === null) return null;
  const { specVersion, spec, serviceLabels } = task ?? {
    specVersion: service.specVersion,
    spec: service.spec.task,
    serviceLabels: service.spec.labels,
  };
  if (hold.specVersions.includes(specVersion)) return hold;
  // Scaling makes a new version of the spec, whose tasks would do the same.
  const filler = view.table("tasks").get(hold.taskId);
  if (filler === undefined || !isSameTaskSpec(filler.spec, spec)) return null;
  const [was, is] = [filler.serviceLabels, serviceLabels].map(replacingValues);
  return isDeepEqual(was, is) ? hold : null;
}

export function describeDiskHold({ taskId, nodeName }: DiskHold): string {
  return `the service is held, because its task ${taskId} filled the disk of node ${nodeName}`;
}

export function adviseOnDiskHold(name: string): string {
  return `Limit what a task writes with "docker service update --label-add ${shoalLabels.storageSize.key}=SIZE ${name}", or correct the cause and run "docker service update --force ${name}".`;
}
