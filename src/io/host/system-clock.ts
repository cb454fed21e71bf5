/** Time from the system: the wall clock for what people read, a monotonic one for what we wait for. */
import type { Clock, InstantMs } from "../../lib/clock.ts";

/** Longest delay that setTimeout takes, in milliseconds. */
const timeoutMsMax = 2 ** 31 - 1;

function clockOf(read: () => number): Clock {
  return {
    now: () => read() as InstantMs,
    wakeAt(at, callback) {
      const timer = setTimeout(callback, Math.min(Math.max(at - read(), 0), timeoutMsMax));
      return () => clearTimeout(timer);
    },
  };
}

const { timeOrigin } = performance;

export const systemClock: Clock = {
  ...clockOf(() => Date.now()),
  monotonic: clockOf(() => Math.floor(timeOrigin + performance.now())),
};
