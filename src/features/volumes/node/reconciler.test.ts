import { expect, test } from "vitest";
import { silentLog } from "../../../lib/log.ts";
import type { HolderAssignment, StandbyAssignment, VolumeReport } from "../../../wire/volumes.ts";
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

test("a volume is measured again after a backup", async () => {
  const reports: VolumeReport[] = [];
  const sizes = [4_096, 40_000_000];
  const store = { backup: async () => ({ snapshot: { id: "s" }, warning: null }) };
  const host = {
    onChange: () => () => {},
    inventory: async () => ({ hasCopies: false, unregistered: [] }),
    cleanUp: async () => {},
    hold: async () => undefined,
    measure: async () => sizes.shift(),
    backups: { store, findDirectory: async () => "/data" },
  };
  const reconciler = new VolumeReconciler({
    host: host as unknown as VolumeHost,
    clock: new FakeClock(),
    log: silentLog,
    send: (report) => reports.push(report),
    onReady: () => {},
  });
  const holder = { role: "holder", volumeId: "v", copyId: "c", state: "ready", readers: [] };
  const secret = { name: "s", data: btoa("RESTIC_REPOSITORY=/backups\nRESTIC_PASSWORD=p") };
  const listSizes = () => reports.flatMap((x) => (x.kind === "holder" && x.sizeBytes) || []);
  reconciler.assign([holder as unknown as HolderAssignment]);
  await expect.poll(listSizes).toEqual([4_096]);
  const backup = { id: "b", kind: "backup", mode: "live", secret };
  reconciler.assign([{ ...holder, backup } as unknown as HolderAssignment]);
  await expect.poll(listSizes).toEqual([4_096, 40_000_000]);
  await reconciler.stop();
});
