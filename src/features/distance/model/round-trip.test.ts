import { expect, test } from "vitest";
import { aDescription } from "../../../model/testing/rows.ts";
import { extraTimeoutMs, isRoundTrip, RoundTripMeter } from "./round-trip.ts";

/** Records the samples `count` times, and returns the number of changes. */
function feed(meter: RoundTripMeter, count: number, ...samplesMs: number[]): number {
  const all = Array.from({ length: count }, () => samplesMs).flat();
  return all.filter((ms) => meter.note(ms)).length;
}

test("a busy node on a LAN is not distant", () => {
  const meter = new RoundTripMeter();
  expect(feed(meter, 10, 1, ...Array.from({ length: 30 }, () => 400))).toBe(0);
});

test("a node is distant after eight slow round trips, and near after one fast one", () => {
  const meter = new RoundTripMeter();
  expect(feed(meter, 2, 80, 84, 88, 3_000)).toBe(1);
  expect(meter.current).toEqual({ medianMs: 88, variationMs: 8 });
  expect(feed(meter, 1, 1)).toBe(1);
  expect(meter.current).toBeNull();
});

test("only a clear change is reported", () => {
  const meter = new RoundTripMeter();
  feed(meter, 8, 11);
  expect(feed(meter, 32, 8, 12, 15, 25)).toBe(0);
  expect(feed(meter, 32, 150)).toBe(1);
  expect(feed(meter, 8, 100, 150, 150, 400) + feed(meter, 8, 80, 90, 150, 400)).toBeGreaterThan(0);
});

test.each([
  [12, 1, 3_000],
  [150, 20, 5_000],
  [600, 50, 10_000],
  [1e12, 1e12, 12_000],
])("a round trip of %i ms that varies by %i ms adds %i ms", (medianMs, variationMs, extraMs) => {
  const description = aDescription({ roundTrip: { medianMs, variationMs } });
  expect(extraTimeoutMs({ description })).toBe(extraMs);
});

test.each([null, 5, {}, { medianMs: -1, variationMs: 0 }, { medianMs: "9", variationMs: 0 }])(
  "%j is not a round trip",
  (value) => expect(isRoundTrip(value)).toBe(false),
);
