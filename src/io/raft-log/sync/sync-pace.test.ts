/**
 * Tests that syncs run on the event loop only while they are fast, and that slow ones block it for
 * a bounded share of the time. The device is simulated.
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { backoffFactor, consecutiveFastSyncsMin, createSyncPace, fastSyncMs } from "./sync-pace.ts";

/** Simulates a clock, and syncs of a given duration that run where the pacer decides. */
function device() {
  const pace = createSyncPace();
  let nowMs = 1_000;
  const sync = (tookMs: number): "loop" | "thread" => {
    const onLoop = pace.allowsSyncOnLoop(nowMs);
    const beganMs = nowMs;
    nowMs += tookMs;
    pace.recordSync(beganMs, nowMs, onLoop);
    return onLoop ? "loop" : "thread";
  };
  return {
    sync,
    wait: (ms: number) => {
      nowMs += ms;
    },
    warm: () => {
      for (let n = 0; n < consecutiveFastSyncsMin; n += 1) sync(0.1);
    },
  };
}

test("a device is trusted after a run of fast syncs, and one slow sync resets the run", () => {
  const { sync } = device();
  for (let n = 1; n < consecutiveFastSyncsMin; n += 1) expect(sync(0.1)).toBe("thread");
  expect(sync(fastSyncMs)).toBe("thread");
  for (let n = 0; n < consecutiveFastSyncsMin; n += 1) expect(sync(0.1)).toBe("thread");
  expect(sync(0.1)).toBe("loop");
});

test("a consistently slow device is never trusted", () => {
  const { sync } = device();
  for (let n = 0; n < 10_000; n += 1) expect(sync(fastSyncMs * 1.5)).toBe("thread");
});

test("a stall blocks the event loop once, and then the thread takes over for ten times as long", () => {
  const { sync, wait, warm } = device();
  warm();
  const stallMs = 4_000;
  expect(sync(stallMs)).toBe("loop");
  for (let n = 0; n < 5; n += 1) expect(sync(stallMs)).toBe("thread");
  // The device is fast again, but the backoff has not expired yet.
  wait((backoffFactor - 5) * stallMs - 100);
  for (let n = 0; n < 2 * consecutiveFastSyncsMin; n += 1) expect(sync(0.1)).toBe("thread");
  wait(100);
  expect(sync(0.1)).toBe("loop");
});

test("slow syncs never block the event loop for more than an eleventh of the time", async () => {
  const syncs = fc.array(
    fc.tuple(
      fc.oneof(
        fc.double({ min: 0.01, max: 0.9, noNaN: true }),
        fc.double({ min: 1, max: 5_000, noNaN: true }),
      ),
      fc.nat({ max: 30 }),
    ),
    { maxLength: 200 },
  );
  await fc.assert(
    fc.property(syncs, (steps) => {
      const pace = createSyncPace();
      let nowMs = 0;
      let blockedMs = 0;
      let lastMs = 0;
      for (const [tookMs, quickOnes] of steps) {
        for (const took of [...Array<number>(quickOnes).fill(0.05), tookMs]) {
          const onLoop = pace.allowsSyncOnLoop(nowMs);
          const beganMs = nowMs;
          nowMs += took;
          pace.recordSync(beganMs, nowMs, onLoop);
          // Use the duration that the clock measured, because rounding can make 1 ms slightly
          // shorter.
          const measuredMs = nowMs - beganMs;
          if (onLoop && measuredMs >= fastSyncMs) {
            blockedMs += measuredMs;
            lastMs = measuredMs;
          }
        }
      }
      // Exclude the last stall, whose backoff has not elapsed yet.
      expect(blockedMs - lastMs).toBeLessThanOrEqual(nowMs / (backoffFactor + 1) + 1e-6);
    }),
  );
});
