/** Converts the volume reports of nodes into row updates. A report about an outdated assignment is ignored. */

import type { InstantMs } from "../../../lib/clock.ts";
import { updateRow } from "../../../store/actions.ts";
import type { Action, View } from "../../../store/types.ts";
import type { AssignmentReport } from "../../../wire/volumes.ts";
import {
  compareOrder,
  findCopy,
  isStandbyNode,
  listOldCopies,
  withStandbyCopy,
} from "../model/copies.ts";
import {
  type ActivatingVolume,
  findImageError,
  isActivating,
  isInDoubt,
  type ManagedVolume,
  type Transfer,
} from "../model/managed-volume.ts";
import { storeBackupReport } from "./backups/jobs.ts";
import { reportedErrorLengthMax } from "./limits.ts";
import { servicesUsing } from "./lookup.ts";
import { withPause } from "./outcomes.ts";
import { storeRemovedVolume } from "./removed-row.ts";
import { failRun } from "./standby.ts";

type Report<K extends AssignmentReport["kind"]> = Extract<AssignmentReport, { readonly kind: K }>;

/** A size is stored again only if it has changed by this share, which keeps idle swarms quiet. */
const sizeChangeMin = 0.01;

/** The fields of a report are not trusted, because any worker can send one. */
export function storeReport(
  report: AssignmentReport,
  nodeId: string,
  view: View,
  now: InstantMs,
): Action | null {
  const volume = view.table("volumes").get(report.volumeId);
  if (volume === undefined) return null;
  switch (report.kind) {
    case "holder":
      return isHolder(volume, nodeId, report.copyId) ? storeHolder(volume, report) : null;
    case "removed":
      return isHolder(volume, nodeId, report.copyId) ? storeRemoval(volume, view) : null;
    case "pause":
      return volume.nodeId === nodeId ? storePause(volume, report, now) : null;
    case "progress":
      return storeProgress(volume, report, nodeId, now);
    case "target":
      return storeTarget(volume, report, nodeId, now);
    case "standby":
      return storeStandby(volume, report, nodeId, now);
    case "images":
      return storeImages(volume, nodeId, toError(report.error));
    case "backup":
      return storeBackupReport(volume, report, nodeId, now);
    case "set-aside":
      return storeSetAside(volume, nodeId, report.copyId, now);
    default:
      return null;
  }
}

function storeSetAside(
  volume: ManagedVolume,
  nodeId: string,
  copyId: string,
  now: InstantMs,
): Action | null {
  const copy = listOldCopies(volume).find((old) => old.nodeId === nodeId && old.copyId === copyId);
  if (copy === undefined) return null;
  const fallback = findCopy(volume, "fallback");
  const isNewest = fallback === undefined || compareOrder(copy.order, fallback.order) >= 0;
  const others = volume.copies.filter((other) => other !== copy);
  if (copy.role !== "moved" || !isNewest) return updateRow("volumes", volume, { copies: others });
  const copies = [
    ...others.filter((other) => other !== fallback),
    { ...copy, role: "fallback", takenAt: copy.takenAt || now } as const,
  ];
  return updateRow("volumes", volume, { copies });
}

function storeImages(volume: ManagedVolume, nodeId: string, error: string | null): Action | null {
  const stored = volume.imageFailure?.nodeId === nodeId ? volume.imageFailure.error : null;
  if (!isStandbyNode(volume, nodeId) || error === stored) return null;
  // While the copy changes its node, two nodes report. They must not keep replacing each other's error.
  if (stored === null && findImageError(volume) !== undefined) return null;
  return updateRow("volumes", volume, {
    imageFailure: error === null ? undefined : { nodeId, error },
  });
}

function isHolder(volume: ManagedVolume, nodeId: string, copyId: string): boolean {
  return volume.nodeId === nodeId && volume.copyId === copyId && !isInDoubt(volume);
}

function storeHolder(volume: ManagedVolume, report: Report<"holder">): Action | null {
  const problem = toError(report.problem);
  if (isActivating(volume)) return storeActivation(volume, problem);
  // A node keeps trying to create or activate a copy, so a problem there does not make it missing.
  const isRetried = volume.state === "creating" || volume.state === "activating";
  const state = problem === null ? "ready" : isRetried ? volume.state : "missing";
  const reportedSize = toCount(report.sizeBytes);
  const isSizeNew =
    reportedSize !== null &&
    (volume.sizeBytes === null ||
      Math.abs(reportedSize - volume.sizeBytes) > volume.sizeBytes * sizeChangeMin);
  const isEmpty = problem === null ? report.isEmpty === true || undefined : volume.isEmpty;
  const isSame = state === volume.state && problem === volume.problem && isEmpty === volume.isEmpty;
  if (isSame && !isSizeNew) return null;
  const sizeBytes = isSizeNew ? reportedSize : volume.sizeBytes;
  const isAdopted = volume.state === "adopting" && isId(report.lineage);
  const lineage = isAdopted ? report.lineage : volume.lineage;
  return updateRow("volumes", volume, { state, problem, sizeBytes, lineage, isEmpty });
}

