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
