/** A clock for tests, which advances only on request. */
import { assert } from "../../lib/assert.ts";
import { after, type Clock, type InstantMs } from "../../lib/clock.ts";

export interface TestClock extends Clock {
  /** Advances the clock, firing timers in order and letting promises settle after each. */
  advance(durationMs: number): Promise<void>;
  /**
   * Fires timers until `condition` is true or `limitMs` is reached. Returns whether `condition` became
   * true.
   */
  runUntil(condition: () => boolean, limitMs: number): Promise<boolean>;
  /** Sets the wall clock forward or back, as an administrator might. Timers are not affected. */
  jump(byMs: number): void;
  /** The number of pending timers. */
  readonly pending: number;
}

export function createTestClock(start = 1_700_000_000_000): TestClock {
  let now = start as InstantMs;
  let jumpedMs = 0;
  let sequence = 0;
  const timers = new Map<number, { readonly at: InstantMs; readonly callback: () => void }>();

  function next(limit: InstantMs): number | null {
    let found: number | null = null;
    let foundAt = limit;
    for (const [id, { at }] of timers) {
      if (at <= limit && (found === null || at < foundAt)) {
        found = id;
        foundAt = at;
      }
    }
    return found;
  }

  async function fire(id: number): Promise<void> {
    const timer = timers.get(id);
    assert(timer !== undefined, `timer ${id} is set`);
    timers.delete(id);
    if (timer.at > now) now = timer.at;
    timer.callback();
    await settle();
  }

  function wakeAt(at: InstantMs, callback: () => void): () => void {
    sequence += 1;
    const id = sequence;
    timers.set(id, { at, callback });
    return () => {
      timers.delete(id);
    };
  }

  return {
    now: () => after(now, jumpedMs),
    wakeAt: (at, callback) => wakeAt(after(at, -jumpedMs), callback),
    monotonic: { now: () => now, wakeAt },
    jump(byMs) {
      jumpedMs += byMs;
    },
    async advance(durationMs) {
      const end = after(now, durationMs);
      await settle();
      for (let id = next(end); id !== null; id = next(end)) await fire(id);
      now = end;
    },
    async runUntil(condition, limitMs) {
      const end = after(now, limitMs);
      await settle();
      while (!condition()) {
        const id = next(end);
        if (id === null) return false;
        await fire(id);
      }
      return true;
    },
    get pending() {
      return timers.size;
    },
  };
}

/** Lets pending promise callbacks run. */
export async function settle(): Promise<void> {
  for (let turn = 0; turn < 20; turn += 1) await Promise.resolve();
}
