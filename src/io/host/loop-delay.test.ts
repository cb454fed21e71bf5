import { afterEach, expect, test, vi } from "vitest";
import { LoopDelay } from "./loop-delay.ts";

afterEach(() => {
  vi.useRealTimers();
  vi.restoreAllMocks();
});

test("a stall is reported immediately, is counted, and expires with the window", () => {
  let now = 0;
  vi.useFakeTimers({ toFake: ["setInterval", "clearInterval"] });
  vi.spyOn(performance, "now").mockImplementation(() => now);
  const delay = new LoopDelay();
  const run = (ms: number) => {
    for (let done = 0; done < ms; done += 100) {
      now += 100;
      vi.advanceTimersByTime(100);
    }
  };
  run(1_000);
  expect(delay.maxMs()).toBe(0);
  now += 800;
  expect(delay.maxMs()).toBe(700);
  run(5_000);
  now += 200;
  run(100);
  expect([delay.maxMs(), delay.maxMs(2_000), delay.histogram.sum]).toEqual([800, 200, 1]);
  run(61_000);
  expect(delay.maxMs()).toBe(0);
  delay.stop();
});
