/** Names the largest use of the node's disk, for the warnings about a disk that is low or full. */
import { after, type Clock, type InstantMs, monotonic, policyClock } from "../../lib/clock.ts";
import { errorMessage } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import { type DiskUsage, describeLargestUse } from "../../model/disk-usage.ts";

/** A result is reused for this long, or for `pauseFactor` times as long as its measurement took. */
const cacheMsMin = 15_000;
const pauseFactor = 30;

/**
 * Returns a function that yields a phrase such as `volume pgdata (3.1 GB)`, or null if the disk
 * could not be measured. The function never rejects, and can take 15 seconds.
 */
export function createLargestDiskUse(
  measure: () => Promise<DiskUsage>,
  wallClock: Clock,
  log: Log,
  describe: (usage: DiskUsage) => string | null = describeLargestUse,
): () => Promise<string | null> {
  const [clock, cacheClock] = [monotonic(wallClock), policyClock(wallClock)];
  let cached: { readonly phrase: string | null; readonly until: InstantMs } | null = null;
  return async () => {
    const startedAt = clock.now();
    if (cached !== null && cacheClock.now() < cached.until) return cached.phrase;
    const phrase = await measure().then(describe, (error: unknown) => {
      log.warn({ error: errorMessage(error) }, "measuring the disk failed");
      return null;
    });
    const cacheMs = Math.max(cacheMsMin, pauseFactor * (clock.now() - startedAt));
    cached = { phrase, until: after(cacheClock.now(), cacheMs) };
    return phrase;
  };
}
