/**
 * Decides whether a sync may run directly on the event loop, based on the durations of recent
 * syncs. This is allowed if the device is consistently fast. After a slow sync, a backoff limits
 * the share of time for which syncs block the loop. This module does no I/O.
 */
import { assert } from "../../../lib/assert.ts";

/**
 * A sync that takes less than this counts as fast. It is about ten times what an idle SSD takes.
 */
export const fastSyncMs = 1;
/**
 * The number of consecutive fast syncs, on either thread, that are required before one runs on the
 * event loop.
 */
export const consecutiveFastSyncsMin = 8;
/** After a slow sync on the event loop, syncs use the thread for this multiple of its duration. */
export const backoffFactor = 10;

export interface SyncPace {
  /** Returns true if a sync that is requested at `nowMs` may run on the event loop. */
  allowsSyncOnLoop(nowMs: number): boolean;
  /**
   * Records a sync that ran from `startMs` to `nowMs`, on the event loop or on the thread. The
   * times must come from one monotonic clock.
   */
  recordSync(startMs: number, nowMs: number, onLoop: boolean): void;
}

/** Creates a pacer that has no measurements yet. */
export function createSyncPace(): SyncPace {
  let consecutiveFastSyncs = 0;
  let backoffUntilMs = Number.NEGATIVE_INFINITY;
  return {
    allowsSyncOnLoop: (nowMs) =>
      consecutiveFastSyncs >= consecutiveFastSyncsMin && nowMs >= backoffUntilMs,
    recordSync(startMs, nowMs, onLoop) {
      const durationMs = nowMs - startMs;
      assert(durationMs >= 0, "a sync ends after it began");
      if (durationMs < fastSyncMs) {
        consecutiveFastSyncs += 1;
        return;
      }
      consecutiveFastSyncs = 0;
      if (onLoop) backoffUntilMs = nowMs + backoffFactor * durationMs;
    },
  };
}
