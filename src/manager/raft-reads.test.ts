// Checks that linearizable reads share rounds, are retried and time out. The tests use a core that
// records its calls.
import { expect, test } from "vitest";
import { failure } from "../lib/errors.ts";
import type { RaftCore } from "../raft/types.ts";
import { readRetryMs, readTimeoutMs } from "./limits.ts";
import { createReads, type Reads } from "./raft-reads.ts";
import { createTestClock, settle, type TestClock } from "./testing/clock.ts";
import { createTestRandom } from "./testing/random.ts";

function bench(seed = 1): { reads: Reads; asked: number[]; clock: TestClock; woken: () => number } {
  const asked: number[] = [];
  let woken = 0;
  const clock = createTestClock();
  const core = { readIndex: (readId: number) => asked.push(readId) } as unknown as RaftCore;
  const reads = createReads({
    core,
    clock,
    random: createTestRandom(seed),
    wake: () => {
      woken += 1;
    },
  });
  return { reads, asked, clock, woken: () => woken };
}

test("reads in the same event loop iteration share a round, and later ones start a new round", async () => {
  const { reads, asked, woken } = bench();
  const first = Promise.all([reads.linearize(), reads.linearize()]);
  expect(asked).toHaveLength(1);
  reads.onTurnEnd();
  const second = reads.linearize();
  expect(asked).toHaveLength(2);
  expect(woken()).toBe(2);
  reads.confirmed([asked[0] ?? 0]);
  await first;
  let answered = false;
  second.then(() => {
    answered = true;
  }, expect.unreachable);
  await settle();
  expect(answered).toBe(false);
  reads.confirmed([asked[1] ?? 0]);
  await second;
});

test("read IDs start at a different number after each restart", () => {
  const starts = [1, 2, 3, 4, 5].map((seed) => {
    const { reads, asked } = bench(seed);
    reads.linearize().catch(expect.unreachable);
    return asked[0];
  });
  expect(new Set(starts).size).toBe(starts.length);
});

test("a lost request is resent with the same ID, and eventually times out", async () => {
  const { reads, asked, clock } = bench();
  const read = reads.linearize();
  reads.onTurnEnd();
  const refused = expect(read).rejects.toMatchObject({ code: "unavailable" });
  await clock.advance(readRetryMs);
  expect(asked).toEqual([asked[0], asked[0]]);
  await clock.advance(readTimeoutMs);
  await refused;
  const count = asked.length;
  await clock.advance(readTimeoutMs);
  expect(asked).toHaveLength(count);
  // A late answer is ignored.
  reads.confirmed([asked[0] ?? 0]);
});

test("stop rejects all waiting reads and leaves no timer", async () => {
  const { reads, clock } = bench();
  const read = reads.linearize();
  reads.rejectAll(failure("unavailable", "this manager is stopping"));
  await expect(read).rejects.toThrow("stopping");
  expect(clock.pending).toBe(0);
});
