/**
 * Tests that a group of saves has the same effect as applying them one by one, using random saves.
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { SaveChange } from "../../../raft/save-change.ts";
import type { Entry, HardState } from "../../../raft/types.ts";
import { mergeSaves } from "./group.ts";

/**
 * Each save specifies how far back it starts, how many entries it has, and how much it raises the
 * term.
 */
const saves = fc.array(
  fc.tuple(
    fc.nat({ max: 4 }),
    fc.nat({ max: 4 }),
    fc.nat({ max: 1 }),
    fc.constantFrom(null, "n1", "n2"),
  ),
  { minLength: 1, maxLength: 12 },
);

test("mergeSaves() is equivalent to applying the saves one by one", async () => {
  let replaced = 0;
  await fc.assert(
    fc.property(fc.nat({ max: 6 }), saves, (before, steps) => {
      const log: Entry[] = Array.from({ length: before }, (_, i) => entry(i + 1, 1));
      const base: HardState = { term: 1, vote: null, commit: 0 };
      const expected = [...log];
      const changes: SaveChange[] = [];
      let hardState = base;
      let promises = false;
      for (const [back, count, raise, vote] of steps) {
        const first = Math.max(1, expected.length + 1 - back);
        if (count > 0 && first <= expected.length) replaced += 1;
        const next = { term: hardState.term + raise, vote, commit: hardState.commit };
        promises ||= raise > 0 || vote !== hardState.vote;
        hardState = next;
        const entries = Array.from({ length: count }, (_, i) => entry(first + i, next.term));
        if (count > 0) expected.splice(first - 1, expected.length, ...entries);
        changes.push({ hardState, entries, snapshot: null });
      }
      const group = mergeSaves(changes, base, before);
      const start = group.entries[0]?.index ?? before + 1;
      expect([...log.slice(0, start - 1), ...group.entries]).toEqual(expected);
      expect(group.lastIndex).toBe(expected.length);
      expect(group.hardState).toEqual(hardState);
      expect(group.termOrVoteChanged).toBe(promises);
    }),
    { numRuns: 500 },
  );
  expect(replaced).toBeGreaterThan(300);
});

test("mergeSaves() rejects a save that does not continue the log", () => {
  const hardState = { term: 3, vote: null, commit: 0 };
  const gap = { hardState: null, entries: [entry(4, 3)], snapshot: null };
  expect(() => mergeSaves([gap], hardState, 2)).toThrow("contiguous");
  const old = { hardState: { ...hardState, term: 2 }, entries: [], snapshot: null };
  expect(() => mergeSaves([old], hardState, 2)).toThrow("never decreases");
});

function entry(index: number, term: number): Entry {
  return { index, term, kind: "normal", data: new Uint8Array([index, term]) };
}
