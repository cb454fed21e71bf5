/**
 * Checks that each read is answered once, after a quorum has confirmed its round. The tests use a
 * leader with two followers.
 */
import { expect, test } from "vitest";
import { READS_WAITING_MAX } from "./limits.ts";
import { ReadRounds } from "./read-index.ts";

const two = (acknowledged: ReadonlySet<string>): boolean => acknowledged.size >= 2;
const read = (readId: number) => ({ from: "a", readId, index: readId });

test("reads in the same batch share a round", () => {
  const rounds = new ReadRounds();
  rounds.add(read(1));
  rounds.add(read(2));
  expect(rounds.closeBatch()).toBe(1);
  expect(rounds.closeBatch()).toBeNull();
  expect(rounds.acknowledge(1, "a", two)).toEqual([]);
  expect(rounds.acknowledge(1, "b", two)).toEqual([read(1), read(2)]);
  expect(rounds.acknowledge(1, "c", two)).toEqual([]);
});

test("acknowledging a round confirms earlier rounds, but not later ones", () => {
  const rounds = new ReadRounds();
  for (const id of [1, 2, 3]) {
    rounds.add(read(id));
    rounds.closeBatch();
  }
  rounds.acknowledge(1, "a", two);
  expect(rounds.acknowledge(2, "b", two)).toEqual([read(1)]);
  expect(rounds.newestRoundId()).toBe(3);
  expect(rounds.acknowledge(3, "a", two)).toEqual([read(2)]);
  expect(rounds.acknowledge(3, "c", two)).toEqual([read(3)]);
  expect(rounds.newestRoundId()).toBeNull();
});

test("reads beyond the limit are dropped until there is room again", () => {
  const rounds = new ReadRounds();
  for (let id = 0; id < READS_WAITING_MAX; id += 1) expect(rounds.add(read(id))).toBe(true);
  expect(rounds.add(read(-1))).toBe(false);
  rounds.closeBatch();
  expect(rounds.acknowledge(1, "a", () => true)).toHaveLength(READS_WAITING_MAX);
  expect(rounds.add(read(1))).toBe(true);
});
