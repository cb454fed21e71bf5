/** Makes another copy of a volume the valid one, and records what becomes of the previous copies. */
import type { ManagedVolume, TransferredVolume } from "../../model/managed-volume.ts";
import { checkRow, updateRow } from "../../store/actions.ts";
import type { Action, ActionGroup, View } from "../../store/types.ts";
import { nodeName } from "./lookup.ts";

/** Returns the action group that commits a transfer. */
export function switchCopies(volumes: readonly TransferredVolume[], view: View): ActionGroup {
  const target = view.table("nodes").get(volumes[0]?.transfer.nodeId ?? "");
  const actions: Action[] = target === undefined ? [] : [checkRow("nodes", target)];
  for (const volume of volumes) {
    const { nodeId, copyId, kind, restore } = volume.transfer;
    const lineage = restore?.lineage ?? volume.lineage;
    const next = { nodeId, copyId, state: "activating", lineage } as const;
    const changes = withNewCopy(volume, next, kind === "move", view);
    // After a restore, a promotion of the previous standby copy would undo the restore.
    const standby = kind === "move" ? volume.standby : null;
    actions.push(updateRow("volumes", volume, { ...changes, standby }));
  }
  return actions;
}

/** Returns the fields that make a new copy the valid one. The previous copy is listed as old. */
export function withNewCopy(
  volume: ManagedVolume,
  next: Pick<ManagedVolume, "nodeId" | "copyId" | "state" | "lineage">,
  isMoved: boolean,
  view: View,
): Partial<ManagedVolume> {
  const { nodeId, copyId, generation } = volume;
  const previous = nodeId === null ? [] : [{ nodeId, copyId, isMoved }];
  // Unless the data is carried over, the source of an earlier move may have the newest writes.
  const earlier = volume.oldCopies.map((copy) => ({ ...copy, isMoved: copy.isMoved && isMoved }));
  return {
    ...next,
    nodeName: next.nodeId === null ? "" : nodeName(view, next.nodeId),
    generation: generation + 1,
    problem: null,
    transfer: null,
    failures: [],
    oldCopies: [...earlier, ...previous],
  };
}
