/** Measures retention periods, so that setting the wall clock does not delete data early. */
import { type Clock, type InstantMs, isTrusted, monotonic } from "./clock.ts";

/** An item that is first seen on a doubted clock is kept, and looked at again after this time. */
const recheckMs = 60_000;

/**
 * The wall clock is read only when an item is first seen, and the monotonic clock counts from there.
 * If the item then seems to be from the future or long overdue, a clock is or was wrong, and its
 * period starts over.
 */
export class RetentionTimer {
  readonly #clock: Clock;
  readonly #retentionMs: number;
  readonly #items = new Map<string, { readonly since: InstantMs; readonly endsAt: number }>();

  constructor(clock: Clock, retentionMs: number) {
    this.#clock = clock;
    this.#retentionMs = retentionMs;
  }

  /** Returns how much longer to keep the item whose period began at the wall time `since`, or 0. */
  remainingMs(key: string, since: InstantMs): number {
    const now = monotonic(this.#clock).now();
    let item = this.#items.get(key);
    if (item?.since !== since) {
      if (!isTrusted(this.#clock)) return Math.min(recheckMs, this.#retentionMs);
      const ageMs = this.#clock.now() - since;
      const isPlausible = ageMs >= 0 && ageMs <= 2 * this.#retentionMs;
      item = { since, endsAt: now + this.#retentionMs - (isPlausible ? ageMs : 0) };
      this.#items.set(key, item);
    }
    return Math.max(0, item.endsAt - now);
  }

  forget(key: string): void {
    this.#items.delete(key);
  }
}
