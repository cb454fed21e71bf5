/** Describes the swarm's backups, and what the loss of all nodes would lose now. */

import type { InstantMs } from "../../../lib/clock.ts";
import { eachInSteps, type Steps } from "../../../lib/steps.ts";
import { stackExpires } from "../../../manager/common/expiring-stacks.ts";
import { isDrill } from "../../../manager/common/lookup.ts";
import { unmanagedVolumes } from "../../../manager/common/task-volumes.ts";
import { readBackupPolicy } from "../../../model/backup-policy.ts";
import type { View } from "../../../store/types.ts";
import { getStack } from "../../access/model/user.ts";
import { findSecret } from "../../volumes/control/backups/jobs.ts";
import { listSecretFlags } from "../../volumes/control/backups/last-backup.ts";
import { isDispensable } from "../../volumes/control/empty-volumes.ts";
import { isDirectoryRepository } from "../../volumes/model/backup-repository.ts";
import { findLastBackup, type ManagedVolume } from "../../volumes/model/managed-volume.ts";
import { listedExposuresMax } from "../model/limits.ts";
import type { ExposureJson, SwarmBackupStatusJson } from "../model/status.ts";
import { getBackupPolicy, getBackupState, listVolumesWithLostBackup } from "./lookup.ts";

export function* describeBackups(view: View): Steps<SwarmBackupStatusJson> {
  const policy = getBackupPolicy(view);
  const { last, failure, dueAt, job, requestId } = getBackupState(view);
  return {
    Secret: policy?.secretName ?? "",
    Schedule: policy?.schedule ?? "",
    NextAt: formatTime(dueAt),
    PendingIDs: [job?.id ?? [], requestId ?? []].flat(),
    Last: last && {
      ID: last.jobId,
      Snapshot: last.snapshotId,
      At: formatTime(last.at) ?? "",
      Images: last.imageCount,
      Warning: last.warning ?? "",
    },
    Failure: failure && { ID: failure.jobId, Reason: failure.reason },
    Exposure: [yield* describeState(view), ...limit(yield* listVolumes(view))],
    IsDrill: isDrill(view),
  };
}

function* describeState(view: View): Steps<ExposureJson> {
  const { last, failure } = getBackupState(view);
  const Subject = "services, secrets and images";
  if (last === null) {
    const isOff = getBackupPolicy(view) === null;
    const Note = isOff ? 'run "shoal swarm update --backup SECRET"' : "no backup has succeeded yet";
    return { Subject, Since: null, Note };
  }
  let changed = 0;
  yield* eachInSteps(view.table("services").all(), ({ specVersion }) => {
    if (specVersion > last.index) changed += 1;
  });
  const count = changed === 1 ? "1 service has" : `${changed} services have`;
  const doubt =
    failure === null ? [] : "a later backup has failed, so the repository may be unusable";
  const notes = [
    doubt,
    changed === 0 ? [] : `${count} changed`,
    describeDirectory(last.secretName, view),
  ];
  return { Subject, Since: formatTime(last.at), Note: notes.flat().join("; ") };
}

/** The volumes without a backup come first, and then those with the oldest one. Expiring stacks are left out. */
function* listVolumes(view: View): Steps<readonly ExposureJson[]> {
  const exposures: ExposureJson[] = [];
  const lost = new Set(listVolumesWithLostBackup(view));
  yield* eachInSteps(view.table("volumes").all(), (volume) => {
    if (volume.keptFrom !== undefined || volume.state === "unplaced") return;
    if (stackExpires(view, volume.stack) || isDispensable(volume)) return;
    exposures.push(describeVolume(volume, lost.has(volume.name), view));
  });
  const ordinary = new Set<string>();
  yield* eachInSteps(view.table("services").by("mounts-volumes", "yes"), (service) => {
    if (stackExpires(view, getStack(service.spec.labels))) return;
    for (const name of unmanagedVolumes(service, 1, view)) ordinary.add(name);
  });
  for (const name of ordinary) {
    exposures.push({
      Subject: `volume ${name}`,
      Since: null,
      Note: "it has no label shoal.backup",
    });
  }
  return exposures.sort((a, b) => (a.Since ?? "").localeCompare(b.Since ?? ""));
}

function describeVolume(volume: ManagedVolume, isBackupLost: boolean, view: View): ExposureJson {
  const { name, labels, meta } = volume;
  const [Subject, advice] = [`volume ${name}`, `run "shoal volume backup ${name}"`];
  if (isBackupLost)
    return { Subject, Since: null, Note: `the repository lacks its last backup; ${advice}` };
  const Since = formatTime(findLastBackup(volume)?.snapshot.time ?? null);
  if (readBackupPolicy(labels) === null)
    return { Subject, Since, Note: "it has no label shoal.backup" };
  if (Since === null) return { Subject, Since, Note: advice };
  if (listSecretFlags(volume, view).length > 0)
    return { Subject, Since, Note: `that backup is in another repository; ${advice}` };
  const { last, restore } = getBackupState(view);
  // A restore creates the rows of its volumes again.
  const isRestored = restore?.plan.volumes.some((one) => one.name === name) === true;
  const isNewer = last !== null && !isRestored && (meta.createdVersion ?? 0) > last.index;
  const Note = "it is newer than the swarm's backup, so it would need its own restore";
  return { Subject, Since, Note: isNewer ? Note : "" };
}

function limit(exposures: readonly ExposureJson[]): readonly ExposureJson[] {
  const [next, ...rest] = exposures.slice(listedExposuresMax);
  if (next === undefined || rest.length === 0) return exposures;
  const more = { Subject: `${rest.length + 1} more volumes`, Since: next.Since, Note: "at most" };
  return [...exposures.slice(0, listedExposuresMax), more];
}

function describeDirectory(secretName: string, view: View): readonly string[] {
  return isDirectoryRepository(findSecret(view, secretName)?.spec.data ?? "")
    ? ["the repository is a directory, so it survives only if it is on another server"]
    : [];
}

function formatTime(at: InstantMs | null): string | null {
  return at === null ? null : new Date(at).toISOString();
}
