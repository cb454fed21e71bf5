import { expect, test } from "vitest";
import { countResponses } from "../model/traffic.ts";
import { type Counters, readCounters } from "./counters.ts";

type Reading = readonly [total: number, answered: number, open: number, expiresInMs?: number];

/** Returns the responses and the abandoned requests that each reading adds. */
function follow(first: Counters | null, readings: readonly Reading[]): number[][] {
  let before = first;
  return readings.map(([total, answered, open, expiresInMs = 60_000]) => {
    const line = `0x1: key=cid/a.test/api use=0 exp=${expiresInMs} conn_cnt=${total} conn_cur=${open} gpt0=0 gpc0=0 gpc1=${answered}`;
    const { counters, traffic } = readCounters(before, line);
    before = counters;
    return traffic.flatMap(({ counts }) => [countResponses(counts), counts.abandoned ?? 0]);
  });
}

test.each<[string, Reading, Reading, number[]]>([
  ["grown", [5, 5, 0], [8, 8, 0], [3, 0]],
  ["not changed", [5, 4, 0], [5, 4, 0, 58_000], []],
  ["wrapped around", [2 ** 32 - 1, 2 ** 32 - 2, 0], [2, 0, 0], [2, 1]],
  ["expired and started again", [500, 490, 0], [3, 2, 0], [2, 1]],
  ["expired and reached the same count", [1, 1, 0, 500], [1, 1, 0], [1, 0]],
])("an entry that has %s gives the new requests", (_, before, after, expected) => {
  expect(follow(new Map(), [before, after])[1]).toEqual(expected);
});

test("an abandoned request is reported once, and an open one never", () => {
  const readings: Reading[] = [
    [2, 0, 2],
    [2, 0, 1],
    [2, 1, 1],
    [2, 1, 0],
    [3, 1, 0],
  ];
  expect(follow(new Map(), readings)).toEqual([[], [0, 1], [1, 0], [], [0, 1]]);
});

test("a new daemon does not repeat the abandoned requests that an open one has hidden", () => {
  const readings: Reading[] = [
    [3, 1, 2],
    [3, 2, 0],
    [4, 2, 0],
  ];
  expect(follow(null, readings)).toEqual([[], [1, 0], [0, 1]]);
});
