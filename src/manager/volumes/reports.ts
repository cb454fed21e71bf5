/** Converts the volume reports of nodes into row updates. A report about an outdated assignment is ignored. */

import type { InstantMs } from "../../lib/clock.ts";
import { isInDoubt, type ManagedVolume } from "../../model/managed-volume.ts";
import { removeRow, updateRow } from "../../store/actions.ts";
import type { Action, View } from "../../store/types.ts";
import type { AssignmentReport } from "../../wire/volumes.ts";
import { storeBackupReport } from "../backups/jobs.ts";
import { reportedErrorLengthMax } from "./limits.ts";
import { servicesUsing } from "./lookup.ts";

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
    case "progress":
    case "target":
      return storeTarget(volume, report, nodeId);
    case "standby":
      return storeStandby(volume, report, nodeId, now);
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
  const copy = volume.oldCopies.find((old) => old.nodeId === nodeId && old.copyId === copyId);
  if (copy === undefined) return null;
  const oldCopies = volume.oldCopies.filter((old) => old !== copy);
  // Of several moves in a row, only the last one leaves a copy that is worth a promotion.
  const isFallback = copy.isMoved && copy.isExpired !== true && copy === volume.oldCopies.at(-1);
  const fallback = isFallback ? { nodeId, copyId, takenAt: copy.movedAt ?? now } : volume.fallback;
  return updateRow("volumes", volume, { oldCopies, fallback });
}

function isHolder(volume: ManagedVolume, nodeId: string, copyId: string): boolean {
  return volume.nodeId === nodeId && volume.copyId === copyId && !isInDoubt(volume);
}

function storeHolder(volume: ManagedVolume, report: Report<"holder">): Action | null {
  const problem = toError(report.problem);
  // A node keeps trying to create or activate a copy, so a problem there does not make it missing.
  const isRetried = volume.state === "creating" || volume.state === "activating";
  const state = problem === null ? "ready" : isRetried ? volume.state : "missing";
  const reportedSize = toCount(report.sizeBytes);
  const isSizeNew =
    reportedSize !== null &&
    (volume.sizeBytes === null ||
      Math.abs(reportedSize - volume.sizeBytes) > volume.sizeBytes * sizeChangeMin);
  if (state === volume.state && problem === volume.problem && !isSizeNew) return null;
  const sizeBytes = isSizeNew ? reportedSize : volume.sizeBytes;
  const isAdopted = volume.state === "adopting" && isId(report.lineage);
  const lineage = isAdopted ? report.lineage : volume.lineage;
  return updateRow("volumes", volume, { state, problem, sizeBytes, lineage });
}

/**
 * A volume that no service mounts is forgotten, so that `stack rm`, `volume rm` and `stack deploy`
 * start with empty data as they do in Docker.
 */
function storeRemoval(volume: ManagedVolume, view: View): Action | null {
  if (volume.transfer === null && servicesUsing(volume.name, view).length === 0) {
    return removeRow("volumes", volume);
  }
  const problem = 'it was removed with "docker volume rm"';
  return volume.problem === problem
    ? null
    : updateRow("volumes", volume, { state: "missing", problem });
}

function storeTarget(
  volume: ManagedVolume,
  report: Report<"progress" | "target">,
  nodeId: string,
): Action | null {
  const { transfer } = volume;
  if (transfer?.id !== report.transferId || transfer.nodeId !== nodeId) return null;
  if (transfer.isPhaseDone || transfer.error !== null) return null;
  if (report.kind === "progress") {
    const [pass, bytes] = [toCount(report.progress?.pass), toCount(report.progress?.bytes)];
    if (pass === null || bytes === null || transfer.phase !== "copying") return null;
    return updateRow("volumes", volume, { transfer: { ...transfer, progress: { pass, bytes } } });
  }
  if (transfer.phase !== (report.isFinal === true ? "last-pass" : "copying")) return null;
  const error = toError(report.error);
  return updateRow("volumes", volume, {
    transfer: { ...transfer, error, isPhaseDone: error === null },
  });
}

function storeStandby(
  volume: ManagedVolume,
  report: Report<"standby">,
  nodeId: string,
  now: InstantMs,
): Action | null {
  const { standby } = volume;
  if (standby?.runId !== report.runId || standby.spare?.nodeId !== nodeId) return null;
  const error = toError(report.error);
  const ended = { ...standby, runId: null, error };
  if (error !== null) return updateRow("volumes", volume, { standby: ended });
  const takenAt = (now - Math.min(now, toCount(report.ageMs) ?? 0)) as InstantMs;
  const previous = standby.complete;
  const spare = previous && { nodeId: previous.nodeId, copyId: previous.copyId };
  return updateRow("volumes", volume, {
    standby: { ...ended, complete: { ...standby.spare, takenAt }, spare },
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
