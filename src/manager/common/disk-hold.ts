/** Tells whether a service is held because one of its tasks has filled a node's disk, and says so. */
import { command, type Message, say } from "../../lib/advice.ts";
import { replacingValues } from "../../model/label-effects.ts";
import { shoalLabels } from "../../model/labels.ts";
import type { DiskHold, Service, ServiceSpec } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import { hashValue } from "../../store/digest.ts";
import { hashTaskSpec } from "./dirty.ts";

type Version = Pick<Task, "specVersion" | "spec" | "serviceLabels">;

/** Returns the hold if it applies to `task`, or else to the tasks of the service's current spec. */
export function findDiskHold(service: Service, task?: Version): DiskHold | null {
  const hold = service.diskHold ?? null;
  if (hold === null) return null;
  const version = task ?? toVersion(service.spec, service.specVersion);
  // Scaling and a rollback make a new version of the spec, whose tasks would do the same.
  const applies =
    hold.specVersions.includes(version.specVersion) || hashVersion(version) === hold.specHash;
  return applies ? hold : null;
}

export function isPreviousSpecHeld(service: Service): boolean {
  const { previousSpec, previousSpecVersion } = service;
  if (previousSpec === null || previousSpecVersion === null) return false;
  return findDiskHold(service, toVersion(previousSpec, previousSpecVersion)) !== null;
}

export function hashVersion({ spec, serviceLabels }: Version): string {
  return hashValue([hashTaskSpec(spec), replacingValues(serviceLabels)]);
}

function toVersion({ task, labels }: ServiceSpec, specVersion: number): Version {
  return { specVersion, spec: task, serviceLabels: labels };
}

export function describeDiskHold({ taskId, nodeName }: DiskHold): string {
  return `the service is held, because its task ${taskId} filled the disk of node ${nodeName}`;
}

export function adviseOnDiskHold(name: string): Message {
  return say`Limit what a task writes with ${command("service update", name, { flags: ["--label-add", { placeholder: `${shoalLabels.storageSize.key}=SIZE` }] })}, or correct the cause and run ${command("service update", name, { flags: ["--force"] })}.`;
}
