/** Tracks a requeue time for each key, using a single timer for the earliest one. */
import { after, type Clock, type InstantMs, monotonic } from "../lib/clock.ts";

export interface TimerQueue<K> {
  /** Schedules `key` for `at`, replacing any earlier schedule. Null cancels it. */
  set(key: K, at: InstantMs | null): void;
  /** Cancels all keys. */
  clear(): void;
  has(key: K): boolean;
  readonly size: number;
}

/** How often a long wait checks whether the wall clock has been set. */
const jumpCheckMs = 60_000;
/** A smaller change of the wall clock is ignored. */
const jumpMsMin = 60_000;

interface Entry<K> {
  /** The requested wall-clock time. `at` is the same time on the monotonic clock. */
  readonly wallAt: InstantMs;
  readonly at: InstantMs;
  readonly sequence: number;
  readonly key: K;
}

/**
 * Creates a queue that calls `onDue` for each key when its time comes, in time order. Setting the
 * wall clock does not affect short waits. A longer wait ends within a minute, because its time was
 * computed with the previous setting and can be wrong by months.
 */
export function createTimerQueue<K>(wallClock: Clock, onDue: (key: K) => void): TimerQueue<K> {
  const clock = monotonic(wallClock);
  const scheduled = new Map<K, Entry<K>>();
  // A binary heap. Entries that were replaced or canceled are skipped when they reach the top.
  const heap: Entry<K>[] = [];
  let sequence = 0;
  let checkedAt = clock.now();
  let timer: { readonly at: InstantMs; readonly cancel: () => void } | null = null;

  function rearm(): void {
    for (let top = heap[0]; top !== undefined && scheduled.get(top.key) !== top; top = heap[0]) {
      pop(heap);
    }
    const at = heap[0]?.at ?? null;
    if (timer !== null && timer.at === at) return;
    timer?.cancel();
    timer = null;
    if (at === null) return;
    const wakeAt = Math.min(at, Math.max(clock.now(), checkedAt + jumpCheckMs)) as InstantMs;
    timer = { at, cancel: clock.wakeAt(wakeAt, onTimer) };
  }

  function onTimer(): void {
    timer = null;
    const now = clock.now();
    for (let top = heap[0]; top !== undefined && top.at <= now; top = heap[0]) {
      pop(heap);
      if (scheduled.get(top.key) !== top) continue;
      scheduled.delete(top.key);
      onDue(top.key);
    }
    if (now >= checkedAt + jumpCheckMs) endWaitsAfterJump(now);
    rearm();
  }

  function endWaitsAfterJump(now: InstantMs): void {
    checkedAt = now;
    const offsetMs = wallClock.now() - now;
    for (const { key, at, wallAt } of [...scheduled.values()]) {
      if (Math.abs(wallAt - at - offsetMs) < jumpMsMin) continue;
      scheduled.delete(key);
      onDue(key);
    }
  }

  return {
    set(key, at) {
      if (at === null) {
        scheduled.delete(key);
      } else {
        if (scheduled.get(key)?.wallAt === at) return;
        if (scheduled.size === 0) checkedAt = clock.now();
        sequence += 1;
        const entry = { wallAt: at, at: after(clock.now(), at - wallClock.now()), sequence, key };
        scheduled.set(key, entry);
        push(heap, entry);
      }
      rearm();
    },
    clear() {
      scheduled.clear();
      heap.length = 0;
      rearm();
    },
    has: (key) => scheduled.has(key),
    get size() {
      return scheduled.size;
    },
  };
}

function isBefore<K>(a: Entry<K>, b: Entry<K>): boolean {
  return a.at < b.at || (a.at === b.at && a.sequence < b.sequence);
}

function push<K>(heap: Entry<K>[], entry: Entry<K>): void {
  let index = heap.length;
  heap.push(entry);
  while (index > 0) {
    const parent = (index - 1) >>> 1;
    const parentEntry = heap[parent] as Entry<K>;
    if (!isBefore(entry, parentEntry)) break;
    heap[index] = parentEntry;
    heap[parent] = entry;
    index = parent;
  }
}

function pop<K>(heap: Entry<K>[]): void {
  const last = heap.pop();
  if (last === undefined || heap.length === 0) return;
  let index = 0;
  for (;;) {
    let child = index * 2 + 1;
    if (child >= heap.length) break;
    const right = child + 1;
    if (right < heap.length && isBefore(heap[right] as Entry<K>, heap[child] as Entry<K>)) {
      child = right;
    }
    const childEntry = heap[child] as Entry<K>;
    if (!isBefore(childEntry, last)) break;
    heap[index] = childEntry;
    index = child;
  }
  heap[index] = last;
}
