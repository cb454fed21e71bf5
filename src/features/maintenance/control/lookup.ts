/** Reads and writes the rows of upgrades and reboots. */
import type { Node } from "../../../model/node.ts";
import type { Config } from "../../../model/secret.ts";
import { insertRow, updateRow } from "../../../store/actions.ts";
import type { Action, View } from "../../../store/types.ts";
import { type RebootState, rebootStateId } from "../model/reboots.ts";
import { readUpgradeRecord, type UpgradeRecord, upgradeConfigName } from "../model/upgrade.ts";

export type RebootFields = Omit<RebootState, "id" | "meta">;

const initialState: RebootFields = {
  window: null,
  current: null,
  pending: [],
  recent: [],
  lastCompletedId: null,
};

export function getRebootState(view: View): RebootFields {
  return view.table("reboots").get(rebootStateId) ?? initialState;
}

export function writeRebootState(view: View, changed: Partial<RebootFields>): Action {
  const row = view.table("reboots").get(rebootStateId);
  if (row !== undefined) return updateRow("reboots", row, changed);
  return insertRow("reboots", { id: rebootStateId, ...initialState, ...changed });
}

export function findUpgrade(
  view: View,
): { readonly config: Config; readonly record: UpgradeRecord } | null {
  const [config] = view.table("configs").by("name", upgradeConfigName);
  const record = config === undefined ? null : readUpgradeRecord(config.spec.labels);
  return config === undefined || record === null ? null : { config, record };
}

/** Returns the nodes that require a reboot: followers, the leader, and then workers. */
export function listNodesToReboot(view: View, leader: string | null): readonly Node[] {
  const rank = ({ manager }: Node) => (manager === null ? 2 : manager.raftId === leader ? 1 : 0);
  return [...view.table("nodes").all()]
    .filter(({ description }) => description?.boot?.isRebootRequired === true)
    .sort((a, b) => rank(a) - rank(b));
}

export function getHostname({ id, description }: Node): string {
  return description?.hostname || id;
}
