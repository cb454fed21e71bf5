/** The steps of a deployment with `--backup` wait for the snapshot that it has asked for. */
import { expect, test } from "vitest";
import { insertRow } from "../../../../store/actions.ts";
import type { ActionGroup } from "../../../../store/types.ts";
import { createVolumeRows } from "../../../volumes/control/testing/volume-rows.ts";
import type { VolumeBackup } from "../../../volumes/model/volume-backup.ts";
import { backupPhaseMsMax, type Deployment } from "../../model/deployment.ts";
import { backUpVolumes } from "./backup.ts";
import type { AtomicContext } from "./context.ts";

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
  const row = { id: "d", subject: {}, phases: [{ startedAt: 0 }], members: [], result: null };
  const others = [insertRow("deployments", row as unknown as Deployment)];
  const rows = createVolumeRows({ volume: { backup: backup as VolumeBackup }, others });
  const context = {
    view: rows.view(),
    deployment: rows.view().table("deployments").get("d"),
    atomic: { backups },
    builder: { add: (group: ActionGroup) => groups.push(group) },
    now,
  };
  expect([backUpVolumes(context as unknown as AtomicContext)]).toMatchObject([result]);
  const recorded = { row: { atomic: { backups: [{ snapshotId: "snapshot" }] } } };
  expect(groups).toMatchObject(isRecorded ? [[recorded]] : []);
});
