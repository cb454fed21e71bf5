/** Table-driven tests that timestamps and durations have the same format as in Go and Docker. */
import { expect, test } from "vitest";
import type { InstantMs } from "../../lib/clock.ts";
import { formatTime, humanDuration, parseTimestamp, withNineDigits, zeroTime } from "./time.ts";

const base = Date.UTC(2026, 10, 20, 15, 1, 7);
test.each([
  [base, "2026-11-20T15:01:07Z"],
  [base + 768, "2026-11-20T15:01:07.768Z"],
  [base + 760, "2026-11-20T15:01:07.76Z"],
  [base + 700, "2026-11-20T15:01:07.7Z"],
  [base + 7, "2026-11-20T15:01:07.007Z"],
])("formats %d as %s", (ms, text) => {
  expect(formatTime(ms as InstantMs)).toBe(text);
});

test("formats null as Go's zero time", () => {
  expect(formatTime(null)).toBe(zeroTime);
});

test.each([
  ["2026-11-20T15:01:07Z", "2026-11-20T15:01:07.000000000Z"],
  ["2026-11-20T15:01:07.5Z", "2026-11-20T15:01:07.500000000Z"],
  ["2026-11-20T15:01:07.123456789+01:00", "2026-11-20T15:01:07.123456789+01:00"],
])("pads %s to nine digits: %s", (time, text) => {
  expect(withNineDigits(time)).toBe(text);
});

test.each([
  ["", null],
  ["12", 12_000_000_000n],
  ["12.5", 12_500_000_000n],
  ["1136073600.000000001", 1_136_073_600_000_000_001n],
  ["1970-01-01T00:00:01Z", 1_000_000_000n],
])("parses %s", (text, ns) => {
  expect(parseTimestamp("since", text)).toBe(ns);
});

const noon = 1_700_000_000_000 as InstantMs;
test.each([
  ["10m", 1_699_999_400_000],
  ["1h30m", 1_699_994_600_000],
  ["1.5s", 1_699_999_998_500],
  ["2026-01-02", Date.parse("2026-01-02T00:00")],
  ["2026-01-02T03:04", Date.parse("2026-01-02T03:04")],
  ["2026-01-02T03:04:05", Date.parse("2026-01-02T03:04:05")],
  ["2026-01-02T03:04:05+02:00", Date.parse("2026-01-02T01:04:05Z")],
  ["2026-01-02Z", Date.parse("2026-01-02T00:00Z")],
])("parses %s as a timestamp or a relative duration", (text, ms) => {
  expect(parseTimestamp("until", text, noon)).toBe(BigInt(ms) * 1_000_000n);
});

test("rejects other formats", () => {
  expect(() => parseTimestamp("until", "10 m", noon)).toThrow('invalid value for "until"');
  expect(() => parseTimestamp("until", "2026-13-40", noon)).toThrow("failed to parse value");
  expect(() => parseTimestamp("since", "yesterday")).toThrow('invalid value for "since"');
});

test.each([
  [0, "Less than a second"],
  [1_000, "1 second"],
  [59_999, "59 seconds"],
  [60_000, "About a minute"],
  [150_000, "2 minutes"],
  [3_600_000, "About an hour"],
  [2 * 3_600_000, "2 hours"],
  [3 * 86_400_000, "3 days"],
  [20 * 86_400_000, "2 weeks"],
  [100 * 86_400_000, "3 months"],
  [800 * 86_400_000, "2 years"],
])("formats %d ms as %s", (ms, text) => {
  expect(humanDuration(ms)).toBe(text);
});
