/** Warns when several tasks write to one volume. */

import { findDatabase } from "../../../manager/common/databases.ts";
import {
  findOtherWriters,
  findSpecVolumes,
  findTaskVolumes,
  findWrittenVolumes,
} from "../../../manager/common/writers.ts";
import { isExclusive } from "../../../model/exclusive.ts";
import { isImageVolume } from "../../../model/image-volumes.ts";
import type { Service, ServiceSpec } from "../../../model/service.ts";
import type { Task } from "../../../model/task.ts";
import { isTerminal } from "../../../model/task-state.ts";
import { isPerSlot } from "../../../model/task-volumes.ts";
import { hasManagedLabel } from "../../../model/volume-declarations.ts";
import {
  readOnlyAdvice,
  sharingAdvice,
  writtenMounts,
  writtenVolumeNames,
} from "../../../model/volume-writers.ts";
import type { View } from "../../../store/types.ts";
import { getStack } from "../../access/model/user.ts";

const declareAdvice =
  "which corrupts data that is not made for it; give the volume the label shoal.volume.writers=one, or shoal.volume.writers=many if that is intended";
/** The label `many` would also admit a second server, and `one` would shut out the first at its next start. */
const toolAdvice = `which is safe for the backup tool of a database, and for programs that lock their files; otherwise, ${readOnlyAdvice} in all services but one`;

/**
 * Returns a warning for each volume that gains its second writer through `spec`. `after` has the
 * other changes of the same deployment.
 */
export function writerWarnings(spec: ServiceSpec, before: View, after: View = before): string[] {
  const [previous] = before.table("services").by("name", spec.name.toLowerCase());
  const names = { serviceId: previous?.id ?? "", serviceName: spec.name };
  const slot = { id: "", ...names, serviceLabels: spec.labels, slot: 1, nodeId: null };
  const warnings = writtenMounts(spec.task.container).flatMap((mount) => {
    const task = { ...spec.task, container: { ...spec.task.container, mounts: [mount] } };
    const writer = { ...spec, task, specVersion: Number.POSITIVE_INFINITY };
    const [volume] = findWrittenVolumes(writer, slot, after);
    if (volume === undefined || (volume.allowsMany && !volume.hasOneWriter)) return [];
    const { name } = volume;
    const isManaged =
      !volume.isExternal && (!!volume.managed || hasManagedLabel(mount.volume?.labels ?? {}));
    const database = findDatabase(name, after);
    // Many images declare a `VOLUME` that their program never writes.
    const isUnused = isImageVolume(mount) && (volume.managed?.isEmpty ?? !volume.managed);
    const count = (own: ServiceSpec | undefined, view: View) => {
      const others = findOtherWriters(name, spec.name, view).map((other) => other.spec);
      const mayOverlap = isManaged && !volume.hasOneWriter && database === null && !isUnused;
      return others.reduce(
        (sum, other) => sum + countWriters(other, name, false),
        own === undefined ? 0 : countWriters(own, mount.source, mayOverlap),
      );
    };
    const [was, now] = [count(previous?.spec, before), count(spec, after)];
    const isNewRule =
      volume.hasOneWriter &&
      previous !== undefined &&
      findSpecVolumes(previous.spec, before).some((one) => one.name === name && !one.hasOneWriter);
    const own = countWriters(spec, mount.source, false);
    if (now < 2 || (now <= was && !isNewRule) || own === 0) return [];
    const others = findOtherWriters(name, spec.name, after);
    const where = isManaged || volume.isExternal ? "" : " on the same node";
    if (volume.hasOneWriter) {
      return `volume ${name} allows one writer${where}, but ${now} tasks mount it writable; the others wait`;
    }
    if (database !== null) {
      if (own === 1 && others.every((other) => isTool(spec, other.spec))) return [];
      return `volume ${name} gains a second writer, but holds a database (${database}); a task${where} waits until the first writer has stopped, unless it is a tool of the same stack, such as a backup`;
    }
    const stack = getStack(spec.labels);
    const isForeign = others.some((other) => getStack(other.spec.labels) !== stack);
    if (isForeign && stack !== undefined && isManaged && previous === undefined) {
      return `volume ${name} gains a second writer beside a service outside stack ${stack}; for data of its own, give the volume another name in the file; to share it, ${sharingAdvice}`;
    }
    // A new service with replicas on an ordinary volume is everyday use of Docker.
    if (was >= 2 || (was === 0 && !isManaged)) return [];
    return `volume ${name} gains a second writer${where && ` if two tasks run${where}`}, ${others.length > 0 ? toolAdvice : declareAdvice}`;
  });
  return [...new Set(warnings)];
}

/** Predicts whether the node lets one service write beside the other's database. */
function isTool(a: ServiceSpec, b: ServiceSpec): boolean {
  const describe = ({ task: { container } }: ServiceSpec) =>
    JSON.stringify([container.image, container.command, container.args]);
  const stack = getStack(a.labels);
  return stack !== undefined && stack === getStack(b.labels) && describe(a) !== describe(b);
}

/** Returns a notice for each volume to which another running task writes as well. */
export function sharedWriterNotices(task: Task, view: View): string[] {
  if (!isWriting(task)) return [];
  return findTaskVolumes(task, view).flatMap(({ name, isExternal, hasOneWriter, allowsMany }) => {
    if (allowsMany && !hasOneWriter) return [];
    const others = isExternal
      ? view.table("tasks").by("writes-volume", name)
      : view.table("tasks").by("node", task.nodeId ?? "");
    for (const other of others) {
      if (other.id === task.id || !isWriting(other)) continue;
      if (!writtenVolumeNames(other).includes(name)) continue;
      const isSameService = other.serviceId === task.serviceId;
      // The node has admitted it as a tool.
      if (!hasOneWriter && !isSameService && findDatabase(name, view) !== null) continue;
      const shared = `warning: another task also writes to volume ${name}`;
      return hasOneWriter
        ? `${shared}, which allows one writer, so the next task of one of them will wait; ${readOnlyAdvice} in the other, or give it the label shoal.volume.writers=many`
        : `${shared}, ${isSameService ? declareAdvice : toolAdvice}`;
    }
    return [];
  });
}

/**
 * Returns a warning for `docker info` if an exclusive service shares a volume. Its tasks may have
 * started under an earlier release, and the next one would wait.
 */
export function exclusiveSharingWarnings({ id, spec }: Service, view: View): string[] {
  if (!isExclusive(spec.labels)) return [];
  for (const task of view.table("tasks").by("service", id)) {
    if (isWriting(task))
      return sharedWriterNotices(task, view).map((notice) => notice.replace(/^warning: /, ""));
  }
  return [];
}

function isWriting({ status, desired }: Task): boolean {
  return status.state === "running" && !isTerminal(desired);
}

/** Returns how many tasks of a service write to the same volume at once. */
function countWriters(
  { mode, task, update }: ServiceSpec,
  source: string,
  mayOverlap: boolean,
): number {
  if (!writtenMounts(task.container).some((mount) => mount.source === source)) return 0;
  const tasks =
    mode.kind === "replicated"
      ? mode.replicas
      : mode.kind === "replicated-job"
        ? Math.min(mode.maxConcurrent, mode.totalCompletions)
        : 1;
  const overlap = mayOverlap && tasks > 0 && update?.order === "start-first" ? 1 : 0;
  return (isPerSlot(source) ? Math.min(1, tasks) : tasks) + overlap;
}
