/** The steps of a deployment with `--backup` wait for the snapshot that it has asked for. */
import { expect, test } from "vitest";
import type { ActionGroup } from "../../../../store/types.ts";
import { createVolumeRows } from "../../../volumes/control/testing/volume-rows.ts";
import type { VolumeBackup } from "../../../volumes/model/volume-backup.ts";
import { backupPhaseMsMax } from "../../model/rollout.ts";
import { backUpVolumes } from "./backup.ts";
import type { RolloutContext } from "./context.ts";

const snapshot = { id: "snapshot" };
const failed = (error: string) => ({ error: expect.stringContaining(error) });

test.for<[string, object, number, unknown, boolean]>([
  ["has succeeded", { last: { jobId: "own", snapshot } }, 1, "waiting", true],
  ["still runs", { job: { id: "own" }, last: { jobId: "old", snapshot } }, 1, "waiting", false],
  ["has failed", { failure: { jobId: "own", reason: "no space" } }, 1, failed("no space"), false],
  ["takes too long", { job: { id: "own" } }, backupPhaseMsMax, failed("did not finish"), false],
  ["was switched off", { last: { jobId: "old", snapshot } }, 1, failed("shoal.backup"), false],
])("the backup %s", ([, backup, now, result, isRecorded]) => {
  const groups: ActionGroup[] = [];
  const backups = [{ volume: "shop_db", jobId: "own", snapshotId: null }];
  const context = {
    view: createVolumeRows({ volume: { backup: backup as VolumeBackup } }).view(),
    revision: { id: "r", meta: { version: 1 } },
    rollout: { backups, phaseStartedAt: 0 },
    builder: { add: (group: ActionGroup) => groups.push(group) },
    now,
  };
  expect([backUpVolumes(context as unknown as RolloutContext)]).toMatchObject([result]);
  const recorded = { row: { rollout: { backups: [{ snapshotId: "snapshot" }] } } };
  expect(groups).toMatchObject(isRecorded ? [[recorded]] : []);
});
