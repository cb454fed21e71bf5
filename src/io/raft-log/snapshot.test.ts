/**
 * Tests that writing a snapshot of many megabytes does not block the event loop for long and
 * produces an intact file.
 */
import { expect, test } from "vitest";
import { silentLog } from "../../lib/log.ts";
import type { Snapshot } from "../../raft/types.ts";
import { MemoryKeyFile } from "../testing/memory-key-file.ts";
import { MemoryLogDisk } from "../testing/memory-log-disk.ts";
import { openDataKeyCipher } from "./data-key-cipher.ts";
import { openLogOn } from "./raft-log.ts";

const membership = {
  voters: ["a"],
  outgoing: [],
  learners: [],
  learnersNext: [],
  autoLeave: false,
};

test("a large snapshot is checksummed in slices, and other work runs between them", async () => {
  const disk = new MemoryLogDisk();
  let turns = 0;
  const nextTurn = async (): Promise<void> => {
    turns += 1;
  };
  const log = await openLogOn(disk, silentLog, { freeMarginBytes: 0, nextTurn });
  await log.load();
  const entries = [{ index: 1, term: 1, kind: "normal" as const, data: new Uint8Array(3) }];
  await log.save({ hardState: { term: 1, vote: null, commit: 1 }, entries, snapshot: null });
  const snapshot: Snapshot = {
    index: 1,
    term: 1,
    membership,
    data: new Uint8Array(4 * 1024 * 1024).fill(7),
  };
  await log.compact(snapshot, 2);
  expect(turns).toBeGreaterThanOrEqual(8);
  await log.close();
  const again = await openLogOn(disk, silentLog, {});
  const { snapshot: read } = await again.load();
  expect(read?.index).toBe(1);
  expect(Buffer.compare(read?.data ?? new Uint8Array(0), snapshot.data)).toBe(0);
  await again.close();
});

test("keeps the configured number of old snapshots, except those encrypted with a retired key", async () => {
  const disk = new MemoryLogDisk();
  const cipher = await openDataKeyCipher(new MemoryKeyFile());
  let wanted = 2;
  const options = { freeMarginBytes: 0, cipher, oldSnapshotsMax: () => wanted };
  let log = await openLogOn(disk, silentLog, options);
  await log.load();
  /** Takes a snapshot at `index` and returns the indexes of all snapshots on disk. */
  const after = async (index: number): Promise<readonly number[]> => {
    const entries = [{ index, term: 1, kind: "normal" as const, data: new Uint8Array(3) }];
    await log.save({ hardState: { term: 1, vote: null, commit: index }, entries, snapshot: null });
    await log.compact({ index, term: 1, membership, data: new Uint8Array(9) }, index + 1);
    const names = (await disk.list()).filter((name) => name.includes("snapshot-"));
    return names.map((name) => Number(/snapshot-(\d+)/.exec(name)?.[1])).sort((a, b) => a - b);
  };
  await after(1);
  expect(await after(2)).toEqual([1, 2]);
  await after(3);
  expect(await after(4)).toEqual([2, 3, 4]);
  await log.close();
  log = await openLogOn(disk, silentLog, options);
  expect((await log.load()).snapshot?.index).toBe(4);
  expect(await after(5)).toEqual([3, 4, 5]);
  wanted = 1;
  expect(await after(6)).toEqual([5, 6]);
  await log.rotateKey();
  await after(7);
  await log.close();
  expect(cipher.previous).toBeNull();
  expect((await disk.list()).filter((name) => name.startsWith("old-"))).toEqual([]);
});
