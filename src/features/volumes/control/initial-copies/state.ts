/** Decides whether a volume still needs its initial copy, and whether that has failed. */

import { allData, command, type Message, say } from "../../../../lib/advice.ts";
import { stackExpires } from "../../../../manager/common/expiring-stacks.ts";
import { findVolume } from "../../../../manager/common/task-volumes.ts";
import { readLabel, shoalLabels } from "../../../../model/labels.ts";
import { isJob, type Service } from "../../../../model/service.ts";
import type { Task } from "../../../../model/task.ts";
import { mountedVolumes, readCopySource } from "../../../../model/volume-declarations.ts";
import type { View } from "../../../../store/types.ts";
import { ownsStack } from "../../../access/model/user.ts";
import type { InitialCopy } from "../../model/initial-copy.ts";
import { lineageOf, type ManagedVolume } from "../../model/managed-volume.ts";
import type { RestoreSource } from "../../model/volume-backup.ts";
import { isRestrictedMount } from "../../model/volume-owner.ts";
import { findDeclaringServices } from "../declare.ts";
import { initialCopyAttemptsMax } from "../limits.ts";
import { servicesUsing, serviceVolumes } from "../lookup.ts";
import { findCopySource, mayCopyVolume } from "./source.ts";

export type NextCopy =
  | {
      readonly kind: "due";
      readonly source: RestoreSource;
      readonly record: Omit<InitialCopy, "transferId">;
      readonly services: readonly Service[];
    }
  /** `reason` has no text from a node, because that can name the repository. */
  | { readonly kind: "failed"; readonly reason: Message };

/**
 * Returns what happens next to a volume that waits for its initial copy, and null for any other.
 * Only a volume for which no node has data is unplaced, so a copy never replaces data.
 */
export function findNextCopy(volume: ManagedVolume, visible: View): NextCopy | null {
  const view = visible.unrestricted ?? visible;
  const sourceName = readCopySource(volume.labels);
  if (sourceName === null || volume.state !== "unplaced" || volume.transfer !== null) return null;
  const source = findAllowedSource(volume, sourceName, view);
  if (typeof source === "string" || "text" in source) return { kind: "failed", reason: source };
  const { snapshot } = source;
  const services = servicesUsing(volume.name, view);
  const specVersion = services.reduce((newest, one) => Math.max(newest, one.specVersion), 0);
  const last = findInitialCopy(volume);
  const restart = last === undefined ? describeRestart(volume, view) : null;
  if (restart !== null) {
    const cause = `the jobs and release steps of stack ${volume.stack} would not run on a new copy`;
    return { kind: "failed", reason: say`${cause}; run ${restart}` };
  }
  // A newer backup or a deployment may have removed the cause of a failure.
  const isRepeated = last?.snapshot.id === snapshot.id && last.specVersion >= specVersion;
  const attempt = isRepeated ? last.attempt + 1 : 1;
  const isCanceled = isRepeated && volume.failures.at(-1)?.isCanceled === true;
  if (attempt <= initialCopyAttemptsMax && !isCanceled) {
    const record = { sourceName, snapshot, lineage: lineageOf(volume), specVersion, attempt };
    return { kind: "due", source, record, services };
  }
  const cause = isCanceled
    ? "the copy was canceled"
    : `the restore has failed ${initialCopyAttemptsMax} times`;
  const remedy = say`to try again, deploy the stack again, or run ${command("service update", null, { flags: ["--force"], rest: [{ placeholder: "SERVICE" }] })}`;
  return { kind: "failed", reason: say`${cause}; ${remedy}` };
}

/**
 * Returns the commands without which the volume gets no second copy, or null if it needs none. A job
 * may have removed personal data from the first copy, and the services must not serve that data.
 */
