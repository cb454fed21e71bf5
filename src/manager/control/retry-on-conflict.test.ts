/** Checks which failures are retried, by making the decision or the write fail. */

import { expect, test } from "vitest";
import { failure } from "../../lib/errors.ts";
import { createTestClock } from "../testing/clock.ts";
import { createTestRandom } from "../testing/random.ts";
import { retryOnConflict } from "./retry-on-conflict.ts";

const context = { clock: createTestClock(), random: createTestRandom() };
const stale = () => failure("out-of-sequence", "update out of sequence");

test("a conflicting write is planned again", async () => {
  let decisions = 0;
  const written: number[] = [];
  const decision = await retryOnConflict(
    context,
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
    context,
    async () => {
      decisions++;
      throw stale();
    },
    async () => {},
  );
  await expect(refused).rejects.toThrow("out of sequence");
  const broken = retryOnConflict(
    context,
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
    context,
    async () => ++decisions,
    async () => {
      throw stale();
    },
  );
  await Promise.all([
    expect(beaten).rejects.toThrow("out of sequence"),
    context.clock.advance(32_000),
  ]);
  expect(decisions).toBe(40);
});
