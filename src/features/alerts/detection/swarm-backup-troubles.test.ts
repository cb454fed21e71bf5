import { expect, test } from "vitest";
import { after } from "../../../lib/clock.ts";
import { requireCluster } from "../../../manager/common/lookup.ts";
import type { Labels } from "../../../model/stored.ts";
import { updateRow } from "../../../store/actions.ts";
import { writeBackupState } from "../../swarm-backups/control/lookup.ts";
import { createCluster } from "../../volumes/control/testing/volume-cluster.ts";
import { type Alert, swarmSubject } from "../model/alert.ts";
import { describeEnd } from "./endings.ts";
import { findSwarmBackupTroubles } from "./swarm-backup-troubles.ts";
import { describeTrouble, Findings } from "./trouble.ts";

test("a failed backup of the swarm warns, missed ones are critical, and the end says what has happened", () => {
  const { store, clock, proposer } = createCluster().fixture;
  const setLabels = (labels: Labels) => {
    const row = requireCluster(store.view());
    proposer.commit([updateRow("clusters", row, { spec: { ...row.spec, labels } })]);
  };
  const [startedAt, overdueAt] = [clock.now(), after(clock.now(), 1_000)];
  setLabels({ "shoal.backup": "offsite" });
  const failure = { jobId: "j", reason: "rest:https://ana:hunter22@host is gone" };
  const setting = { secretId: "s", schedule: "0 * * * *" };
  proposer.commit([writeBackupState(store.view(), { setting, failure, overdueAt })]);
  const find = (now: typeof startedAt) => {
    const findings = new Findings(false);
    findSwarmBackupTroubles(findings, store.view(), now);
    return findings.troubles;
  };
  expect(find(startedAt).map((trouble) => [trouble.rule, describeTrouble(trouble).cause])).toEqual([
    ["SwarmBackupFails", "the last backup of the swarm failed: rest:https://[hidden]@host is gone"],
  ]);
  expect(find(overdueAt).map(({ rule }) => rule)).toEqual([
    "SwarmBackupFails",
    "SwarmBackupOverdue",
  ]);

  const alert = { rule: "SwarmBackupOverdue", subject: swarmSubject, startedAt } as Alert;
  expect(describeEnd(alert, store.view())).toContain("none has succeeded since");
  const last = {
    jobId: "j",
    secretName: "offsite",
    snapshotId: "a",
    at: overdueAt,
    index: 1,
    imageCount: 0,
    missingSnapshotIds: [],
    warning: null,
  };
  proposer.commit([writeBackupState(store.view(), { last })]);
  expect(describeEnd(alert, store.view())).toBe("The backups of the swarm work again");
  setLabels({});
  expect(describeEnd(alert, store.view())).toBe("The swarm is not backed up anymore");
});
