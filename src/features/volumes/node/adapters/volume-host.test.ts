/** An initial copy needs room on the disk before restic starts. Measuring a directory needs the core. */
import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { hasRootAndCore } from "../../../../io/testing/host.ts";
import { createTestClock } from "../../../../manager/testing/clock.ts";
import type { TargetAssignment } from "../../../../wire/volumes.ts";
import { DiskVolumeHost, type DiskVolumeHostOptions } from "./volume-host.ts";

const corePath = join(import.meta.dirname, "../../../../../native/target/release/shoal-core");

test.runIf(hasRootAndCore)(
  "a node refuses an initial copy that does not fit, but tries a recovery",
  async () => {
    const dataRoot = await mkdtemp(join(tmpdir(), "shoal-host-"));
    onTestFinished(() => rm(dataRoot, { recursive: true }));
    await mkdir(join(dataRoot, "volumes"));
    const restore = vi.fn(async () => {});
    const withLock = (_name: string, operation: (volume: undefined, users: []) => unknown) =>
      operation(undefined, []);
    const clock = createTestClock();
    const options = {
      engine: { volumes: { withLock } },
      backupStore: { restore },
      dataRoot,
      corePath,
      clock,
    };
    const host = new DiskVolumeHost(options as unknown as DiskVolumeHostOptions);
    const secret = { name: "offsite", data: btoa("RESTIC_REPOSITORY=/backups\nRESTIC_PASSWORD=b") };
    const snapshot = { id: "a".repeat(64), time: clock.now(), sizeBytes: 2 ** 52, mode: "pause" };
    const receive = (source: NonNullable<TargetAssignment["restore"]>) => {
      const ids = { volumeId: "v", transferId: "t", copyId: "c".repeat(25), name: "db" };
      const job = {
        kind: "restore",
        labels: {},
        isFinal: false,
        source: null,
        images: [],
      } as const;
      return host.receive(
        { role: "target", ...ids, ...job, restore: source },
        () => {},
        new AbortController().signal,
      );
    };
    await expect(receive({ secret, snapshot, needsRoom: true })).rejects.toThrow("no space left");
    expect(restore).not.toHaveBeenCalled();
    await receive({ secret, snapshot });
    expect(restore).toHaveBeenCalledOnce();
  },
);
