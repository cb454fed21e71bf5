/**
 * Advises how to bring back a volume whose data is unavailable. Each command states the writes that
 * it gives up, so that the advice is safe to follow in any order.
 */

import { findVolumeLifetime } from "../../../manager/common/expiring-stacks.ts";
import { nodeName } from "../../../manager/common/lookup.ts";
import { readCopySource } from "../../../model/volume-declarations.ts";
import type { View } from "../../../store/types.ts";
import { findSpareCopy, listOldCopies } from "../model/copies.ts";
import { findLastBackup, type ManagedVolume } from "../model/managed-volume.ts";
import { formatSecretOption } from "./backups/last-backup.ts";
import { directoryCaveat } from "./backups/status.ts";
import { describeRedeployment, describeRestart } from "./initial-copies/state.ts";
import { findListedCopies, findSilentNodes } from "./node-lists.ts";

export function recoveryAdvice(volume: ManagedVolume, view: View): string {
  const commands = [...listDatedCommands(volume, view), describeReset(volume, view)].join(", or ");
  const unknownBackup = mayRestore(volume) ? "" : " (or restore a backup, if it has one)";
  return `run ${commands}${unknownBackup}${describeAbsentSpare(volume, view)}`;
}

/** A node that joins again has a new ID, so the managers do not recognize its copy. */
export function rejoinAdvice(volume: ManagedVolume, view: View): string {
  const { name, nodeName: holder } = volume;
  const hasRejoined = findDataNodeIds(volume, view).some((id) => nodeName(view, id) === holder);
  if (hasRejoined) {
    return `a node of that name has joined again and has the volume, so run "shoal volume adopt ${name} ${holder}" to continue with its data`;
  }
  const hasLeft = view.table("nodes").get(volume.nodeId ?? "")?.silence?.hasLeft === true;
  const precaution = hasLeft ? "" : "make sure that its tasks have stopped, and ";
  return `if it joins again, run "shoal volume adopt ${name} NODE"; otherwise, ${precaution}${recoveryAdvice(volume, view)}`;
}

export function adoptionAdvice(volume: ManagedVolume, view: View): string {
  const [nodeId, other] = findDataNodeIds(volume, view).filter((id) => id !== volume.nodeId);
  const node = nodeId === undefined || other !== undefined ? "NODE" : nodeName(view, nodeId);
  return `"shoal volume adopt ${volume.name} ${node}" to use the data there, which gives up the writes that it lacks`;
}

/** Describes a volume whose data the nodes are asked for. */
export function describeSearch(volume: ManagedVolume, view: View): string {
  const { name, nodeId } = volume;
  const [silent, ...others] = findSilentNodes(volume, view);
  const search =
    nodeId === null
      ? `looking for existing data of volume ${name} on all nodes`
      : `the swarm was recovered, and is asking all nodes for the newest copy of volume ${name}`;
  if (silent === undefined) return search;
  const silentName = nodeName(view, silent.id);
  const more =
    others.length === 0
      ? ""
      : ` (as ${others.length === 1 ? "is 1 other" : `are ${others.length} others`})`;
  const commands = [
    ...listSearchCommands(volume, view),
    `"docker node rm ${silentName}" to stop waiting for it, which gives up the writes that only it has`,
  ];
  return `${search}: ${silentName} may have it, and is down${more}; if the node does not return, make sure that it is off, and run ${commands.join(", or ")}${describeAbsentSpare(volume, view)}`;
}

function listSearchCommands(volume: ManagedVolume, view: View): readonly string[] {
  const { name, nodeId, nodeName: holder } = volume;
  const dataNodeIds = findDataNodeIds(volume, view);
  // A spare copy or a backup would be older than the data that the recorded node still has.
  if (nodeId !== null && dataNodeIds.includes(nodeId)) {
    return [
      `"shoal volume adopt ${name} ${holder}" to use the data there, which gives up any writes that were made elsewhere`,
    ];
  }
  return [
    ...listDatedCommands(volume, view),
    ...(dataNodeIds.length > 0 ? [adoptionAdvice(volume, view)] : []),
    ...(nodeId === null ? [describeReset(volume, view)] : []),
  ];
}

function describeReset(volume: ManagedVolume, view: View): string {
  const sourceName = readCopySource(volume.labels);
  const restart = sourceName === null ? null : describeRestart(volume, view);
  // Only an admin may forget a volume, and a deployer must be able to repair a preview.
  if (findVolumeLifetime(view, volume) !== undefined) {
    return `${describeRedeployment(volume, view)}, which gives up all writes to the stack's volumes`;
  }
  const commands = `"shoal volume forget ${volume.name}"${restart === null ? "" : `, ${restart}`}`;
  const start = sourceName === null ? "without the data" : `with a new copy of ${sourceName}`;
  return `${commands} to start ${start}, which gives up all writes`;
}

function listDatedCommands(volume: ManagedVolume, view: View): readonly string[] {
  const { name } = volume;
  const spare = findSpareCopy(volume);
  const loss = "which gives up all later writes";
  const commands: string[] = [];
  if (spare !== null && isReady(spare.nodeId, view)) {
    commands.push(
      `"shoal volume promote ${name}" for the copy of ${formatTime(spare.takenAt)}, ${loss}`,
    );
  }
  if (mayRestore(volume)) {
    // A node that only lacks the volume can still read its own directory.
    const caveat = isReady(volume.nodeId, view) ? "" : directoryCaveat(volume, view);
    const time = findLastBackup(volume)?.snapshot.time;
    const source =
      time === undefined ? "its newest backup, if it has one" : `the backup of ${formatTime(time)}`;
    const option = formatSecretOption(volume, view);
    commands.push(`"shoal volume restore ${name}${option}" for ${source}${caveat}, ${loss}`);
  }
  return commands;
}

/** A recovered row does not know the backups that were taken after its own time. */
function mayRestore(volume: ManagedVolume): boolean {
  const { backup, epoch } = volume;
  return backup !== undefined && (findLastBackup(volume) !== null || epoch !== undefined);
}

function describeAbsentSpare(volume: ManagedVolume, view: View): string {
  const spare = findSpareCopy(volume);
  if (spare === null || isReady(spare.nodeId, view)) return "";
  return `; its copy of ${formatTime(spare.takenAt)} can be promoted when ${nodeName(view, spare.nodeId)} is ready again`;
}

/** Returns the ready nodes that list a volume of this name, other than one that is being set aside. */
function findDataNodeIds(volume: ManagedVolume, view: View): readonly string[] {
  const old = listOldCopies(volume).map(({ nodeId }) => nodeId);
  return findListedCopies(view, volume.name)
    .map(({ nodeId }) => nodeId)
    .filter((id) => isReady(id, view) && !old.includes(id));
}

function isReady(nodeId: string | null, view: View): boolean {
  return view.table("nodes").get(nodeId ?? "")?.state === "ready";
}

function formatTime(at: number): string {
  return new Date(at).toISOString().replace(/\.\d+/, "");
}
