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
  /** On a monotonic clock, a faster one for `policyClock`. It is absent outside tests. */
  readonly policy?: Clock;
  /** Returns why the time may be wrong, or null. Absent if the clock is always trusted. */
  readonly findDoubt?: () => ClockDoubt | null;
  /** The same clock without a jump that the other nodes dispute. */
  readonly corrected?: Clock;
  /** On a corrected clock, the clock as the host has it. */
  readonly uncorrected?: Clock;
}

export type ClockDoubt =
  /** The clock is `offsetMs` ahead of the other nodes, or behind them if that is negative. */
  | { readonly kind: "offset"; readonly offsetMs: number }
  /** The clock has jumped by `offsetMs`, and the new time is not confirmed. */
  | { readonly kind: "jump"; readonly offsetMs: number }
  /** A new leader has not heard the time of enough nodes. It lasts for seconds. */
  | { readonly kind: "unmeasured" };

/** Returns false while nothing may be deleted by its age on this clock. */
export function isTrusted(clock: Pick<Clock, "findDoubt">): boolean {
  return (clock.findDoubt?.() ?? null) === null;
}

/**
 * Returns a clock for timeouts, which does not jump when the wall clock is set. Use its instants
 * only to compute durations.
 */
export function monotonic(clock: Clock): Clock {
  return clock.monotonic ?? clock;
}

/**
 * Returns a monotonic clock for the waits that only keep a node calm, which tests may speed up. Never
 * use it for a wait that safety depends on, that a user sets or that a message states.
 */
export function policyClock(clock: Clock): Clock {
  return monotonic(clock).policy ?? monotonic(clock);
}

/** Returns the same clock, with a `policyClock` that runs `speed` times as fast. */
export function withPolicySpeed(clock: Clock, speed: number): Clock {
  const steady = monotonic(clock);
  const policy: Clock = {
    now: () => (steady.now() * speed) as InstantMs,
    wakeAt: (at, callback) => steady.wakeAt(Math.ceil(at / speed) as InstantMs, callback),
  };
  const { now, wakeAt } = steady;
  return { ...clock, monotonic: { now: now.bind(steady), wakeAt: wakeAt.bind(steady), policy } };
}

/** Returns the clock for decisions and timestamps that concern the whole swarm. */
export function corrected<C extends Pick<Clock, "corrected">>(clock: C): C | Clock {
  return clock.corrected ?? clock;
}

/** Returns the later of two instants. */
export function laterInstant(a: InstantMs, b: InstantMs): InstantMs {
  return a > b ? a : b;
}

/** Returns the instant `durationMs` after `at`. */
export function after(at: InstantMs, durationMs: number): InstantMs {
  return (at + durationMs) as InstantMs;
}

/** A timer may fire this much before its time, because the runtime rounds it. */
const earlyMsMax = 5;

/**
 * Calls `callback` once, at the next multiple of `periodMs` on the monotonic clock. Periodic work
 * that uses multiples of 250 ms shares its wakeups, which are most of the cost of an idle node.
 */
export function wakeAligned(clock: Clock, periodMs: number, callback: () => void): () => void {
  const timeoutClock = monotonic(clock);
  return timeoutClock.wakeAt(nextAligned(timeoutClock.now(), periodMs), callback);
}

/** Returns the next multiple of `periodMs` after `now`. */
export function nextAligned(now: InstantMs, periodMs: number): InstantMs {
  const marginMs = Math.min(earlyMsMax, periodMs / 4);
  return ((Math.floor((now + marginMs) / periodMs) + 1) * periodMs) as InstantMs;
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
