import { expect, test } from "vitest";
import type { InstantMs } from "../lib/clock.ts";
import { isEverDue, nextDueTime, parseSchedule } from "./schedule.ts";

/** Returns the first `count` scheduled times, in UTC. */
function dueTimes(line: string, timeZone: string, from: string, count: number): readonly string[] {
  const schedule = parseSchedule({ "shoal.schedule": line, "shoal.schedule.timezone": timeZone });
  if (schedule === null) throw new Error("no schedule");
  const times: string[] = [];
  let at = Date.parse(from) as InstantMs;
  const until = (at + 9 * 366 * 86_400_000) as InstantMs;
  while (times.length < count) {
    const next = nextDueTime(schedule, at, until);
    if (next === null) break;
    times.push(new Date(next).toISOString().slice(0, 16));
    at = next;
  }
  return times;
}

test.each([
  ["30 3 * * *", "UTC", "2026-01-01T03:30:00Z", ["2026-01-02T03:30", "2026-01-03T03:30"]],
  ["*/20 9-10 * * 1-5", "UTC", "2026-01-02T10:30:00Z", ["2026-01-02T10:40", "2026-01-05T09:00"]],
  ["0 0 1,15 * mon", "UTC", "2026-01-12T00:00:00Z", ["2026-01-15T00:00", "2026-01-19T00:00"]],
  ["0 12 * feb 7", "UTC", "2026-01-01T00:00:00Z", ["2026-02-01T12:00", "2026-02-08T12:00"]],
  ["5/25 0 29 2 *", "UTC", "2026-01-01T00:00:00Z", ["2028-02-29T00:05", "2028-02-29T00:30"]],
  ["0 0 31 2 *", "UTC", "2026-01-01T00:00:00Z", []],
  ["15 6 * * *", "Asia/Kolkata", "2026-01-01T00:00:00Z", ["2026-01-01T00:45", "2026-01-02T00:45"]],
  // Daylight saving time starts on March 29, so 2:30 is skipped.
  ["30 2 * * *", "Europe/Berlin", "2026-03-28T12:00:00Z", ["2026-03-29T01:00", "2026-03-30T00:30"]],
  // Daylight saving time ends on October 25, so 2:30 occurs twice.
  ["30 2 * * *", "Europe/Berlin", "2026-10-24T12:00:00Z", ["2026-10-25T00:30", "2026-10-26T01:30"]],
  ["30 * * * *", "Europe/Berlin", "2026-10-25T00:00:00Z", ["2026-10-25T00:30", "2026-10-25T01:30"]],
  ["0 0 * * *", "America/Santiago", "2026-09-05T12:00:00Z", ["2026-09-06T04:00"]],
])("%s in %s after %s", (line, timeZone, from, times) => {
  expect(dueTimes(line, timeZone, from, Math.max(1, times.length))).toEqual(times);
});

test.each([
  [{ "shoal.schedule": "* * * *" }, "five fields"],
  [{ "shoal.schedule": "60 * * * *" }, '"60" is malformed or out of range'],
  [{ "shoal.schedule": "5-1 * * * *" }, '"5-1" is malformed or out of range'],
  [{ "shoal.schedule": "*/0 * * * *" }, '"*/0" is malformed or out of range'],
  [{ "shoal.schedule": "* * * 0 *" }, '"0" is malformed or out of range'],
  [{ "shoal.schedule": "* * * * someday" }, '"someday" is malformed or out of range'],
  [{ "shoal.schedule": "* * * * *", "shoal.schedule.timezone": "Mars" }, "expected a time zone"],
])("%j is rejected", (labels, why) => {
  expect(() => parseSchedule(labels as Readonly<Record<string, string>>)).toThrow(why);
});

test("a service without the label has no schedule", () => {
  expect(parseSchedule({ "shoal.schedule.timezone": "Mars" })).toBeNull();
});

test.each([
  ["@hourly", "2026-01-01T11:00"],
  ["@daily", "2026-01-02T00:00"],
  ["@midnight", "2026-01-02T00:00"],
  ["@weekly", "2026-01-04T00:00"],
  ["@monthly", "2026-02-01T00:00"],
  ["@yearly", "2027-01-01T00:00"],
  ["@annually", "2027-01-01T00:00"],
])("%s is next due at %s", (text, due) => {
  const schedule = parseSchedule({ "shoal.schedule": text });
  const from = Date.parse("2026-01-01T10:30Z") as InstantMs;
  const until = Date.parse("2028-01-01") as InstantMs;
  expect(schedule && nextDueTime(schedule, from, until)).toBe(Date.parse(`${due}Z`));
});

test.each([
  ["0 0 30 2 *", false],
  ["0 0 31 4,6 */2", false],
  ["0 0 29 2 */7", true],
  ["0 0 31 2,3 *", true],
  ["0 0 30 2 mon", true],
])("%s is ever due: %s", (text, expected) => {
  const schedule = parseSchedule({ "shoal.schedule": text });
  expect(schedule && isEverDue(schedule)).toBe(expected);
});
