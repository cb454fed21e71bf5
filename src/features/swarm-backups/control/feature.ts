/** Joins the swarm's backups and its restore to the control plane. */
import type { ControlFeature } from "../../../manager/hooks.ts";
import type { ActionGroup, View } from "../../../store/types.ts";
import { swarmBackupStateId } from "../model/state.ts";
import { refineVerdict } from "./advice.ts";
import { createRestorePass, restoreWarnings } from "./holds.ts";
import { writeBackupState } from "./lookup.ts";
import { checkBackupSecretRemoval, checkBackupSetting, findBackupProblems } from "./schedule.ts";

export const swarmBackupsFeature: ControlFeature = {
  name: "swarm-backups",
  controllers: { afterRecovery: countRecovery },
  admission: { checkSwarm: checkBackupSetting, checkSecretRemoval: checkBackupSecretRemoval },
  placement: {
    *openPass(view) {
      yield;
      return createRestorePass(view);
    },
  },
  verdicts: {
    refineVerdict,
    warnAboutSwarm(view, now) {
      const { failed, overdue } = findBackupProblems(view, now);
      const problem = failed ?? overdue;
      const advice = `after a repair, run "shoal swarm backup"`;
      return [
        ...restoreWarnings(view),
        ...(problem === null ? [] : [`WARNING: ${problem}; ${advice}`]),
      ];
    },
  },
};

/** The recovered swarm starts its own series of backups at once. */
function countRecovery(view: View): ActionGroup {
  const state = view.table("swarmBackups").get(swarmBackupStateId);
  if (state === undefined) return [];
  const fresh = { setting: null, job: null, requestId: null, failure: null };
  return [writeBackupState(view, { ...fresh, recoveries: state.recoveries + 1 })];
}
