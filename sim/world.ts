/**
 * Simulated time. Events run from a single queue, and the promises of each event settle before the
 * next one starts. All events are folded into a trace hash.
 */
import { assert } from "../src/lib/assert.ts";
import { after, type Clock, type InstantMs } from "../src/lib/clock.ts";

/**
 * A process in the simulated cluster. Its events are delayed while it is paused, and dropped after
 * it dies.
 */
export interface Process {
  readonly name: string;
  alive: boolean;
  /** No event of this process runs before this time. */
  pausedUntil: number;
  /** How far the process's wall clock is ahead, in ms. */
  skewMs: number;
}

interface Event {
  at: number;
  sequence: number;
  readonly label: string;
  readonly run: () => void;
  readonly process: Process | null;
  cancelled: boolean;
}

/** An invariant violation that a checker has detected. */
export class Violation extends Error {
  override readonly name = "Violation";
}

/** The start of simulated time. */
export const epoch: InstantMs = Date.UTC(2026, 0, 1) as InstantMs;

export class World {
  #now: InstantMs = epoch;
  #sequence = 0;
  readonly #heap: Event[] = [];
  #hash = 0x811c9dc5;
  #violation: Violation | null = null;
  events = 0;
  /**
   * Called with the time since the start, in ms, and the label of every event. It is used to debug
   * a seed.
   */
  trace: ((atMs: number, label: string) => void) | null = null;

  /** Resolves when the code that an event has woken waits for simulated time again. */
  settle: () => Promise<void> = drainMicrotasks;

  now(): InstantMs {
    return this.#now;
  }

  /**
   * Schedules `run` at time `at`, optionally as part of `process`. Returns a function that cancels
   * the event.
   */
  schedule(at: number, label: string, run: () => void, process: Process | null = null): () => void {
    const event: Event = {
      at: Math.max(at, this.#now),
      sequence: this.#sequence++,
      label,
      run,
      process,
      cancelled: false,
    };
    this.#push(event);
    return () => {
      event.cancelled = true;
    };
  }

  /**
   * Records a violation, which ends the run after the current event. Only the first violation is
   * kept.
   */
  fail(reason: string): void {
    this.#violation ??= new Violation(reason);
  }

  /** Adds a string to the trace hash. */
  addToTrace(text: string): void {
    let hash = this.#hash;
    for (let at = 0; at < text.length; at += 1) {
      hash = Math.imul(hash ^ text.charCodeAt(at), 0x01000193);
    }
    this.#hash = hash;
  }

  /** Returns the hash of all events so far, in order. */
  traceHash(): string {
    return (this.#hash >>> 0).toString(16).padStart(8, "0");
  }

  /**
   * Runs events until `until`. Promises settle between events, as in a real event loop. Throws the
   * first Violation.
   */
  async run(until: InstantMs): Promise<void> {
    for (;;) {
      const event = this.#heap[0];
      if (event === undefined || event.at > until) break;
      this.#pop();
      if (event.cancelled || event.process?.alive === false) continue;
      if (event.process !== null && event.process.pausedUntil > event.at) {
        // Requeue the event for when the process resumes, preserving the order of its events.
        event.at = event.process.pausedUntil;
        event.sequence = this.#sequence++;
        this.#push(event);
        continue;
      }
      assert(event.at >= this.#now, "time does not go back");
      this.#now = event.at as InstantMs;
      this.events += 1;
      this.#hash = Math.imul(this.#hash ^ (event.at | 0), 0x01000193);
      this.addToTrace(event.label);
      this.trace?.(event.at - epoch, event.label);
      event.run();
      await this.settle();
      if (this.#violation !== null) throw this.#violation;
    }
    this.#now = until;
    if (this.#violation !== null) throw this.#violation;
  }

  /** Creates a clock for one process. Its timers are dropped when the process dies. */
  clock(process: Process): Clock {
    const label = `${process.name}:timer`;
    return {
      now: () => (this.#now + process.skewMs) as InstantMs,
      wakeAt: (at, callback) => this.schedule(at - process.skewMs, label, callback, process),
      monotonic: {
        now: () => this.#now,
        wakeAt: (at, callback) => this.schedule(at, label, callback, process),
      },
    };
  }

  after(durationMs: number): InstantMs {
    return after(this.#now, durationMs);
  }

  #push(event: Event): void {
    const heap = this.#heap;
    let at = heap.length;
    while (at > 0) {
      const parent = (at - 1) >> 1;
      if (!isEarlier(event, heap[parent] as Event)) break;
      heap[at] = heap[parent] as Event;
      at = parent;
    }
    heap[at] = event;
  }

  #pop(): void {
    const heap = this.#heap;
    const last = heap.pop();
    if (last === undefined || heap.length === 0) return;
    let at = 0;
    for (let child = 1; child < heap.length; child = 2 * at + 1) {
      if (child + 1 < heap.length && isEarlier(heap[child + 1] as Event, heap[child] as Event))
        child += 1;
      if (!isEarlier(heap[child] as Event, last)) break;
      heap[at] = heap[child] as Event;
      at = child;
    }
    heap[at] = last;
  }
}

function isEarlier(a: Event, b: Event): boolean {
  return a.at < b.at || (a.at === b.at && a.sequence < b.sequence);
}

/**
 * Resolves after all pending promise continuations have run, because microtasks are drained before
 * the next macrotask.
 */
export function drainMicrotasks(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}
