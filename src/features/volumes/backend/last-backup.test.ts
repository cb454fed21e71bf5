/** The record of a volume's last backup, while its label is missing or has changed. */

import { expect, test } from "vitest";
import { getText } from "../../../lib/advice.ts";
import { present } from "../../../lib/assert.ts";
import { backupFamilies } from "../../../metrics/backups.ts";
import { insertRow, removeRow } from "../../../store/actions.ts";
import { writeManagedVolume } from "../api/convert/managed-volume.ts";
import { describeLastBackup } from "../cli/volume-backup.ts";
import { findSecret } from "../control/backups/jobs.ts";
import { chooseSecret } from "../control/backups/requests.ts";
import { findCopySource } from "../control/initial-copies/source.ts";
import { recoveryAdvice } from "../control/recovery-advice.ts";
import type { ManagedVolumeJson } from "../model/volume-types.ts";
import { DataSwarm, siteFile } from "./testing/data-swarm.ts";

const withLabels = (labels: string) => siteFile("app:1", { migration: "none", labels });

async function backUp() {
  const swarm = new DataSwarm();
  const { spec } = present(findSecret(swarm.view, "offsite"), "the secret");
  swarm.commit(insertRow("secrets", { id: "other", spec: { ...spec, name: "other" } }));
  await swarm.deploy(withLabels("shoal.backup: offsite"));
  const snapshot = await swarm.takeSnapshot();
  const listed = async () => {
    const json = writeManagedVolume(await swarm.backend.managedVolumes.get("st_db"));
    return describeLastBackup(json as ManagedVolumeJson, snapshot.time + 7_200_000);
  };
  return {
    swarm,
    snapshot,
    listed,
    advice: () => getText(recoveryAdvice(swarm.volume(), swarm.view)),
  };
}

test.each([
  ["is missing", [""], "2 hours ago (backups off)", ""],
  ["has returned", ["", "shoal.backup: offsite"], "2 hours ago", ""],
  [
    "names another secret",
    ["", "shoal.backup: other"],
    "2 hours ago (other repository)",
    " --secret offsite",
  ],
])("the last backup is known while the label %s", async (_, deployments, column, option) => {
  const { swarm, snapshot, listed, advice } = await backUp();
  for (const labels of deployments) await swarm.deploy(withLabels(labels));
  expect(await listed()).toBe(column);
  expect(advice()).toMatch(
    new RegExp(`^run "shoal volume restore st_db${option}" for the backup of `),
  );
  expect(chooseSecret(swarm.view, "st_db", option === "" ? null : "offsite").id).toBe("offsite");
  expect(findCopySource(swarm.view, "st_db")).toMatchObject({
    secretId: "offsite",
    snapshot: { id: snapshot.id },
  });
});

test("without the label nothing is scheduled or exported, and the schedule returns with it", async () => {
  const { swarm } = await backUp();
  const { clock } = swarm.cluster;
  const isExported = () =>
    JSON.stringify(backupFamilies(swarm.view, clock.now())).includes("st_db");
  await swarm.deploy(withLabels(""));
  expect(swarm.volume().backup).toMatchObject({ dueAt: null, overdueAt: null, job: null });
  expect(isExported()).toBe(false);
  await swarm.deploy(withLabels("shoal.backup: offsite"));
  expect(swarm.volume().backup?.dueAt).toBeGreaterThan(clock.now());
  expect(isExported()).toBe(true);
});

test("without the label, a new secret of the same name is not taken for the repository", async () => {
  const { swarm, advice } = await backUp();
  await swarm.deploy(withLabels(""));
  const secret = present(findSecret(swarm.view, "offsite"), "the secret");
  swarm.commit(removeRow("secrets", secret));
  swarm.commit(insertRow("secrets", { id: "new", spec: secret.spec }));
  expect(advice()).toContain('"shoal volume restore st_db --secret SECRET"');
  expect(findCopySource(swarm.view, "st_db")).toMatch(
    /the secret of the last backup .* was removed/,
  );
});

test("the record stays with moved data, and is not claimed for other data under the name", async () => {
  const { swarm, listed } = await backUp();
  await swarm.backend.managedVolumes.move("st_db", null);
  await swarm.settle();
  expect([swarm.volume().generation, await listed()]).toEqual([2, "2 hours ago"]);
  swarm.cluster.setNode(swarm.volume().nodeId ?? "", { state: "down" });
  await swarm.backend.managedVolumes.forget("st_db", true);
  expect(await listed()).toBe("never");
  expect(findCopySource(swarm.view, "st_db")).toMatch(/has no backup yet/);
});
