/**
 * Types and helpers for time. Code receives a Clock or a timestamp instead of reading the system
 * time.
 */

/**
 * Milliseconds since the epoch, read from a Clock. The type is branded so that it cannot be
 * confused with a duration.
 */
export type InstantMs = number & { readonly __brand: "InstantMs" };

/**
 * The only source of time. It is implemented in io/host/system-clock.ts, in the simulator, and in
 * manager/rehearsal.
 */
export interface Clock {
  /** Wall-clock time. */
  now(): InstantMs;
  /**
   * Calls `callback` once, at or after `at`. The delay is measured monotonically. Returns a
   * function that cancels the timer.
   */
  wakeAt(at: InstantMs, callback: () => void): () => void;
  /** A monotonic clock, because timeouts must not change when the wall clock is set. Absent if `now` never jumps. */
  readonly monotonic?: Clock;
}

/**
 * Returns a clock for timeouts, which does not jump when the wall clock is set. Use its instants
 * only to compute durations.
 */
export function monotonic(clock: Clock): Clock {
  return clock.monotonic ?? clock;
}

/** Returns the later of two instants. */
export function laterInstant(a: InstantMs, b: InstantMs): InstantMs {
  return a > b ? a : b;
}

/** Returns the instant `durationMs` after `at`. */
export function after(at: InstantMs, durationMs: number): InstantMs {
  return (at + durationMs) as InstantMs;
}

/** Resolves after `durationMs`. */
export function sleep(clock: Clock, durationMs: number): Promise<void> {
  return new Promise((resolve) => clock.wakeAt(after(clock.now(), durationMs), resolve));
}

/** Settles like `work`, or resolves after `durationMs` while the work continues in the background. */
export function waitAtMost(
  clock: Clock,
  durationMs: number,
  work: Promise<unknown>,
): Promise<void> {
  return new Promise((resolve, reject) => {
    const cancel = clock.wakeAt(after(clock.now(), durationMs), resolve);
    work.finally(cancel).then(() => resolve(), reject);
  });
}

export const nsPerMs = 1_000_000;
