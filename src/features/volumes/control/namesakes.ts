/**
 * A namesake is an ordinary volume that has the name of a managed one, on another node. It may be a
 * leftover, or the real data of a task that moved before its volume was managed.
 */

import { allData, command, type Message, say, someData } from "../../../lib/advice.ts";
import { nodeName } from "../../../manager/common/lookup.ts";
import type { View } from "../../../store/types.ts";
import { listOldCopies } from "../model/copies.ts";
import type { ManagedVolume } from "../model/managed-volume.ts";
import { findListedCopies } from "./node-lists.ts";

export function findNamesakeNodeIds(volume: ManagedVolume, view: View): readonly string[] {
  if (volume.state !== "ready") return [];
  // A node lists a replaced copy under this name until it has set the copy aside.
  const ownNodeIds = [volume, ...listOldCopies(volume)].map(({ nodeId }) => nodeId);
  return findListedCopies(view, volume.name)
    .map(({ nodeId }) => nodeId)
    .filter((nodeId) => !ownNodeIds.includes(nodeId));
}

export function namesakeNotice(volume: ManagedVolume, view: View): Message | null {
  const [node, ...others] = findNamesakeNodeIds(volume, view).map((id) => nodeName(view, id));
  if (node === undefined) return null;
  const { name } = volume;
  const more = others.length === 0 ? "" : ` (and ${others.length} more)`;
  return say`node ${node}${more} has another volume named ${name}, which is not managed; ${describeForcedAdoption(volume, node)}, or ${command("volume rm", name, { flags: ["--node", node], loses: allData })} to delete it`;
}

export function describeForcedAdoption({ name }: ManagedVolume, node: string): Message {
  return say`run ${command("volume adopt", name, { flags: ["--force"], rest: [node], loses: someData })} to switch to the data on ${node}, which gives up the writes that it lacks and keeps the current data as a copy`;
}
