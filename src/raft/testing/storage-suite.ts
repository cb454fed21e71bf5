/** Contract tests that every Storage implementation must pass. */
import { afterEach, describe, expect, test } from "vitest";
import { assert } from "../../lib/assert.ts";
import { crc32c } from "../../lib/crc32c.ts";
import type { Entry, HardState, Membership, Snapshot, Storage } from "../types.ts";

/**
 * A location that outlives the Storage instances opened on it, such as a directory or a simulated
 * disk.
 */
export interface StorageFixture {
  /**
   * Opens a Storage on the existing data. The suite closes each instance before it opens the next.
   */
  open(): Promise<Storage>;
  remove(): Promise<void>;
  /** Makes the next write or sync fail. Omitted if the implementation cannot inject failures. */
  failNext?(): void;
  /**
   * Simulates a power loss, which discards unsynced data and abandons the open Storage. Omitted if
   * it is not supported.
   */
  losePower?(): void;
}

/** Registers the tests for one implementation. `createFixture` must return an empty fixture. */
export function storageSuite(name: string, createFixture: () => Promise<StorageFixture>): void {
  describe(`${name} as a Storage`, () => {
    let fixture: StorageFixture | null = null;
    let storage: Storage | null = null;
    const reopen = async (): Promise<Storage> => {
      fixture ??= await createFixture();
      await storage?.close();
      storage = await fixture.open();
      return storage;
    };
    afterEach(async () => {
      await storage?.close();
      await fixture?.remove();
      storage = null;
      fixture = null;
    });

    test("load() returns empty state for new storage", async () => {
      const state = await (await reopen()).load();
      expect(state).toEqual({ hardState: makeHardState(0, null, 0), snapshot: null, entries: [] });
    });

    test("save() keeps hard state and entries", async () => {
      const first = await reopen();
      await first.load();
      await first.save({
        hardState: makeHardState(3, "n2", 0),
        entries: makeEntries(1, 3, 3),
        snapshot: null,
      });
      await first.save({
        hardState: makeHardState(3, "n2", 2),
        entries: makeEntries(4, 4, 3),
        snapshot: null,
      });
      const state = await (await reopen()).load();
      expect(state.hardState).toEqual(makeHardState(3, "n2", 2));
      expect(state.entries).toEqual(makeEntries(1, 4, 3));
    });

    test("close() persists a save() of only the commit index", async () => {
      const first = await reopen();
      await first.load();
      await first.save({
        hardState: makeHardState(1, null, 0),
        entries: makeEntries(1, 2, 1),
        snapshot: null,
      });
      await first.save({ hardState: makeHardState(1, null, 2), entries: [], snapshot: null });
      expect((await (await reopen()).load()).hardState).toEqual(makeHardState(1, null, 2));
    });

    test("save() replaces saved entries from the first index on", async () => {
      const first = await reopen();
      await first.load();
      await first.save({
        hardState: makeHardState(1, null, 0),
        entries: makeEntries(1, 5, 1),
        snapshot: null,
      });
      await first.save({
        hardState: makeHardState(2, "n3", 0),
        entries: makeEntries(3, 3, 2),
        snapshot: null,
      });
      const state = await (await reopen()).load();
      expect(state.entries).toEqual([...makeEntries(1, 2, 1), ...makeEntries(3, 3, 2)]);
    });

    test("save() keeps every kind of entry and bytes of every size", async () => {
      const kinds = ["normal", "membership", "empty"] as const;
      const entries = kinds.flatMap((kind, k) =>
        [0, 1, 7, 8, 9, 4096, 70_000].map((size, s): Entry => {
          const data = new Uint8Array(size).map((_, i) => (i * 31 + k) & 255);
          return { index: k * 7 + s + 1, term: 1, kind, data };
        }),
      );
      const first = await reopen();
      await first.load();
      for (const entry of entries) {
        await first.save({
          hardState: makeHardState(1, null, 0),
          entries: [entry],
          snapshot: null,
        });
      }
      // Compare checksums, because comparing 100,000 bytes individually takes seconds.
      const summarize = ({ data, ...rest }: Entry): object => {
        return { ...rest, bytes: data.length, sum: crc32c(data) };
      };
      const found = (await (await reopen()).load()).entries;
      expect(found.map(summarize)).toEqual(entries.map(summarize));
    });

    test("save() with a snapshot replaces the whole log", async () => {
      const first = await reopen();
      await first.load();
      await first.save({
        hardState: makeHardState(1, null, 0),
        entries: makeEntries(1, 30, 1),
        snapshot: null,
      });
      const snapshot = makeSnapshot(20, 4);
      await first.save({
        hardState: makeHardState(4, null, 20),
        entries: makeEntries(21, 22, 4),
        snapshot,
      });
      const state = await (await reopen()).load();
      expect(state.snapshot).toEqual(snapshot);
      expect(state.entries).toEqual(makeEntries(21, 22, 4));
      expect(state.hardState).toEqual(makeHardState(4, null, 20));
    });

    test("compact() keeps the snapshot and the entries from keepFrom on", async () => {
      const first = await reopen();
      await first.load();
      await first.save({
        hardState: makeHardState(1, null, 9),
        entries: makeEntries(1, 10, 1),
        snapshot: null,
      });
      await first.compact(makeSnapshot(8, 1), 6);
      const second = await reopen();
      const state = await second.load();
      expect(state.snapshot).toEqual(makeSnapshot(8, 1));
      expect(state.entries).toEqual(makeEntries(6, 10, 1));
      await second.compact(makeSnapshot(9, 1), 10);
      await second.save({
        hardState: makeHardState(2, null, 9),
        entries: makeEntries(11, 11, 2),
        snapshot: null,
      });
      const last = await (await reopen()).load();
      expect(last.snapshot).toEqual(makeSnapshot(9, 1));
      expect(last.entries).toEqual([...makeEntries(10, 10, 1), ...makeEntries(11, 11, 2)]);
    });

    test("concurrent saves and compactions take effect in order", async () => {
      const first = await reopen();
      await first.load();
      await Promise.all([
        first.save({
          hardState: makeHardState(1, null, 0),
          entries: makeEntries(1, 4, 1),
          snapshot: null,
        }),
        first.save({
          hardState: makeHardState(1, null, 3),
          entries: makeEntries(5, 5, 1),
          snapshot: null,
        }),
        first.compact(makeSnapshot(3, 1), 3),
        first.save({
          hardState: makeHardState(1, null, 5),
          entries: makeEntries(6, 6, 1),
          snapshot: null,
        }),
      ]);
      const state = await (await reopen()).load();
      expect(state.entries).toEqual(makeEntries(3, 6, 1));
      expect(state.hardState.commit).toBe(5);
    });

    test("concurrent saves are all stored and resolve in order", async () => {
      const first = await reopen();
      await first.load();
      const order: number[] = [];
      const saves = Array.from({ length: 200 }, async (_, i) => {
        const entries = makeEntries(i + 1, i + 1, 1);
        await first.save({ hardState: makeHardState(1, "n1", i), entries, snapshot: null });
        order.push(i);
      });
      await Promise.all(saves);
      expect(order).toEqual(Array.from({ length: 200 }, (_, i) => i));
      const state = await (await reopen()).load();
      expect(state.entries).toEqual(makeEntries(1, 200, 1));
      expect(state.hardState).toEqual(makeHardState(1, "n1", 199));
    });

    test("a later save replaces the entries of a save in flight", async () => {
      const first = await reopen();
      await first.load();
      const save = (entries: readonly Entry[], term: number): Promise<void> =>
        first.save({ hardState: makeHardState(term, null, 0), entries, snapshot: null });
      await Promise.all([
        save(makeEntries(1, 3, 1), 1),
        save(makeEntries(4, 9, 1), 1),
        save(makeEntries(6, 7, 2), 2),
        save(makeEntries(2, 2, 3), 3),
        save([], 4),
        save(makeEntries(3, 5, 5), 5),
      ]);
      const state = await (await reopen()).load();
      expect(state.entries).toEqual([
        ...makeEntries(1, 1, 1),
        ...makeEntries(2, 2, 3),
        ...makeEntries(3, 5, 5),
      ]);
      expect(state.hardState).toEqual(makeHardState(5, null, 0));
    });

    test("a snapshot from the leader replaces only the saves that were started before it", async () => {
      const first = await reopen();
      await first.load();
      await Promise.all([
        first.save({
          hardState: makeHardState(1, null, 0),
          entries: makeEntries(1, 4, 1),
          snapshot: null,
        }),
        first.save({
          hardState: makeHardState(2, null, 9),
          entries: [],
          snapshot: makeSnapshot(9, 2),
        }),
        first.save({
          hardState: makeHardState(2, null, 9),
          entries: makeEntries(10, 11, 2),
          snapshot: null,
        }),
        first.save({
          hardState: makeHardState(2, null, 11),
          entries: makeEntries(12, 12, 2),
          snapshot: null,
        }),
      ]);
      const state = await (await reopen()).load();
      expect(state.snapshot).toEqual(makeSnapshot(9, 2));
      expect(state.entries).toEqual(makeEntries(10, 12, 2));
    });

    test("a compaction has no effect if a newer snapshot from the leader is saved", async () => {
      const first = await reopen();
      await first.load();
      await first.save({
        hardState: makeHardState(1, null, 4),
        entries: makeEntries(1, 4, 1),
        snapshot: null,
      });
      await Promise.all([
        first.compact(makeSnapshot(4, 1), 3),
        first.save({
          hardState: makeHardState(2, null, 9),
          entries: makeEntries(10, 10, 2),
          snapshot: makeSnapshot(9, 2),
        }),
      ]);
      await first.compact(makeSnapshot(4, 1), 3);
      const state = await (await reopen()).load();
      expect(state.snapshot).toEqual(makeSnapshot(9, 2));
      expect(state.entries).toEqual(makeEntries(10, 10, 2));
    });

    test("acknowledged saves survive a power failure, regardless of the operations in flight", async (context) => {
      for (let round = 0; round < 20; round += 1) {
        const current = await reopen();
        const currentFixture = fixture;
        if (currentFixture?.losePower === undefined)
          return context.skip("not applicable: this storage cannot lose power");
        const before = await current.load();
        const from = (before.entries.at(-1)?.index ?? before.snapshot?.index ?? 0) + 1;
        let acknowledged = from - 1;
        const inFlight: Promise<unknown>[] = [];
        for (let index = from; index < from + 8; index += 1) {
          const save = current
            .save({
              hardState: makeHardState(1, null, 0),
              entries: makeEntries(index, index, 1),
              snapshot: null,
            })
            .then(() => {
              acknowledged = index;
            });
          inFlight.push(save.catch(() => {}));
        }
        if (round % 4 === 3)
          inFlight.push(current.compact(makeSnapshot(from - 1, 1), from - 2).catch(() => {}));
        for (let microtask = 0; microtask < round; microtask += 1) await Promise.resolve();
        const acknowledgedBeforeLoss = acknowledged;
        currentFixture.losePower();
        storage = null;
        await Promise.all(inFlight);
        const state = await (await reopen()).load();
        const first = (state.snapshot?.index ?? 0) + 1;
        const last = state.entries.at(-1)?.index ?? first - 1;
        expect(last).toBeGreaterThanOrEqual(acknowledgedBeforeLoss);
        expect(state.entries).toEqual(
          makeEntries(state.entries[0]?.index ?? 1, last, 1).slice(0, last),
        );
        expect(state.entries[0]?.index ?? first).toBeLessThanOrEqual(first);
      }
    });

    test("a failure is permanent, and no later save is acknowledged", async (context) => {
      const first = await reopen();
      if (fixture?.failNext === undefined)
        return context.skip("not applicable: this storage cannot fail");
      await first.load();
      await first.save({
        hardState: makeHardState(1, null, 0),
        entries: makeEntries(1, 1, 1),
        snapshot: null,
      });
      fixture.failNext();
      const save = (index: number): Promise<void> =>
        first.save({
          hardState: makeHardState(1, null, 0),
          entries: makeEntries(index, index, 1),
          snapshot: null,
        });
      const outcomes = await Promise.allSettled([save(2), save(3), save(4)]);
      expect(outcomes.map(({ status }) => status)).toEqual(["rejected", "rejected", "rejected"]);
      await expect(save(2)).rejects.toThrow();
      await expect(first.compact(makeSnapshot(1, 1), 1)).rejects.toThrow();
      const state = await (await reopen()).load();
      // The failed save may or may not have reached the device, but the acknowledged one must be
      // there.
      expect(state.entries.slice(0, 1)).toEqual(makeEntries(1, 1, 1));
    });

    test("many rounds of saves, replacements and compactions match a simple model", async () => {
      let expected: Entry[] = [];
      let keepFrom = 1;
      let current = await reopen();
      await current.load();
      for (let round = 1; round <= 60; round += 1) {
        const lastIndex = expected.at(-1)?.index ?? keepFrom - 1;
        const from = Math.max(keepFrom, lastIndex + 1 - (round % 4 === 0 ? 2 : 0));
        const entries = makeEntries(from, from + 2, round);
        await current.save({
          hardState: makeHardState(round, "n1", keepFrom - 1),
          entries,
          snapshot: null,
        });
        expected = [...expected.filter((entry) => entry.index < from), ...entries];
        if (round % 7 === 0) {
          const index = expected[2]?.index;
          assert(index !== undefined, "there is something to compact");
          const term = expected[2]?.term ?? 0;
          keepFrom = index;
          await current.compact(makeSnapshot(index, term), keepFrom);
          expected = expected.filter((entry) => entry.index >= keepFrom);
        }
        if (round % 10 === 0) {
          current = await reopen();
          expect((await current.load()).entries).toEqual(expected);
        }
      }
    });
  });
}

function makeHardState(term: number, vote: string | null, commit: number): HardState {
  return { term, vote, commit };
}

function makeEntries(from: number, to: number, term: number): Entry[] {
  return Array.from({ length: to - from + 1 }, (_, i) => ({
    index: from + i,
    term,
    kind: "normal" as const,
    data: new TextEncoder().encode(`entry ${from + i} of term ${term}`),
  }));
}

function makeSnapshot(index: number, term: number): Snapshot {
  const membership: Membership = {
    voters: ["n1", "n2"],
    outgoing: [],
    learners: ["n3"],
    learnersNext: [],
    autoLeave: false,
  };
  return { index, term, membership, data: new TextEncoder().encode(`state through ${index}`) };
}
