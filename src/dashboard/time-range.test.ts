import { expect, test } from "vitest";
import { toFieldTime, toUnixSeconds, toUrlTime } from "./page/time-range.ts";

test.each([
  ["", ""],
  ["30m", "8200.000"],
  ["999d", "0.000"],
  ["1970-01-01T00:00:01.5Z", "1.500"],
])("converts %j to Unix seconds", (text, seconds) => {
  expect(toUnixSeconds("Since", text, 10_000_000)).toBe(seconds);
});

test.each(["5", "soon", "-1h", "2026-13-01 00:00"])("refuses %j", (text) => {
  expect(() => toUnixSeconds("Since", text, 0)).toThrow(`invalid value "${text}" for Since`);
});

test("a date passes through the URL unchanged, and so does a duration", () => {
  expect(toUrlTime("2026-01-31 14:00")).toMatch(/Z$/);
  expect(toFieldTime(toUrlTime("2026-01-31 14:00"))).toBe("2026-01-31 14:00:00");
  expect(toFieldTime(toUrlTime("2h"))).toBe("2h");
});

test.each([
  ["8:30", "2027-01-02 08:30:00"],
  ["23:00", "2027-01-01 23:00:00"],
  ["Dec 31 14:00", "2026-12-31 14:00:00"],
  ["25:61", "25:61"],
])("in the morning, %j is %j", (text, expected) => {
  expect(toFieldTime(toUrlTime(text, Date.parse("2027-01-02T09:00")))).toBe(expected);
});
