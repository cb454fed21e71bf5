/** Finds out whether a stack expires, and which managed volumes go with it. */

import {
  isNamedInStack,
  type StackLifetime,
  wasCreatedDuring,
} from "../../features/expiry/model/lifetime.ts";
import type { ManagedVolume } from "../../features/volumes/model/managed-volume.ts";
import type { View } from "../../store/types.ts";

/** Returns the lifetime of a stack that expires or is being removed. */
export function findLifetime(view: View, stack: string | undefined): StackLifetime | undefined {
  const table = (view.unrestricted ?? view).table("stackLifetimes");
  for (const row of table.by("current", stack ?? "")) return row;
  return undefined;
}

/** Returns true if the stack has an end date. */
export function stackExpires(view: View, stack: string | undefined): boolean {
  return findLifetime(view, stack)?.expiry != null;
}

/** Returns the lifetime of the expiring stack that has created the volume. */
export function findVolumeLifetime(view: View, volume: ManagedVolume): StackLifetime | undefined {
  const row = findLifetime(view, volume.stack);
  if (row?.expiry == null || !isNamedInStack(volume.name, row.stack)) return undefined;
  return wasCreatedDuring(row, volume) ? row : undefined;
}

/**
 * Returns a test for the names under which a node may still have the data of a removed stack. Until it
 * has deleted that data, it gets no assignment for a new volume of such a name, which could adopt it.
 */
export function findWithheldVolumes(view: View, nodeId: string): (name: string) => boolean {
  const rows = [...view.table("stackLifetimes").by("node", nodeId)];
  return (name) => rows.some((row) => deletesVolume(row, name));
}

/** Returns true if the removal of a stack is about to delete the node's volume of this name. */
export function awaitsDeletion(view: View, nodeId: string, name: string): boolean {
  return [...view.table("stackLifetimes").all()].some(
    (row) => (row.state === "removing" || row.nodeIds.includes(nodeId)) && deletesVolume(row, name),
  );
}

function deletesVolume({ stack, removal }: StackLifetime, name: string): boolean {
  return (
    removal?.deletesVolumes === true &&
    isNamedInStack(name, stack) &&
    !removal.keptVolumes.includes(name)
  );
}
