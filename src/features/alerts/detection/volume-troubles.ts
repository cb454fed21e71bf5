/** Finds the troubles of managed volumes and their backups. */

import { joinAdvice, type Message, mapText } from "../../../lib/advice.ts";
import type { InstantMs } from "../../../lib/clock.ts";
import { readBackupPolicy } from "../../../model/backup-policy.ts";
import { readLabel, shoalLabels } from "../../../model/labels.ts";
import type { Labels } from "../../../model/stored.ts";
import type { View } from "../../../store/types.ts";
import { findSecret } from "../../volumes/control/backups/jobs.ts";
import {
  backupNotices,
  findBackupObstacle,
  findSecretProblem,
} from "../../volumes/control/backups/status.ts";
import { getVolumeStack } from "../../volumes/control/lookup.ts";
import { displayState, unavailableReason, volumeNotice } from "../../volumes/control/status.ts";
import { findCopy } from "../../volumes/model/copies.ts";
import {
  activationOf,
  countPendingFailures,
  lineageOf,
  type ManagedVolume,
} from "../../volumes/model/managed-volume.ts";
import { hasFailedCheck } from "../../volumes/model/volume-backup.ts";
import type { Subject } from "../model/alert.ts";
import {
  missedStandbyRunsMax,
  type RuleName,
  transferFailuresMin,
  transferStalledMsMax,
} from "../model/rules.ts";
import { findNodeCause } from "./node-troubles.ts";
import { listSecretValues, scrub } from "./scrub.ts";
import type { Findings } from "./trouble.ts";

export function listBackupValues(labels: Labels, view: View): readonly string[] {
  const policy = readBackupPolicy(labels);
  return policy === null ? [] : listSecretValues(findSecret(view, policy.secretName));
}

export function findVolumeTroubles(
  findings: Findings,
  volume: ManagedVolume,
  view: View,
  now: InstantMs,
): void {
  if (volume.keptFrom !== undefined) return;
  const { id, name, labels } = volume;
  const add = (topic: string, rules: readonly RuleName[], explain: () => Message | null) => {
    if (rules.length === 0) return;
    const subject: Subject = {
      kind: "volume",
      id,
      name,
      stack: getVolumeStack(view, volume) ?? "",
    };
    const describe = () => ({
      cause: mapText(explain() ?? "", (text) => scrub(text, listBackupValues(labels, view), view)),
    });
    const node = view.table("nodes").get(volume.nodeId ?? "");
    // Neither a backup nor a copy is possible without the volume's node.
    const cause = topic === "data" || node?.state === "ready" ? null : findNodeCause(node, view);
    const troubles = rules.map((rule) => ({ rule, subject, describe, lineage: lineageOf(volume) }));
    findings.add(`volume/${id}/${topic}`, troubles, cause);
  };
  const isLost = ["lost", "missing", "ambiguous"].includes(displayState(volume, view));
  if (volume.transfer !== null) findings.undecided.add(`volume/${id}/data`);
  // Without a trusted clock, nothing shows whether a copy or a backup is too old.
  const trustedNow = findings.isClockDoubted ? null : now;
  for (const topic of trustedNow === null ? ["standby", "backup", "transfer"] : []) {
    findings.undecided.add(`volume/${id}/${topic}`);
  }
  if (isLost) {
    add("data", ["VolumeLost"], () => unavailableReason(volume, view));
    for (const topic of ["standby", "backup"]) findings.undecided.add(`volume/${id}/${topic}`);
  } else if (volume.nodeId !== null) {
    const isStale = trustedNow !== null && isStandbyStale(volume, trustedNow);
    const rules = isStale ? (["VolumeStandbyStale"] as const) : [];
    add("standby", rules, () => volume.standbyRuns.error);
    const explain = () => {
      const notices = backupNotices(volume, view);
      return notices.length > 0 ? joinAdvice(notices, "; ") : findBackupObstacle(volume, view);
    };
    add("backup", selectBackupRules(volume, view, trustedNow), explain);
  }
  add(
    "transfer",
    trustedNow !== null && isStuck(volume, trustedNow) ? ["VolumeMoveStuck"] : [],
    () => volumeNotice(volume, view),
  );
}

function isStandbyStale({ labels, copies, meta }: ManagedVolume, now: InstantMs): boolean {
  const intervalMs = readLabel(shoalLabels.volumeStandby, labels);
  const ageMs = now - (findCopy({ copies }, "standby")?.takenAt ?? meta.createdAt);
  return intervalMs !== null && ageMs > missedStandbyRunsMax * intervalMs;
}

function isStuck(volume: ManagedVolume, now: InstantMs): boolean {
  const progressAt = (volume.transfer ?? activationOf(volume))?.progressAt ?? now;
  return (
    now - progressAt > transferStalledMsMax ||
    countPendingFailures(volume, now) >= transferFailuresMin
  );
}

function selectBackupRules(
  { backup, labels }: ManagedVolume,
  view: View,
  now: InstantMs | null,
): readonly RuleName[] {
  const policy = readBackupPolicy(labels);
  if (backup === undefined || policy === null) return [];
  const { failure, last, maintenance, overdueAt, job } = backup;
  const rules: RuleName[] = [];
  const hasFailed =
    (failure !== null && failure.isCanceled !== true) ||
    last?.warning != null ||
    maintenance.error !== null ||
    findSecretProblem(view, policy.secretName) !== null;
  if (hasFailed) rules.push("VolumeBackupFails");
  // A first attempt that is still running may only be slow.
  const isTrying = job?.kind === "backup" && failure === null;
  const isOverdue = now !== null && overdueAt !== null && overdueAt <= now;
  if (isOverdue && !isTrying) rules.push("VolumeBackupOverdue");
  if (hasFailedCheck(backup)) rules.push("VolumeBackupCheckFailed");
  return rules;
}
