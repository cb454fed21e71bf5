import { expect, test } from "vitest";
import { systemClock } from "../io/host/system-clock.ts";
import { after, type Clock, type InstantMs, monotonic, policyClock } from "../lib/clock.ts";
import { applyPolicySpeed, policySpeedVariable } from "./policy-speed.ts";

test("without the variable, policy has the monotonic clock", () => {
  expect(applyPolicySpeed(systemClock, {})).toBe(systemClock);
  expect(policyClock(systemClock)).toBe(systemClock.monotonic);
});

test("the variable speeds up the clock of policy, and no other", () => {
  let now = 1_000;
  const deadlines: number[] = [];
  const host: Clock = {
    now: () => now as InstantMs,
    wakeAt(at) {
      deadlines.push(at);
      return () => {};
    },
  };
  const clock = applyPolicySpeed(host, { [policySpeedVariable]: "10" });
  const clocks = [clock, monotonic(clock), policyClock(clock), policyClock(monotonic(clock))];
  for (const one of clocks) one.wakeAt(after(one.now(), 6_000), () => {});
  expect(deadlines).toEqual([7_000, 7_000, 1_600, 1_600]);
  const before = clocks.map((one) => one.now());
  now += 100;
  expect(clocks.map((one, at) => one.now() - (before[at] ?? 0))).toEqual([100, 100, 1_000, 1_000]);
});

test.each(["", "0", "-2", "1.5", "101", "fast"])("the speed %j is refused", (text) => {
  expect(() => applyPolicySpeed(systemClock, { [policySpeedVariable]: text })).toThrow(
    "is not a whole number from 1 to 100",
  );
});
