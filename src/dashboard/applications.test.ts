import { expect, test } from "vitest";
import { type Application, describeBackup, describeVersion } from "./page/applications.ts";
import type { RouteRow, ServiceRow, VolumeRow } from "./page/overview.ts";
import { tracePaths } from "./page/sparkline.ts";
import { aRevision } from "./testing/applications.ts";

const service = (fields: Partial<ServiceRow>) =>
  ({ ports: [], volumes: [], ...fields }) as ServiceRow;
const shop: Application = {
  name: "shop",
  expiresAt: null,
  latest: null,
  services: [
    service({ id: "cache", image: "redis:7" }),
    service({ id: "web", image: "registry.test:5000/shop/web:1.4" }),
  ],
  routes: [{ serviceId: "web" } as RouteRow],
  volumes: [],
};

const { Commit: _, ...withoutCommit } = aRevision({ Message: "Add the search" });

test.each([
  ["a commit", aRevision(), "4f2a9c1", 7],
  ["no commit", withoutCommit, "web:1.4", 7],
  ["an edit", aRevision({ Edited: true }), "web:1.4", null],
  ["a failure", aRevision({ Outcome: "rolled back" }), "web:1.4", null],
  ["a running rollback", aRevision({ Outcome: "updating", RollbackTo: 5 }), "4f2a9c1", 7],
  ["no revision", null, "web:1.4", null],
])("the version of a stack with %s", (_case, latest, name, revision) => {
  expect(describeVersion({ ...shop, latest })).toMatchObject({ name, revision });
});

const hour = 3_600_000;
const backup = { hasFailed: false, overdueAt: 11 * hour };

test.each<[string, boolean, Partial<VolumeRow>[]]>([
  ["no volumes", false, []],
  ["not configured", false, [{ backup: null }]],
  ["5 h ago", false, [{}, { lastBackupAt: 5 * hour }]],
  ["none yet for v1", false, [{}, { lastBackupAt: null }]],
  ["1 h ago, 1 of 2 volumes", false, [{}, { backup: null }]],
  ["1 h ago, overdue", true, [{ backup: { ...backup, overdueAt: 9.5 * hour } }]],
  ["failed for v1", true, [{}, { backup: { ...backup, hasFailed: true } }]],
])("the last backup is described as %j", (text, isProblem, rows) => {
  const volumes = rows.map(
    (row, index) => ({ name: `v${index}`, backup, lastBackupAt: 9 * hour, ...row }) as VolumeRow,
  );
  expect(describeBackup({ ...shop, volumes }, 10 * hour)).toEqual({ text, isProblem });
});

test.each([
  [[null, null], ""],
  [[0, 4], "M0 100L0.5 100L1.5 0h.5"],
  [[4, null, 2], "M0 0L0.5 0h.5M2 50L2.5 50h.5"],
])("the sparkline of %j leaves out gaps, but not zeros", (values, line) => {
  expect(tracePaths(values, 4).line).toBe(line);
});