/**
 * A volume that no service mounts is forgotten, so that `stack rm`, `volume rm` and `stack deploy`
 * start with empty data as they do in Docker.
 */
function storeRemoval(volume: ManagedVolume, view: View): Action | null {
  // The copy does not have the name yet, so the user has removed a volume that was in its way.
  if (volume.state === "activating" || volume.state === "creating") return null;
  // A move ends with the data that it copies, but a restore or a promotion brings other data.
  const expectsData = volume.transfer !== null && volume.transfer.kind !== "move";
  if (!expectsData && servicesUsing(volume.name, view).length === 0) {
    return storeRemovedVolume(volume, view);
  }
  const problem = 'it was removed with "docker volume rm"';
  return volume.problem === problem
    ? null
    : updateRow("volumes", volume, { state: "missing", problem });
}

/** The controller makes the volumes of a transfer ready together. */
function storeActivation(volume: ActivatingVolume, problem: string | null): Action | null {
  const isPhaseDone = problem === null;
  if (isPhaseDone === volume.activation.isPhaseDone && problem === volume.problem) return null;
  return updateRow("volumes", volume, {
    problem,
    activation: { ...volume.activation, isPhaseDone },
  });
}

function storePause(volume: ManagedVolume, report: Report<"pause">, now: InstantMs): Action | null {
  const { cause } = report;
  const durationMs = toCount(report.durationMs);
  if (durationMs === null || (cause !== "standby" && cause !== "backup")) return null;
  const jobId = (cause === "standby" ? volume.standbyRuns.runId : volume.backup?.job?.id) ?? null;
  const pauses = withPause(volume, { cause, jobId, endedAt: now, durationMs });
  return updateRow("volumes", volume, { pauses });
}

function storeProgress(
  volume: ManagedVolume,
  report: Report<"progress">,
  nodeId: string,
  progressAt: InstantMs,
): Action | null {
  const { standbyRuns } = volume;
  if (
    standbyRuns.runId === report.transferId &&
    findCopy(volume, "next-standby")?.nodeId === nodeId
  ) {
    return updateRow("volumes", volume, { standbyRuns: { ...standbyRuns, progressAt } });
  }
  const transfer = findOpenTransfer(volume, report.transferId, nodeId);
  const [pass, bytes] = [toCount(report.progress?.pass), toCount(report.progress?.bytes)];
  if (transfer === null || pass === null || bytes === null) return null;
  const progress = { pass, bytes, totalBytes: toCount(report.progress.totalBytes) ?? undefined };
  return updateRow("volumes", volume, { transfer: { ...transfer, progress, progressAt } });
}

function storeTarget(
  volume: ManagedVolume,
  report: Report<"target">,
  nodeId: string,
  now: InstantMs,
): Action | null {
  const transfer = findOpenTransfer(volume, report.transferId, nodeId);
  if (transfer?.phase !== (report.isFinal === true ? "last-pass" : "copying")) return null;
  const error = toError(report.error);
  const times = { progressAt: now, copiedAt: transfer.copiedAt ?? now };
  return updateRow("volumes", volume, {
    transfer: { ...transfer, ...times, error, isPhaseDone: error === null },
  });
}

/** Returns the transfer if this node still has work to do for it. */
function findOpenTransfer(
  { transfer }: ManagedVolume,
  id: string,
  nodeId: string,
): Transfer | null {
  if (transfer === null || transfer.id !== id || transfer.nodeId !== nodeId) return null;
  return transfer.isPhaseDone || transfer.error !== null ? null : transfer;
}

function storeStandby(
  volume: ManagedVolume,
  report: Report<"standby">,
  nodeId: string,
  now: InstantMs,
): Action | null {
  const runs = volume.standbyRuns;
  const copy = findCopy(volume, "next-standby");
  if (runs.runId === null || runs.runId !== report.runId || copy?.nodeId !== nodeId) return null;
  const error = toError(report.error);
  if (error !== null)
    return updateRow("volumes", volume, { standbyRuns: failRun(runs, error, now) });
  const takenAt = (now - Math.min(now, toCount(report.ageMs) ?? 0)) as InstantMs;
  return updateRow("volumes", volume, {
    standbyRuns: { ...runs, runId: null, error, failed: undefined },
    copies: withStandbyCopy(volume, { ...copy, takenAt }),
  });
}

function toError(value: unknown): string | null {
  if (value === null) return null;
  return typeof value === "string" ? value.slice(0, reportedErrorLengthMax) : "unknown error";
}

function toCount(value: unknown): number | null {
  return typeof value === "number" && Number.isSafeInteger(value) && value >= 0 ? value : null;
}

export function isId(value: unknown): value is string {
  return typeof value === "string" && /^[0-9a-z]{25}$/.test(value);
}
