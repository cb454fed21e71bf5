/**
 * Keeps a task pending while another task is the one writer of its volume. Every task passes through
 * placement, so this covers scaling, renaming, updates and jobs. A node enforces the same rule among
 * its containers (engine/volumes/admission.ts), which covers `docker run` and ordinary local volumes.
 */

import type { ManagedVolume } from "../../features/volumes/model/managed-volume.ts";
import { command, type Message, say } from "../../lib/advice.ts";
import { isExclusive } from "../../model/exclusive.ts";
import type { TemplateTask } from "../../model/expand.ts";
import { ofService } from "../../model/mentions.ts";
import type { Service, ServiceSpec } from "../../model/service.ts";
import { compareAge, slotKey, type Task, taskName } from "../../model/task.ts";
import { isBefore, isTerminal } from "../../model/task-state.ts";
import { writableExternalMounts } from "../../model/task-volumes.ts";
import { declaredWriters, stableName } from "../../model/volume-declarations.ts";
import {
  hasOneWriter,
  readOnlyAdvice,
  templateSourceKey,
  type WrittenMount,
  writtenMounts,
} from "../../model/volume-writers.ts";
import type { View } from "../../store/types.ts";
import { taskWaitReason } from "./dependencies.ts";
import { isExclusiveTask, mayBeRunning } from "./exclusive.ts";
import { nodeName } from "./lookup.ts";
import { findVolume, templateTask } from "./task-volumes.ts";

/** A volume that a task writes to. */
export interface WrittenVolume {
  readonly name: string;
  readonly managed: ManagedVolume | undefined;
  /** True if all nodes reach the same data, as with NFS or a volume plugin. */
  readonly isExternal: boolean;
  readonly hasOneWriter: boolean;
  readonly allowsMany: boolean;
}

/** The parts of a service that decide what its mounts mean. */
export interface Writer extends Pick<ServiceSpec, "name" | "labels" | "task"> {
  /** Infinite for a spec that has not been stored yet. */
  readonly specVersion: number;
}

/** Describes the volumes that a service writes to in one slot. */
export function findWrittenVolumes(
  writer: Writer,
  slot: TemplateTask,
  view: View,
): readonly WrittenVolume[] {
  return writtenMounts(writer.task.container).flatMap((mount) => {
    const name = stableName(mount.source, slot);
    return name === null ? [] : describeVolume(name, mount, writer, view);
  });
}

/** Describes the volumes that a spec would write to in its first slot, if it were stored now. */
export function findSpecVolumes(spec: ServiceSpec, view: View): readonly WrittenVolume[] {
  return findWrittenVolumes(
    { ...spec, specVersion: Number.POSITIVE_INFINITY },
    firstSlot(spec),
    view,
  );
}

export function firstSlot({ name, labels }: ServiceSpec): TemplateTask {
  return { id: "", serviceId: "", serviceName: name, serviceLabels: labels, slot: 1, nodeId: null };
}

/** Returns the reason why the task must not be placed yet, or null. */
export function writerWaitReason(task: Task, view: View): Message | null {
  for (const volume of findSoleWriterVolumes(task, view)) {
    const rule = `volume ${volume.name} allows one writer`;
    // A task that held the volume while it waits could block the job that it depends on.
    const dependency = findDependencyWait(task, view);
    if (dependency !== null) return dependency;
    const waiting: Task[] = [];
    for (const other of view.table("tasks").by("writes-volume", volume.name)) {
      if (other.id === task.id) continue;
      if (holdsVolume(other, volume)) return say`${rule}; ${describeWait(other, task, view)}`;
      if (isWaiting(other, volume) && findDependencyWait(other, view) === null) waiting.push(other);
    }
    // Only one task is placed, because its assignment may be proposed but not yet committed.
    const first = waiting.find((other) => compareClaims(other, task, view) < 0);
    if (first !== undefined) return say`${rule}; ${describeWait(first, task, view)}`;
  }
  return null;
}

/** Returns true if a new task of the slot cannot start until its current task has stopped. */
export function slotHasOneWriter(service: Service, slot: number, view: View): boolean {
  const writer = { ...service.spec, specVersion: service.specVersion };
  const volumes = findWrittenVolumes(writer, templateTask(service, slot), view);
  return volumes.some((volume) => volume.hasOneWriter);
}

/**
 * Returns true if the task may be declared as ended only by its node or by an operator, because the
 * next task must not run at the same time on another node.
 */
export function needsFencing(task: Task, view: View): boolean {
  if (isExclusiveTask(task, view)) return true;
  return findSoleWriterVolumes(task, view).some(({ isExternal }) => isExternal);
}

/** Describes the volumes that a task writes to. The current labels of its service apply. */
export function findTaskVolumes(task: Task, view: View): readonly WrittenVolume[] {
  if (task.spec.container.mounts.length === 0) return [];
  const service = view.table("services").get(task.serviceId);
  const current = service === undefined ? [] : writtenMounts(service.spec.task.container);
  const mounts = writtenMounts(task.spec.container).map(
    (mount) => current.find(({ source }) => source === mount.source) ?? mount,
  );
  const writer = {
    name: task.serviceName,
    labels: service?.spec.labels ?? task.serviceLabels,
    task: { ...task.spec, container: { ...task.spec.container, mounts } },
    specVersion: service?.specVersion ?? task.specVersion,
  };
  // On the other nodes, the name of a managed volume means an ordinary one to a global task.
  return findWrittenVolumes(writer, task, view).map((volume) =>
    task.slot > 0 || volume.managed?.nodeId === task.nodeId
      ? volume
      : { ...volume, managed: undefined },
  );
}

