/** The system's clocks: the wall clock for timestamps, and a monotonic clock for timeouts. */
import type { Clock, InstantMs } from "../../lib/clock.ts";

/** The longest delay that setTimeout accepts. */
const timeoutMsMax = 2 ** 31 - 1;

function createClock(read: () => number): Clock {
  return {
    now: () => read() as InstantMs,
    wakeAt(deadline, callback) {
      const timer = setTimeout(callback, Math.min(Math.max(deadline - read(), 0), timeoutMsMax));
      return () => clearTimeout(timer);
    },
  };
}

const { timeOrigin } = performance;

export const systemClock: Clock = {
  ...createClock(() => Date.now()),
  monotonic: createClock(() => Math.floor(timeOrigin + performance.now())),
};
