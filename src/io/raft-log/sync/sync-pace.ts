/**
 * Decides when a sync may run directly on the event loop, based on the durations of recent syncs.
 * It allows that for a consistently fast device, and backs off after a slow sync so that slow syncs
 * block the loop for a bounded share of the time. It does no I/O.
 */
import { assert } from "../../../lib/assert.ts";

/**
 * A sync that takes less than this counts as fast. It is about ten times what an idle SSD takes.
 */
export const quickSyncMs = 1;
/**
 * The number of consecutive fast syncs, on either thread, that are required before one runs on the
 * event loop.
 */
export const quickRunMin = 8;
/** After a slow sync on the event loop, syncs use the thread for this multiple of its duration. */
export const backoffFactor = 10;

export interface SyncPace {
  /** Returns true if a sync that is requested at `nowMs` may run on the event loop. */
  allowsSyncOnLoop(nowMs: number): boolean;
  /**
   * Records a sync that ran from `beganMs` to `nowMs`, on the event loop or on the thread. The
   * times must come from one monotonic clock.
   */
  recordSync(beganMs: number, nowMs: number, onLoop: boolean): void;
}

/** Creates a pacer that has no measurements yet. */
export function createSyncPace(): SyncPace {
  let quickRun = 0;
  let backoffUntilMs = Number.NEGATIVE_INFINITY;
  return {
    allowsSyncOnLoop: (nowMs) => quickRun >= quickRunMin && nowMs >= backoffUntilMs,
    recordSync(beganMs, nowMs, onLoop) {
      const tookMs = nowMs - beganMs;
      assert(tookMs >= 0, "a sync ends after it began");
      if (tookMs < quickSyncMs) {
        quickRun += 1;
        return;
      }
      quickRun = 0;
      if (onLoop) backoffUntilMs = nowMs + backoffFactor * tookMs;
    },
  };
}