/** Returns the other services that mount a volume of this name writable. */
export function findOtherWriters(
  name: string,
  serviceName: string,
  view: View,
): readonly Service[] {
  const services = [...view.table("services").by("writes-volume", name)];
  return services.filter(({ spec }) => spec.name !== serviceName);
}

/** Returns the writable mounts of a volume in other services, each with the labels of its service. */
function findOtherMounts(name: string, serviceName: string, view: View) {
  const slots = [1, ...(name.match(/\d+/g) ?? []).map(Number)];
  const services = [name, templateSourceKey].flatMap((key) =>
    findOtherWriters(key, serviceName, view),
  );
  return [...new Set(services)].flatMap((service) =>
    writtenMounts(service.spec.task.container)
      .filter(({ source }) =>
        slots.some((slot) => stableName(source, templateTask(service, slot)) === name),
      )
      .map((mount) => ({ mount, labels: service.spec.labels })),
  );
}

function describeVolume(
  name: string,
  mount: WrittenMount,
  writer: Writer,
  view: View,
): WrittenVolume {
  const others = findOtherMounts(name, writer.name, view);
  const row = findVolume(view, name);
  // A mount without options gets the shared storage on a node where another task has created the volume.
  const mounts = row === undefined ? [mount, ...others.map((other) => other.mount)] : [mount];
  const isExternal = writableExternalMounts({ mounts }).length > 0;
  const managed = isExternal ? undefined : row;
  const own = mount.volume?.labels ?? {};
  // The row receives the labels of a new spec a moment after the spec is stored.
  const isOwnNewer = writer.specVersion > (managed?.labelSource?.specVersion ?? 0);
  const rowLabels = isOwnNewer && declaredWriters(own) !== null ? {} : (managed?.labels ?? {});
  const labelSets = [own, rowLabels, ...others.map((other) => other.mount.volume?.labels ?? {})];
  const hasExclusiveWriter = [writer, ...others].some(({ labels }) => isExclusive(labels));
  return {
    name,
    managed,
    isExternal,
    hasOneWriter: hasOneWriter(labelSets, hasExclusiveWriter),
    allowsMany: labelSets.some((labels) => declaredWriters(labels) === "many"),
  };
}

/** Returns the volumes with one writer whose data is the same wherever the task runs. */
function findSoleWriterVolumes(task: Task, view: View): readonly WrittenVolume[] {
  return findTaskVolumes(task, view).filter(
    (volume) => volume.hasOneWriter && (volume.isExternal || volume.managed !== undefined),
  );
}

/**
 * A task that has failed keeps the volume until its successor exists. A stopping task on a managed
 * volume does not hold its successor up here, because that one can prepare on the same node.
 */
function holdsVolume(task: Task, { managed }: WrittenVolume): boolean {
  if (isBefore(task.status.state, "assigned")) return false;
  if (managed === undefined) return mayBeRunning(task) || !isTerminal(task.desired);
  return !isTerminal(task.desired) && (managed.nodeId ?? task.nodeId) === task.nodeId;
}

/** A global task that is bound for another node than the volume's does not compete for it. */
function isWaiting({ status, desired, slot, nodeId }: Task, { managed }: WrittenVolume): boolean {
  const competes = slot > 0 || managed === undefined || managed.nodeId === nodeId;
  return competes && isBefore(status.state, "assigned") && !isTerminal(desired);
}

function findDependencyWait(task: Task, view: View): string | null {
  return task.desired === "ready" ? taskWaitReason(task, view) : null;
}

/** The slot that wrote last goes first, so that a restart does not hand a database's volume to another service. */
function compareClaims(a: Task, b: Task, view: View): number {
  const ranAt = (task: Task) => {
    const tasks = [...view.table("tasks").by("slot", `${task.serviceId}/${slotKey(task)}`)];
    const sameRun = tasks.filter(({ jobIteration }) => jobIteration === task.jobIteration);
    return Math.max(0, ...sameRun.map(({ runningAt }) => runningAt ?? 0));
  };
  return ranAt(b) - ranAt(a) || compareAge(a, b);
}

function describeWait(holder: Task, task: Task, view: View): Message {
  const node = view.table("nodes").get(holder.nodeId ?? "");
  if (mayBeRunning(holder) && node?.state === "down") {
    const name = nodeName(view, node.id);
    return say`node ${name} is down and may still write to it; if the node is powered off, run ${command("node fence", name)}`;
  }
  if (isTerminal(holder.desired)) return "waiting for the previous task to stop";
  const { serviceName } = holder;
  if (holder.oneOff !== undefined) return `container ${taskName(holder)} has it until it exits`;
  if (task.oneOff !== undefined) return `a task ${ofService(serviceName)} has it`;
  if (holder.serviceId !== task.serviceId) {
    return `a task ${ofService(serviceName)} has it; stop that service, or ${readOnlyAdvice} in one of them`;
  }
  return holder.jobIteration === undefined && holder.slot > 0
    ? say`another replica has it; run ${command("service scale", null, { rest: [`${serviceName}=1`] })}`
    : "another task of the service has it";
}
