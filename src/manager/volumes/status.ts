/** Describes the state of a managed volume for `service explain`, `volume ls` and `node drain`. */

import { featureLevels, isBelowLevel } from "../../model/feature-level.ts";
import { isClosedForTransfer, type ManagedVolume } from "../../model/managed-volume.ts";
import { isStoppedForBackup } from "../../model/volume-backup.ts";
import { followsTasks } from "../../model/volume-declarations.ts";
import type { View } from "../../store/types.ts";
import { backupNotices } from "../backups/status.ts";
import { awaitsVolumeMove, nodeName, tasksOnVolume } from "./lookup.ts";

/** Returns the state that users see. A volume is lost if its node was removed from the swarm. */
export function displayState(volume: ManagedVolume, view: View): string {
  if (volume.transfer !== null) return volume.transfer.phase;
  if (volume.nodeId === null) return volume.state;
  const node = view.table("nodes").get(volume.nodeId);
  if (node === undefined) return "lost";
  return node.state === "down" ? "unreachable" : volume.state;
}

/** Returns the reason why no task can be placed on the volume now, or null. */
export function unavailableReason(volume: ManagedVolume, view: View): string | null {
  const { name, state, nodeId, nodeName: holder, problem } = volume;
  const isTransferNeeded = isClosedForTransfer(volume) || state === "missing" || nodeId === null;
  if (volume.transfer !== null && isTransferNeeded) return describeTransfer(volume, view);
  if (state === "locating") return `looking for existing data of volume ${name} on all nodes`;
  if (state === "ambiguous") {
    return `volume ${name} ${problem}; choose one with "shoal volume adopt ${name} NODE"`;
  }
  if (state === "unplaced") return null;
  if (nodeId === null) return `volume ${name} has no data; ${recoveryAdvice(volume)}`;
  const node = view.table("nodes").get(nodeId);
  if (node === undefined) {
    return `volume ${name} was on ${holder}, which was removed from the swarm; ${rejoinAdvice(volume)}`;
  }
  if (node.state === "down") {
    if (volume.transfer !== null) return describeTransfer(volume, view);
    if (node.silence?.hasLeft === true) {
      return `volume ${name} is on ${holder}, which has left the swarm; ${rejoinAdvice(volume)}`;
    }
    return `volume ${name} is on ${holder}, which is down; if the node does not return, ${recoveryAdvice(volume)}`;
  }
  if (isBelowLevel(node, featureLevels.storage)) {
    return `volume ${name} is on ${holder}, which runs an earlier release; upgrade that node`;
  }
  if (isStoppedForBackup(volume)) return `the tasks of volume ${name} are stopped for a backup`;
  if (state === "missing") {
    return `volume ${name} is missing on ${holder}: ${problem}; ${recoveryAdvice(volume)}`;
  }
  return null;
}

/** Returns true if the valid copy is usable, or will be when a backup starts its tasks again. */
export function isDataAvailable(volume: ManagedVolume, view: View): boolean {
  return unavailableReason({ ...volume, backup: undefined }, view) === null;
}

/** Returns what an operator should know about the volume now, or null if all is well. */
export function volumeNotice(volume: ManagedVolume, view: View): string | null {
  if (volume.transfer !== null) return describeTransfer(volume, view);
  const notices = [
    unavailableReason(volume, view),
    drainNotice(volume, view) ?? constraintNotice(volume, view),
  ];
  const { name, state, problem, nodeName: holder, standby } = volume;
  if (problem !== null && state !== "missing" && state !== "ambiguous") {
    notices.push(`volume ${name} on ${holder}: ${problem}`);
  }
  const failure = volume.failures.at(-1);
  if (failure !== undefined) {
    const target = nodeName(view, failure.nodeId);
    notices.push(`the last transfer of volume ${name}, to ${target}, failed: ${failure.reason}`);
  }
  if (standby?.error != null) {
    notices.push(`the standby copy of volume ${name} was not updated: ${standby.error}`);
  }
  notices.push(...backupNotices(volume, view));
  return notices.filter((text) => text !== null).join("; ") || null;
}

function drainNotice(volume: ManagedVolume, view: View): string | null {
  const node = view.table("nodes").get(volume.nodeId ?? "");
  if (node?.spec.availability !== "drain" || node.state === "down") return null;
  const { name, nodeName: holder } = volume;
  return followsTasks(volume.labels)
    ? `volume ${name} waits to leave ${holder} until another node can take it`
    : `volume ${name} is pinned to ${holder}, so its tasks stay there; move it with "shoal volume move ${name} NODE"`;
}

function constraintNotice(volume: ManagedVolume, view: View): string | null {
  if (!followsTasks(volume.labels)) return null;
  const task = tasksOnVolume(volume, view).find((user) => awaitsVolumeMove(user, view));
  if (task === undefined) return null;
  return `volume ${volume.name} waits to leave ${volume.nodeName}, which does not meet the constraints of service ${task.serviceName}, until another node can take it`;
}

function describeTransfer({ name, transfer, sizeBytes }: ManagedVolume, view: View): string {
  if (transfer === null) return "";
  const target = nodeName(view, transfer.nodeId);
  const subject = {
    move: `volume ${name} is moving to ${target}`,
    promote: `volume ${name} is switching to its standby copy on ${target}`,
    restore: `volume ${name} is being restored on ${target}`,
  }[transfer.kind];
  if (transfer.phase === "stopping") return `${subject}: stopping its tasks`;
  if (transfer.phase === "last-pass") return `${subject}: copying the last changes`;
  if (transfer.isPhaseDone) return `${subject}: waiting for other tasks of its services to start`;
  if (transfer.progress === null) return `${subject}: preparing`;
  const { pass, bytes } = transfer.progress;
  if (transfer.restore !== undefined) {
    const { sizeBytes: totalBytes } = transfer.restore.snapshot;
    return `${subject}: ${formatMebibytes(bytes)} of ${formatMebibytes(totalBytes ?? bytes)}`;
  }
  const total = pass === 1 && sizeBytes !== null ? ` of about ${formatMebibytes(sizeBytes)}` : "";
  return `${subject}: copying, pass ${pass}, ${formatMebibytes(bytes)}${total}`;
}

/** A node that joins again has a new ID, so the managers do not recognize its copy. */
function rejoinAdvice(volume: ManagedVolume): string {
  return `if it joins again, run "shoal volume adopt ${volume.name} NODE"; otherwise, ${recoveryAdvice(volume)}`;
}

function recoveryAdvice({ name, standby }: ManagedVolume): string {
  const promote = standby?.complete == null ? "" : `"shoal volume promote ${name}" or `;
  return `run ${promote}"shoal volume restore ${name}", or "shoal volume forget ${name}" to start without the data`;
}

function formatMebibytes(bytes: number): string {
  return `${Math.round(bytes / 1024 ** 2)} MiB`;
}
