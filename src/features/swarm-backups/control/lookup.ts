/** Reads and writes the row of the swarm's backups. */
import { swarmLabels } from "../../../manager/silence-policy.ts";
import { insertRow, updateRow } from "../../../store/actions.ts";
import type { Action, View } from "../../../store/types.ts";
import { readSwarmBackupPolicy, type SwarmBackupPolicy } from "../model/settings.ts";
import { type SwarmBackupFields, swarmBackupStateId } from "../model/state.ts";

export const initialState: SwarmBackupFields = {
  setting: null,
  dueAt: null,
  overdueAt: null,
  requestId: null,
  job: null,
  last: null,
  failure: null,
  maintainedAt: null,
  recoveries: 0,
  restore: null,
};

export function getBackupState(view: View): SwarmBackupFields {
  return view.table("swarmBackups").get(swarmBackupStateId) ?? initialState;
}

export function writeBackupState(view: View, changes: Partial<SwarmBackupFields>): Action {
  const row = view.table("swarmBackups").get(swarmBackupStateId);
  if (row !== undefined) return updateRow("swarmBackups", row, changes);
  return insertRow("swarmBackups", { id: swarmBackupStateId, ...initialState, ...changes });
}

/** Returns the volumes whose last backup was not in the repository when the swarm was backed up. */
export function listVolumesWithLostBackup(view: View): readonly string[] {
  const missing = new Set(getBackupState(view).last?.missingSnapshotIds);
  if (missing.size === 0) return [];
  return [...view.table("volumes").all()].flatMap(({ name, backup }) =>
    missing.has(backup?.last?.snapshot.id ?? "") ? [name] : [],
  );
}

export function getBackupPolicy(view: View): SwarmBackupPolicy | null {
  return readSwarmBackupPolicy(swarmLabels(view));
}
