/**
 * Advises how to bring back a volume whose data is unavailable. Each command states the writes that
 * it gives up, so that the advice is safe to follow in any order.
 */

import {
  allData,
  command,
  joinAdvice,
  type Message,
  say,
  someData,
  writesAfter,
} from "../../../lib/advice.ts";
import { findVolumeLifetime } from "../../../manager/common/expiring-stacks.ts";
import { nodeName } from "../../../manager/common/lookup.ts";
import { readCopySource } from "../../../model/volume-declarations.ts";
import type { View } from "../../../store/types.ts";
import { findSpareCopy, listOldCopies } from "../model/copies.ts";
import { findLastBackup, type ManagedVolume } from "../model/managed-volume.ts";
import { listSecretFlags } from "./backups/last-backup.ts";
import { directoryCaveat } from "./backups/status.ts";
import { describeRedeployment, describeRestart } from "./initial-copies/state.ts";
import { findListedCopies, findSilentNodes } from "./node-lists.ts";

export function recoveryAdvice(volume: ManagedVolume, view: View): Message {
  const commands = joinAdvice(
    [...listDatedCommands(volume, view), describeReset(volume, view)],
    ", or ",
  );
  const unknownBackup = mayRestore(volume) ? "" : " (or restore a backup, if it has one)";
  return say`run ${commands}${unknownBackup}${describeAbsentSpare(volume, view)}`;
}

/** A node that joins again has a new ID, so the managers do not recognize its copy. */
export function rejoinAdvice(volume: ManagedVolume, view: View): Message {
  const { name, nodeName: holder } = volume;
  const hasRejoined = findDataNodeIds(volume, view).some((id) => nodeName(view, id) === holder);
  if (hasRejoined) {
    return say`a node of that name has joined again and has the volume, so run ${command("volume adopt", name, { rest: [holder] })} to continue with its data`;
  }
  const hasLeft = view.table("nodes").get(volume.nodeId ?? "")?.silence?.hasLeft === true;
  const precaution = hasLeft ? "" : "make sure that its tasks have stopped, and ";
  return say`if it joins again, run ${command("volume adopt", name, { rest: [{ placeholder: "NODE" }] })}; otherwise, ${precaution}${recoveryAdvice(volume, view)}`;
}

export function adoptionAdvice(volume: ManagedVolume, view: View): Message {
  const [nodeId, other] = findDataNodeIds(volume, view).filter((id) => id !== volume.nodeId);
  const node =
    nodeId === undefined || other !== undefined ? { placeholder: "NODE" } : nodeName(view, nodeId);
  return say`${command("volume adopt", volume.name, { rest: [node], loses: someData })} to use the data there, which gives up the writes that it lacks`;
}

/** Describes a volume whose data the nodes are asked for. */
export function describeSearch(volume: ManagedVolume, view: View): Message {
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
    say`${command("node rm", silentName, { loses: someData })} to stop waiting for it, which gives up the writes that only it has`,
  ];
  return say`${search}: ${silentName} may have it, and is down${more}; if the node does not return, make sure that it is off, and run ${joinAdvice(commands, ", or ")}${describeAbsentSpare(volume, view)}`;
}

function listSearchCommands(volume: ManagedVolume, view: View): readonly Message[] {
  const { name, nodeId, nodeName: holder } = volume;
  const dataNodeIds = findDataNodeIds(volume, view);
  // A spare copy or a backup would be older than the data that the recorded node still has.
  if (nodeId !== null && dataNodeIds.includes(nodeId)) {
    return [
      say`${command("volume adopt", name, { rest: [holder], loses: someData })} to use the data there, which gives up any writes that were made elsewhere`,
    ];
  }
  return [
    ...listDatedCommands(volume, view),
    ...(dataNodeIds.length > 0 ? [adoptionAdvice(volume, view)] : []),
    ...(nodeId === null ? [describeReset(volume, view)] : []),
  ];
}

function describeReset(volume: ManagedVolume, view: View): Message {
  const sourceName = readCopySource(volume.labels);
  const restart = sourceName === null ? null : describeRestart(volume, view);
  // Only an admin may forget a volume, and a deployer must be able to repair a preview.
  if (findVolumeLifetime(view, volume) !== undefined) {
    return say`${describeRedeployment(volume, view)}, which gives up all writes to the stack's volumes`;
  }
  const commands = say`${command("volume forget", volume.name, { loses: allData })}${restart === null ? "" : say`, ${restart}`}`;
  const start = sourceName === null ? "without the data" : `with a new copy of ${sourceName}`;
  return say`${commands} to start ${start}, which gives up all writes`;
}

function listDatedCommands(volume: ManagedVolume, view: View): readonly Message[] {
  const { name } = volume;
  const spare = findSpareCopy(volume);
  const loss = "which gives up all later writes";
  const commands: Message[] = [];
  if (spare !== null && isReady(spare.nodeId, view)) {
    commands.push(
      say`${command("volume promote", name, { loses: writesAfter(spare.takenAt) })} for the copy of ${formatTime(spare.takenAt)}, ${loss}`,
    );
  }
  if (mayRestore(volume)) {
    // A node that only lacks the volume can still read its own directory.
    const caveat = isReady(volume.nodeId, view) ? "" : directoryCaveat(volume, view);
    const time = findLastBackup(volume)?.snapshot.time;
    const source =
      time === undefined ? "its newest backup, if it has one" : `the backup of ${formatTime(time)}`;
    const loses = time === undefined ? someData : writesAfter(time);
    const restore = command("volume restore", name, { rest: listSecretFlags(volume, view), loses });
    commands.push(say`${restore} for ${source}${caveat}, ${loss}`);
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
