/** Refuses a service whose volume could not be copied, and tells the user what a copy contains. */

import type { InstantMs } from "../../../../lib/clock.ts";
import { failure } from "../../../../lib/errors.ts";
import { formatGoDuration } from "../../../../lib/format-duration.ts";
import { stackExpires } from "../../../../manager/common/expiring-stacks.ts";
import { findVolume } from "../../../../manager/common/task-volumes.ts";
import type { Service, ServiceSpec } from "../../../../model/service.ts";
import { mountedVolumes, readCopySource } from "../../../../model/volume-declarations.ts";
import type { View } from "../../../../store/types.ts";
import { getStack } from "../../../access/model/user.ts";
import type { BackupSnapshot } from "../../model/backup-snapshot.ts";
import { findListedCopies } from "../node-lists.ts";
import { findCopySource } from "./source.ts";
import { findInitialCopy, findRunningCopy } from "./state.ts";

/** A label that the service already has is not checked again, so that it never prevents scaling. */
export function checkInitialCopies(view: View, spec: ServiceSpec, current: Service | null): void {
  const before = current === null ? [] : listCopies(current.spec);
  for (const { name, sourceName } of listCopies(spec)) {
    if (before.some((one) => one.name === name && one.sourceName === sourceName)) continue;
    const subject = `cannot copy volume ${name} from ${sourceName}`;
    if (name === sourceName) {
      const advice =
        "deploy the file under another stack name, or remove the key name from the volume";
      throw failure("invalid", `${subject}: a volume cannot be a copy of itself; ${advice}`);
    }
    if (hasOwnData(view, name) && !stackExpires(view, getStack(spec.labels))) {
      throw failure(
        "failed-precondition",
        `${subject}: it already has data that is no copy, and the label shoal.volume.from is only for a new volume; deploy the file under another stack name`,
      );
    }
    const source = hasData(view, name) ? null : findCopySource(view, sourceName);
    if (typeof source === "string") throw failure("failed-precondition", `${subject}: ${source}`);
  }
}

/** Returns a line for each volume with the label `shoal.volume.from`, with the age of its data. */
export function describeInitialCopies(spec: ServiceSpec, view: View, now: InstantMs): string[] {
  const describe = (sourceName: string, { id, time }: BackupSnapshot) => {
    const ageMs = Math.max(0, now - time);
    const age = formatGoDuration(Math.floor(ageMs / 1_000) * 1e9);
    return `snapshot ${id.slice(0, 8)} of volume ${sourceName}, which is ${age} old`;
  };
  const stack = getStack(spec.labels);
  const permanence =
    stack === undefined || stackExpires(view, stack)
      ? ""
      : `; stack ${stack} does not expire, so the copy stays until it is removed`;
  return listCopies(spec).map(({ name, sourceName }) => {
    const volume = findVolume(view, name);
    if (hasData(view, name)) {
      const copy = volume?.nodeId == null ? undefined : findInitialCopy(volume);
      const origin =
        copy === undefined
          ? `; the label shoal.volume.from=${sourceName} applies only to a new volume`
          : `, which began as a copy of ${describe(copy.sourceName, copy.snapshot)}`;
      return `volume ${name} keeps its data${origin}`;
    }
    const running = volume && findRunningCopy(volume);
    const source = running?.sourceName === sourceName ? running : findCopySource(view, sourceName);
    return typeof source === "string"
      ? `volume ${name} cannot be copied from ${sourceName}: ${source}`
      : `volume ${name} starts as a copy of ${describe(sourceName, source.snapshot)}${permanence}`;
  });
}

/** The volume of the first slot stands for those of all slots. */
function listCopies({ name: serviceName, labels: serviceLabels, task }: ServiceSpec) {
  const slot = { id: "", serviceId: "", serviceName, serviceLabels, slot: 1, nodeId: null };
  return mountedVolumes(task.container, slot).flatMap(({ name, labels }) => {
    const sourceName = readCopySource(labels);
    return sourceName === null ? [] : [{ name, sourceName }];
  });
}

/** A file that expects a copy may have jobs that must never run on the original, such as one that scrubs it. */
function hasOwnData(view: View, name: string): boolean {
  const { initialCopy, labels = {} } = findVolume(view, name) ?? {};
  return hasData(view, name) && initialCopy === undefined && readCopySource(labels) === null;
}

function hasData(view: View, name: string): boolean {
  const volume = findVolume(view, name);
  return volume === undefined || volume.state === "locating"
    ? volume?.nodeId != null || findListedCopies(view, name).length > 0
    : volume.state !== "unplaced";
}
