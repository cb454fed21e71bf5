/**
 * An event queue in simulated milliseconds. It is a timing wheel with one list per millisecond, so
 * an event needs neither a promise nor a heap operation.
 */
import { assert } from "../../src/lib/assert.ts";

/**
 * The span of the ring in ms, which must be a power of two. Events that are due later are stored in
 * a map.
 */
const RING_MS = 2048;

/** A scheduled callback. It must check for itself that its process is still alive. */
export type Work = () => void;

export interface EventQueue {
  /** The time since the start of the simulation, in ms. */
  readonly now: number;
  /** The number of events that have run. */
  readonly events: number;
  /**
   * Runs `work` after `delayMs`. With a delay of 0, it runs in this millisecond, after the events
   * that are already due.
   */
  after(delayMs: number, work: Work): void;
  /**
   * Runs `work` after all events that are due in this millisecond, like the end of an event loop
   * iteration.
   */
  endOfTurn(work: Work): void;
  /**
   * Signals that a promise may have settled, so that its continuations run before the current
   * iteration ends.
   */
  requestMicrotaskFlush(): void;
  /** Runs all pending promise continuations now. */
  settle(): Promise<void>;
  /** Advances time until `until`, or until `isDone()` returns true. */
  run(until: number, isDone: () => boolean): Promise<void>;
}

/** Creates an event queue that starts at time 0. */
export function createEventQueue(): EventQueue {
  const ring: Work[][] = Array.from({ length: RING_MS }, () => []);
  const overflow = new Map<number, Work[]>();
  let endOfTurnQueue: Work[] = [];
  let spareQueue: Work[] = [];
  let now = 0;
  let events = 0;
  let needsFlush = false;

  function eventsAt(at: number): Work[] {
    return ring[at & (RING_MS - 1)] as Work[];
  }

  function settle(): Promise<void> {
    needsFlush = false;
    return new Promise((resolve) => setImmediate(resolve));
  }

  /** Runs all events of the current millisecond. Returns true if `isDone` ended the run. */
  async function runNow(isDone: () => boolean): Promise<boolean> {
    const list = eventsAt(now);
    let next = 0;
    for (;;) {
      while (next < list.length) {
        const work = list[next] as Work;
        next += 1;
        work();
        if (isDone()) return true;
      }
      if (needsFlush) {
        await settle();
        if (isDone()) return true;
        continue;
      }
      if (endOfTurnQueue.length === 0) break;
      const callbacks = endOfTurnQueue;
      endOfTurnQueue = spareQueue;
      for (const work of callbacks) {
        work();
        if (isDone()) return true;
      }
      events += callbacks.length;
      callbacks.length = 0;
      spareQueue = callbacks;
    }
    events += next;
    list.length = 0;
    return false;
  }

  return {
    get now() {
      return now;
    },
    get events() {
      return events;
    },
    after(delayMs, work) {
      assert(delayMs >= 0, "the delay is not negative");
      const at = now + Math.ceil(delayMs);
      if (at - now < RING_MS) eventsAt(at).push(work);
      else {
        const list = overflow.get(at);
        if (list === undefined) overflow.set(at, [work]);
        else list.push(work);
      }
    },
    endOfTurn(work) {
      endOfTurnQueue.push(work);
    },
    requestMicrotaskFlush() {
      needsFlush = true;
    },
    settle,
    async run(until, isDone) {
      while (!isDone()) {
        if (eventsAt(now).length > 0 || endOfTurnQueue.length > 0 || needsFlush) {
          if (await runNow(isDone)) return;
        }
        if (now >= until) return;
        now += 1;
        if (overflow.size > 0) {
          const due = overflow.get(now);
          if (due !== undefined) {
            overflow.delete(now);
            // Events that were scheduled earlier run first.
            eventsAt(now).unshift(...due);
          }
        }
      }
    },
  };
}
