/** Marks an upgrade as stopped once its command has been gone for a while, so that it raises an alert. */
import { after } from "../../../lib/clock.ts";
import { type Controller, noChange } from "../../../manager/common/controller.ts";
import { removeRow, updateRow } from "../../../store/actions.ts";
import { upgradeAbandonedMs } from "../model/limits.ts";
import { toUpgradeLabels, upgradeConfigName } from "../model/upgrade.ts";
import { findUpgrade } from "./lookup.ts";

export const abandonedUpgradeController: Controller = {
  name: "abandoned-upgrade",
  keysAtStart: () => [upgradeConfigName],
  keysForChange: (change) =>
    change.table === "configs" && change.after?.spec.name === upgradeConfigName
      ? [upgradeConfigName]
      : [],
  reconcile(_key, view, now) {
    const upgrade = findUpgrade(view);
    if (upgrade === null || upgrade.record.failure !== null) return noChange;
    const { config, record } = upgrade;
    const deadline = after(config.meta.updatedAt, upgradeAbandonedMs);
    if (now < deadline) return { groups: [], requeueAt: deadline };
    // Nothing was installed, so nothing is left to finish.
    if (record.node === null) return { groups: [[removeRow("configs", config)]], requeueAt: null };
    const failure = "the command ended or lost its connection before the upgrade was complete";
    const labels = toUpgradeLabels({ ...record, runId: null, failure });
    const spec = { ...config.spec, labels };
    return { groups: [[updateRow("configs", config, { spec })]], requeueAt: null };
  },
};
