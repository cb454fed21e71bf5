import { expect, test } from "vitest";
import { silentLog } from "../../../lib/log.ts";
import type { StandbyAssignment, VolumeReport } from "../../../wire/volumes.ts";
import { FakeClock } from "../../../worker/testing/fake-clock.ts";
import { VolumeReconciler } from "./reconciler.ts";
import type { VolumeHost } from "./volume-host.ts";

test("a standby report that is repeated for a new leader states the copy's age at that time", async () => {
  const clock = new FakeClock();
  const reports: VolumeReport[] = [];
  const host: Partial<VolumeHost> = {
    onChange: () => () => {},
    inventory: async () => ({ hasCopies: false, unregistered: [] }),
    cleanUp: async () => {},
    updateStandby: async () => 200,
  };
  const reconciler = new VolumeReconciler({
    host: host as VolumeHost,
    clock,
    log: silentLog,
    send: (report) => reports.push(report),
    onReady: () => {},
  });
  reconciler.assign([{ role: "standby", copyId: "copy", runId: "run" } as StandbyAssignment]);
  await expect.poll(() => reports).toHaveLength(1);
  await clock.advance(60_000);
  reconciler.sessionStarted();
  expect(reports).toMatchObject([{ ageMs: 200 }, { ageMs: 60_200 }]);
  await reconciler.stop();
});
