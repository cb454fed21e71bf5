import * as fc from "fast-check";
import { expect, test } from "vitest";
import { after } from "../lib/clock.ts";
import { createTestClock } from "./testing/clock.ts";
import { createTimerQueue } from "./timer-queue.ts";

test("fires each key once, at the most recently set time, using a single timer", async () => {
  await fc.assert(
    fc.property(
      fc.array(
        fc.tuple(fc.integer({ min: 0, max: 9 }), fc.option(fc.integer({ min: 0, max: 99 }))),
      ),
      async (settings) => {
        const clock = createTestClock();
        const begin = clock.now();
        const rung: [number, number][] = [];
        const queue = createTimerQueue<number>(clock, (key) =>
          rung.push([key, clock.now() - begin]),
        );
        const wanted = new Map<number, number>();
        for (const [key, at] of settings) {
          queue.set(key, at === null ? null : after(begin, at));
          if (at === null) wanted.delete(key);
          else wanted.set(key, at);
          expect(queue.has(key)).toBe(at !== null);
        }
        expect(queue.size).toBe(wanted.size);
        expect(clock.pending).toBe(wanted.size === 0 ? 0 : 1);
        await clock.advance(200);
        expect(new Map(rung)).toEqual(wanted);
        expect(rung).toHaveLength(wanted.size);
        expect(rung.map(([, at]) => at)).toEqual(
          [...rung.map(([, at]) => at)].sort((a, b) => a - b),
        );
        expect([queue.size, clock.pending]).toEqual([0, 0]);
      },
    ),
  );
});

test.each([3_600_000, -3_600_000])(
  "shifting the clock by %i ms does not change any wait",
  async (byMs) => {
    const clock = createTestClock();
    const rung: string[] = [];
    const queue = createTimerQueue<string>(clock, (key) => rung.push(key));
    queue.set("first", after(clock.now(), 100));
    queue.set("last", after(clock.now(), 300));
    clock.jump(byMs);
    queue.set("second", after(clock.now(), 200));
    await clock.advance(250);
    expect(rung).toEqual(["first", "second"]);
    await clock.advance(50);
    expect(rung).toEqual(["first", "second", "last"]);
  },
);

test.each([90, -90])("a long wait ends within a minute of a jump by %i days", async (days) => {
  const clock = createTestClock();
  const rung: string[] = [];
  const queue = createTimerQueue<string>(clock, (key) => rung.push(key));
  queue.set("backup", after(clock.now(), 86_400_000));
  await clock.advance(600_000);
  expect(rung).toEqual([]);
  clock.jump(days * 86_400_000);
  await clock.advance(60_000);
  expect([rung, clock.pending]).toEqual([["backup"], 0]);
});
