/**
 * Tests that `saveNow` either makes a change durable before it returns, in the same log as `save`,
 * or does nothing.
 */
import { describe, expect, test } from "vitest";
import { silentLog } from "../../lib/log.ts";
import { storageSuite } from "../../raft/testing/storage-suite.ts";
import type { Entry, SavedState, Snapshot, Storage } from "../../raft/types.ts";
import { MemoryKeyFile } from "../testing/memory-key-file.ts";
import { MemoryLogDisk, systemError } from "../testing/memory-log-disk.ts";
import type { LogCipher } from "./cipher.ts";
import { openDataKeyCipher } from "./data-key-cipher.ts";
import { openLogOn } from "./raft-log.ts";
import type { RaftLog } from "./segmented-log.ts";

/** The segments are small, so that a few saves cause a rotation. */
const SMALL = { segmentBytes: 512, freeMarginBytes: 0 };
const modes: readonly (readonly [string, LogCipher | null])[] = [
  ["plain", null],
  ["encrypted", await openDataKeyCipher(new MemoryKeyFile())],
];

describe.each(modes)("%s", (mode, cipher) => {
  storageSuite(`the ${mode} raft log on a quick disk`, async () => {
    let disk = new MemoryLogDisk();
    return {
      open: async () => {
        disk.canSyncInline = true;
        return preferSaveNow(await openLogOn(disk, silentLog, { ...SMALL, cipher }));
      },
      remove: async () => {},
      failNext: () => {
        disk.failNextSync = systemError("EIO", "i/o error");
      },
      losePower: () => {
        disk = disk.afterPowerLoss();
      },
    };
  });
});

describe.each(modes)("saveNow(), %s", (_mode, cipher) => {
  const change = (...entries: Entry[]) => ({
    hardState: { term: 1, vote: "n1", commit: 0 },
    entries,
    snapshot: null,
  });

  test("is durable on return and can be mixed with save()", async () => {
    const disk = new MemoryLogDisk();
    const log = await openLogOn(disk, silentLog, { ...SMALL, cipher });
    disk.canSyncInline = true;
    let now = 0;
    for (let index = 1; index <= 40; index += 1) {
      const next = change(entry(index));
      if (index % 5 !== 0 && log.saveNow?.(next) === true) now += 1;
      else await log.save(next);
      const state = await loaded(disk.afterPowerLoss(), cipher);
      expect(state.entries).toHaveLength(index);
      expect(state.hardState).toEqual(next.hardState);
    }
    await log.close();
    // The other saves either started a new segment or did not use saveNow().
    expect(now).toBeGreaterThan(15);
  });

  test("does nothing if the save would or might be slow", async () => {
    const disk = new MemoryLogDisk();
    const log = await openLogOn(disk, silentLog, { ...SMALL, cipher });
    expect(log.saveNow?.(change(entry(1))), "a device that is not quick").toBe(false);
    disk.canSyncInline = true;
    expect(log.saveNow?.(change(entry(1), entry(2))), "several entries").toBe(false);
    expect(log.saveNow?.({ ...change(), snapshot: snapshot(3) }), "a snapshot").toBe(false);
    const first = log.save(change(entry(1)));
    expect(log.saveNow?.(change(entry(2))), "a save under way").toBe(false);
    await first;
    const { writes } = disk;
    expect(log.saveNow?.(change(entry(2)))).toBe(true);
    expect(disk.writes).toBe(writes + 1);
    expect(log.saveNow?.({ ...change(), hardState: { term: 1, vote: "n1", commit: 2 } })).toBe(
      false,
    );
    const big = { ...entry(3), data: new Uint8Array(SMALL.segmentBytes) };
    expect(log.saveNow?.(change(big)), "more than the segment has room for").toBe(false);
    expect(disk.writes).toBe(writes + 1);
    await log.save(change(entry(3)));
    await log.close();
    expect((await loaded(disk, cipher)).entries).toEqual([entry(1), entry(2), entry(3)]);
  });

  test("a failed sync disables the log permanently", async () => {
    const disk = new MemoryLogDisk();
    const log = await openLogOn(disk, silentLog, { ...SMALL, cipher });
    disk.canSyncInline = true;
    disk.failNextSync = systemError("EIO", "i/o error");
    expect(() => log.saveNow?.(change(entry(1)))).toThrow("EIO: i/o error");
    expect(() => log.saveNow?.(change(entry(1)))).toThrow("EIO: i/o error");
    await expect(log.save(change(entry(1)))).rejects.toThrow("EIO: i/o error");
    await log.close();
  });
});

/**
 * Wraps the log so that saves use `saveNow` where possible, as a driver with waiting clients does.
 */
function preferSaveNow(log: RaftLog): Storage {
  return {
    load: () => log.load(),
    async save(change) {
      if (log.saveNow?.(change) !== true) await log.save(change);
    },
    compact: (snapshot, keepFrom) => log.compact(snapshot, keepFrom),
    close: () => log.close(),
  };
}

async function loaded(disk: MemoryLogDisk, cipher: LogCipher | null): Promise<SavedState> {
  const log = await openLogOn(disk, silentLog, { ...SMALL, cipher });
  const state = await log.load();
  await log.close();
  return state;
}
function entry(index: number): Entry {
  return { index, term: 1, kind: "normal", data: new TextEncoder().encode(`entry ${index}`) };
}
function snapshot(index: number): Snapshot {
  const membership = {
    voters: ["n1"],
    outgoing: [],
    learners: [],
    learnersNext: [],
    autoLeave: false,
  };
  return { index, term: 1, membership, data: new Uint8Array(8) };
}
