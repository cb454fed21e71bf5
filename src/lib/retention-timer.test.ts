import { expect, test } from "vitest";
import type { Clock, InstantMs } from "./clock.ts";
import { RetentionTimer } from "./retention-timer.ts";

test.each([
  ["a recent item keeps its age", 30, 70],
  ["an item that became due recently has expired", 150, 0],
  ["a long overdue item starts over", 9_000, 100],
  ["an item from the future starts over", -9_000, 100],
])("%s, and later jumps change nothing", (_, ageMs, remainingMs) => {
  const time = { wall: 10_000, monotonic: 0 };
  const read = (name: keyof typeof time): Clock => ({
    now: () => time[name] as InstantMs,
    wakeAt: () => () => {},
  });
  const timer = new RetentionTimer({ ...read("wall"), monotonic: read("monotonic") }, 100);
  const since = (time.wall - ageMs) as InstantMs;
  expect(timer.remainingMs("copy", since)).toBe(remainingMs);
  time.wall += 120;
  expect(timer.remainingMs("copy", since)).toBe(remainingMs);
  time.monotonic += 100;
  expect(timer.remainingMs("copy", since)).toBe(0);
});

test("the age of an item is not read from a doubted clock", () => {
  let [nowMs, isDoubted] = [150, true];
  const clock: Clock = {
    now: () => nowMs as InstantMs,
    wakeAt: () => () => {},
    findDoubt: () => (isDoubted ? { kind: "jump", offsetMs: 120 } : null),
  };
  const timer = new RetentionTimer(clock, 100);
  expect(timer.remainingMs("copy", 0 as InstantMs)).toBe(100);
  [nowMs, isDoubted] = [30, false];
  expect(timer.remainingMs("copy", 0 as InstantMs)).toBe(70);
});
