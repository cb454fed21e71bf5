/** The words for time. Few implement Clock; everybody else is handed one, or a value. */

/** Milliseconds since the epoch, read only from a Clock. Branded so that a duration cannot pass for it. */
export type InstantMs = number & { readonly __brand: "InstantMs" };

/** The only source of time. Implementations: io/host/system-clock.ts, sim/world.ts, and manager/rehearsal.ts for a time of its own. */
export interface Clock {
  /** Wall-clock time. */
  now(): InstantMs;
  /** Calls back once at or after `at` (monotonic inside). The returned function forgets it. */
  wakeAt(at: InstantMs, callback: () => void): () => void;
  /** A monotonic clock, because timeouts must not change when the wall clock is set. Absent if `now` never jumps. */
  readonly monotonic?: Clock;
}

/** A clock for timeouts: it does not jump when the wall clock is set. Its instants are good for durations only. */
export function monotonic(clock: Clock): Clock {
  return clock.monotonic ?? clock;
}

/** Returns the later of two instants. */
export function laterInstant(a: InstantMs, b: InstantMs): InstantMs {
  return a > b ? a : b;
}

/** The instant `durationMs` after `at`. */
export function after(at: InstantMs, durationMs: number): InstantMs {
  return (at + durationMs) as InstantMs;
}

/** Resolves once the time has passed. */
export function sleep(clock: Clock, durationMs: number): Promise<void> {
  return new Promise((resolve) => clock.wakeAt(after(clock.now(), durationMs), resolve));
}

export const nsPerMs = 1_000_000;
