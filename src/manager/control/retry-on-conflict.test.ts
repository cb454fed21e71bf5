/** Checks which failures are retried, by making the decision or the write fail. */
import { expect, test } from "vitest";
import { failure } from "../../lib/errors.ts";
import { retryOnConflict } from "./retry-on-conflict.ts";

const stale = () => failure("out-of-sequence", "update out of sequence");

test("a conflicting write is planned again", async () => {
  let decisions = 0;
  const written: number[] = [];
  const decision = await retryOnConflict(
    async () => ++decisions,
    async (decided) => {
      written.push(decided);
      if (decided < 3) throw stale();
    },
  );
  expect([decision, written]).toEqual([3, [1, 2, 3]]);
});

test("errors from the decision and other write errors are not retried", async () => {
  let decisions = 0;
  const refused = retryOnConflict(
    async () => {
      decisions++;
      throw stale();
    },
    async () => {},
  );
  await expect(refused).rejects.toThrow("out of sequence");
  const broken = retryOnConflict(
    async () => ++decisions,
    async () => {
      throw failure("unavailable", "no leader");
    },
  );
  await expect(broken).rejects.toThrow("no leader");
  expect(decisions).toBe(2);
});

test("gives up if every attempt conflicts", async () => {
  let decisions = 0;
  const beaten = retryOnConflict(
    async () => ++decisions,
    async () => {
      throw stale();
    },
  );
  await expect(beaten).rejects.toThrow("out of sequence");
  expect(decisions).toBe(8);
});
