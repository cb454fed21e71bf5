/**
 * Verifies that acknowledged results are never lost or wrong under process, disk and network
 * faults. Runs three and five real managers for a few seconds with every kind of fault, and checks
 * the client history with raft-faults/checker.ts. Use script/faults for long runs.
 */
import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { isLong } from "../lib/command.ts";
import { type Holdings, holdings, leaked } from "../lib/leaks.ts";
import { buildFailingSync } from "./failing-sync.ts";
import { networkFaults, processFaults } from "./nemesis.ts";
import { historyMin, runFaults } from "./run.ts";

const seconds = 20;
let root: string;
let library: string;
let before: Holdings;

beforeAll(async () => {
  before = await holdings();
  root = await mkdtemp("/var/tmp/shoal-faults-");
  library = await buildFailingSync(root);
});
afterAll(async () => {
  await rm(root, { recursive: true, force: true });
  expect(leaked(before, await holdings(), [root, "shoal-lone-rf-"])).toEqual([]);
});

const seed = 1;
for (const managers of [3, 5] as const) {
  test.runIf(managers === 3 || isLong)(
    `${managers} managers under every kind of fault`,
    async () => {
      const folder = join(root, String(managers));
      await mkdir(folder);
      const story: string[] = [];
      const say = (line: string): number => story.push(line);
      const { signal: interruption } = new AbortController();
      const options = { managers, seed, seconds, folder, library, interruption, say };
      const report = await runFaults(options);
      expect(report.violations, story.join("\n")).toEqual([]);
      const kinds = [...processFaults, ...networkFaults].filter(
        (kind) => kind !== "bridge" || managers === 5,
      );
      expect([...report.faults.keys()].sort()).toEqual(kinds.sort());
      expect(report.operations.ok).toBeGreaterThanOrEqual(historyMin.operations);
      expect(report.elections).toBeGreaterThan(1);
      expect(report.registers).toEqual({ fine: report.registers.all, all: report.registers.all });
      expect(report.ledger.acknowledged).toBeGreaterThanOrEqual(historyMin.ledgerEntries);
      expect(report.ledger.lost).toBe(0);
    },
  );
}
