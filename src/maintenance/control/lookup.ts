/** Reads and writes the rows of upgrades and reboots. */
import type { Config } from "../../model/secret.ts";
import { insertRow, updateRow } from "../../store/actions.ts";
import type { Action, View } from "../../store/types.ts";
import { type RebootState, rebootStateId } from "../model/reboots.ts";
import { readUpgradeRecord, type UpgradeRecord, upgradeConfigName } from "../model/upgrade.ts";

export type RebootFields = Omit<RebootState, "id" | "meta">;

const initialState: RebootFields = { window: null, current: null, pending: [], recent: [] };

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
