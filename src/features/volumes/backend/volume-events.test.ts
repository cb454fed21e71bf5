import { expect, test } from "vitest";
import { volumeFamilies } from "../../../metrics/volumes.ts";
import type { EngineEvent } from "../../../model/event.ts";
import type { Labels } from "../../../model/stored.ts";
import { redactVolumeEvent } from "../../access/control/redact.ts";
import { withSchedule } from "../control/backups/controller.ts";
import { TransferCluster } from "../control/testing/transfer-cluster.ts";
import { newTransfer } from "../control/transfers.ts";
import type { BackupJob } from "../model/volume-backup.ts";
import { toVolumeEvents } from "./volume-events.ts";

async function watchDatabase(labels: Labels = {}) {
  const cluster = new TransferCluster();
  const events: Omit<EngineEvent, "timeNs">[] = [];
  cluster.fixture.store.watch(({ changes }) => {
    events.push(...changes.flatMap((change) => toVolumeEvents(change, cluster.view)));
  });
  cluster.addVolumes(["shop_db"], labels);
  await cluster.addService("db", ["shop_db"]);
  const read = () => events.splice(0).map(({ action, attributes }) => ({ action, ...attributes }));
  return { cluster, events, read };
}

const pause = expect.stringMatching(/^\d+(\.\d+)?s$/);

test("a move starts and ends with its pause, and belongs to the volume's stack", async () => {
  const { cluster, events, read } = await watchDatabase();
  cluster.move("shop_db", "n2");
  await cluster.run(3_000);
  const ownerLabels = { "com.docker.stack.namespace": "shop" };
  expect(events[0]).toMatchObject({ type: "volume", actorId: "shop_db", ownerLabels });
  expect(read()).toEqual([
    { action: "move_start", node: "n2" },
    { action: "move_end", node: "n2", pause },
  ]);
});

test.for(["copying", "last-pass", "activating"])("a move fails once in %s", async (step) => {
  const { cluster, events, read } = await watchDatabase();
  cluster.hangs = (current) => current === step;
  cluster.move("shop_db", "n2");
  await cluster.run(3_000);
  cluster.cancel("shop_db");
  await cluster.run(3_000);
  const forUsers = events.map(
    (event) => redactVolumeEvent({ ...event, timeNs: 0n }).attributes["error"],
  );
  expect(forUsers).toEqual([undefined, "the details of this error require the role admin"]);
  expect(read()).toEqual([
    { action: "move_start", node: "n2" },
    {
      action: "move_fail",
      node: "n2",
      error: "it was canceled",
      ...(step !== "copying" && { pause }),
    },
  ]);
});

test.for(["promote", "restore"] as const)(
  "a transfer of the kind %s has its own actions",
  async (kind) => {
    const { cluster, read } = await watchDatabase();
    cluster.setVolume("shop_db", {
      transfer: newTransfer({ id: "t", kind, nodeId: "n2", copyId: "c" }, []),
    });
    await cluster.run(3_000);
    expect(read().map(({ action }) => action)).toEqual([`${kind}_start`, `${kind}_end`]);
  },
);

test("a standby run ends with its pause or its error, and the copy's age is a metric", async () => {
  const { cluster, read } = await watchDatabase({ "shoal.volume.standby": "10s" });
  cluster.hangs = (step) => step === "standby";
  await cluster.run(20_000);
  cluster.drain("n2");
  await cluster.run(500);
  expect(read()).toEqual([
    { action: "standby_start", node: "n2" },
    { action: "standby_end", node: "n2", pause: "0.25s" },
    { action: "standby_start", node: "n2" },
    { action: "standby_fail", node: "n2", error: expect.stringContaining("is drain") },
  ]);
  const [age, interval] = volumeFamilies(cluster.view, cluster.fixture.clock.now());
  expect([age?.samples[0]?.value, interval?.samples[0]?.value]).toEqual([21, 10]);
});

test("a move without progress shows in the metrics", async () => {
  const { cluster } = await watchDatabase();
  const read = () =>
    volumeFamilies(cluster.view, cluster.fixture.clock.now()).map(
      ({ samples }) => samples[0]?.value,
    );
  cluster.hangs = () => true;
  cluster.move("shop_db", "n2");
  await cluster.run(60_000);
  expect(read()).toEqual([undefined, undefined, 60, 0]);
  cluster.cancel("shop_db");
  // After a cancellation, no move is wanted, so nothing has failed.
  expect(read()).toEqual([undefined, undefined, undefined, 0]);
});

test("a backup ends with its pause or its error", async () => {
  const { cluster, read } = await watchDatabase();
  const now = cluster.fixture.clock.now();
  const { id: volumeId, copyId } = cluster.volume("shop_db");
  const snapshot = { id: "a".repeat(64), time: now, sizeBytes: 1, mode: "pause" } as const;
  for (const [id, error] of [
    ["first", null],
    ["second", "no repository"],
  ] as const) {
    const fields = { kind: "backup", secretId: "s", mode: "pause", isScheduled: false } as const;
    const job: BackupJob = {
      id,
      copyId,
      ...fields,
      phase: "running",
      phaseStartedAt: now,
      progress: null,
    };
    cluster.setVolume("shop_db", { backup: { ...withSchedule(undefined, "off", now), job } });
    if (error === null)
      cluster.report("n1", { kind: "pause", volumeId, cause: "backup", durationMs: 1_500 });
    const progress = { bytesDone: 0, bytesTotal: 0 };
    const result = { error, snapshot, warning: null };
    cluster.report("n1", {
      kind: "backup",
      volumeId,
      jobId: id,
      phase: "running",
      progress,
      result,
    });
  }
  expect(read()).toEqual([
    { action: "backup_start", node: "n1" },
    { action: "backup_end", node: "n1", pause: "1.5s" },
    { action: "backup_start", node: "n1" },
    { action: "backup_fail", node: "n1", error: "no repository" },
  ]);
});