export function describeRestart(volume: ManagedVolume, view: View): Message | null {
  const { name, stack, initialCopy } = volume;
  if (initialCopy === undefined || !stack) return null;
  const hasUsedCopy = servicesUsing(name, view).some(
    ({ meta }) => (meta.createdVersion ?? 0) <= initialCopy.specVersion,
  );
  const isPrepared = [...view.table("services").by("stack", stack)].some(
    ({ spec }) => isJob(spec) || (readLabel(shoalLabels.preStart, spec.labels) ?? []).length > 0,
  );
  return hasUsedCopy && isPrepared ? describeRedeployment(volume, view) : null;
}

export function describeRedeployment({ stack }: ManagedVolume, view: View): Message {
  const options = stackExpires(view, stack) ? { flags: ["--volumes"], loses: allData } : {};
  return say`${command("stack rm", stack ?? "", options)} and deploy the stack again`;
}

/** A deployer's spec outlives the check of its rights, and each new slot gets a newer backup. */
function findAllowedSource(
  { name, labels, stack }: ManagedVolume,
  sourceName: string,
  view: View,
): RestoreSource | Message {
  if (sourceName === name) return "a volume cannot be a copy of itself";
  const isAllowed =
    !isRestrictedMount(labels) ||
    [...view.table("users").all()].some(
      ({ spec }) =>
        spec.role === "deployer" && ownsStack(spec, stack) && mayCopyVolume(spec, view, sourceName),
    );
  return isAllowed
    ? findCopySource(view, sourceName)
    : say`no deployer of stack ${stack ?? ""} may copy it; an admin can allow that with ${command("user update", null, { rest: [{ placeholder: "USER" }, "--share-add", `copy:${sourceName}`] })}`;
}

/** Returns the record of the initial copy, unless other data has taken the volume's name since. */
export function findInitialCopy(volume: ManagedVolume): InitialCopy | undefined {
  return volume.initialCopy?.lineage === lineageOf(volume) ? volume.initialCopy : undefined;
}

/** Returns the record of the initial copy if the volume's transfer is that copy. */
export function findRunningCopy({ initialCopy, transfer }: ManagedVolume): InitialCopy | undefined {
  return initialCopy?.transferId === transfer?.id ? initialCopy : undefined;
}

/** Returns why no task may mount a volume that waits for its initial copy, and null for any other. */
export function describeNextCopy(volume: ManagedVolume, view: View): Message | null {
  const next = findNextCopy(volume, view);
  if (next === null) return null;
  const [{ name }, sourceName] = [volume, readCopySource(volume.labels) ?? ""];
  if (next.kind === "failed") {
    return say`volume ${name} was not copied from ${sourceName}: ${next.reason}; to start with an empty volume instead, remove the label shoal.volume.from`;
  }
  return isCopyDeclared(name, next.record.sourceName, view)
    ? `volume ${name} is copied from ${sourceName} once a node that can run its tasks is free`
    : say`volume ${name} has no data, and no service declares its label shoal.volume.from any longer; ${command("volume rm", name)} removes it once no service mounts it`;
}

export function isCopyDeclared(name: string, sourceName: string, view: View): boolean {
  return findDeclaringServices(name, view).some(
    ({ labels }) => readCopySource(labels) === sourceName,
  );
}

/** Returns the reason why a volume of the service has not been copied and will not be, or null. */
export function findFailedCopy(service: Service, view: View): Message | null {
  for (const { name, labels } of serviceVolumes(service, view)) {
    const sourceName = readCopySource(labels);
    const volume = sourceName === null ? undefined : findVolume(view, name);
    // The row gets the labels of a new spec a moment later.
    if (volume === undefined || readCopySource(volume.labels) !== sourceName) continue;
    if (findNextCopy(volume, view)?.kind === "failed") return describeNextCopy(volume, view);
  }
  return null;
}

/** Returns true if the replacement of a running task would have to wait for an initial copy. */
export function awaitsInitialCopy(task: Task, view: View): boolean {
  const container = view.table("services").get(task.serviceId)?.spec.task.container;
  if (container === undefined || task.status.state !== "running") return false;
  return mountedVolumes(container, task).some(
    ({ name, labels }) => readCopySource(labels) !== null && findVolume(view, name)?.nodeId == null,
  );
}
