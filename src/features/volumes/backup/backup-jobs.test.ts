import { expect, test } from "vitest";
import { silentLog } from "../../../lib/log.ts";
import { createTestClock } from "../../../manager/testing/clock.ts";
import type { AssignedBackup, BackupReport } from "../../../wire/backups.ts";
import { BackupJobs, type BackupJobsOptions } from "./backup-jobs.ts";
import type { BackupStore } from "./backup-store.ts";

const clock = createTestClock();

/** Runs one job on a fake store, and returns all its reports. */
function runJob(fields: Partial<AssignedBackup>, store: Partial<BackupStore>) {
  const secret = { name: "offsite", data: btoa("RESTIC_REPOSITORY=/a\nRESTIC_PASSWORD=b") };
  const job = { id: "j", kind: "maintenance", mode: "live", phase: "running", secret } as const;
  const settings = { swarmId: "s", retention: null, createsRepository: false, isStarted: false };
  const reports: BackupReport[] = [];
  return new Promise<BackupReport[]>((resolve) => {
    const report = (_volumeId: string, sent: BackupReport) => {
      reports.push(sent);
      if (sent.result !== null) resolve(reports);
    };
    const options = { store, report, clock, log: silentLog, findDirectory: async () => "/" };
    const backup = { ...job, ...settings, ...fields };
    new BackupJobs(options as unknown as BackupJobsOptions).apply([
      { volumeId: "v", name: "db", copyId: "c", backup },
    ]);
  });
}

test("a job reports every minute that it works, and at once that it waits for a lock", async () => {
  const reports = await runJob(
    { part: null },
    {
      async maintain({ onActivity }) {
        for (let seconds = 0; seconds < 120; seconds += 15) {
          onActivity("working");
          await clock.advance(15_000);
        }
        onActivity("working");
        onActivity("locked");
        return null;
      },
    },
  );
  const states = reports.slice(1, -1).map(({ isLocked }) => isLocked);
  expect(states).toEqual([false, false, false, true]);
});

test("a status that restic only repeats is not reported", async () => {
  const reports = await runJob(
    { kind: "backup" },
    {
      async backup({ onProgress }) {
        for (const bytesDone of [1, 1, 1, 2]) {
          onProgress({ bytesDone, bytesTotal: 9 });
          await clock.advance(60_000);
        }
        throw new Error("no progress");
      },
    },
  );
  expect(reports.slice(1, -1).map(({ progress }) => progress.bytesDone)).toEqual([1, 2]);
});

test("a failed prune is an error for a leader of an earlier release", async () => {
  const store = { maintain: async () => "locked" };
  const results = [await runJob({}, store), await runJob({ part: null }, store)];
  expect(results.map((reports) => reports.at(-1)?.result?.error)).toEqual(["locked", null]);
});
