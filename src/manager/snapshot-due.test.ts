/**
 * Checks that snapshots are taken once per interval, and never at the same entry on two managers.
 */
import { expect, test } from "vitest";
import { isSnapshotDue } from "./snapshot-due.ts";

function placesOf(self: string, voters: readonly string[], interval: number, through: number) {
  const places: number[] = [];
  for (let applied = 1; applied <= through; applied += 1) {
    if (isSnapshotDue(applied, places.at(-1) ?? 0, interval, self, voters)) places.push(applied);
  }
  return places;
}

test("each voter and learner takes snapshots at its own offset, one interval apart", () => {
  const voters = ["a", "b", "c"];
  const all = [...voters, "learner"].map((id) => placesOf(id, voters, 100, 1_000));
  for (const places of all) {
    expect(places[0]).toBeLessThanOrEqual(100);
    for (const [at, place] of places.entries()) {
      if (at > 0) expect(place - (places[at - 1] ?? 0)).toBe(100);
    }
  }
  const flat = all.flat();
  expect(new Set(flat).size).toBe(flat.length);
});

test("a large batch of applied entries causes one snapshot, and missed ones are not repeated", () => {
  expect(isSnapshotDue(990, 0, 100, "a", ["a"])).toBe(true);
  expect(isSnapshotDue(999, 990, 100, "a", ["a"])).toBe(false);
  expect(isSnapshotDue(1_000, 990, 100, "a", ["a"])).toBe(true);
});

test("an interval of one takes a snapshot after every entry", () => {
  expect(placesOf("b", ["a", "b", "c"], 1, 5)).toEqual([1, 2, 3, 4, 5]);
});
