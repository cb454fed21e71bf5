/**
 * Retries blob transfers over unreliable connections, with a reported backoff. Attempts that make
 * progress do not count toward the limit.
 */

import { abortable } from "../../../lib/abortable.ts";
import { type Clock, sleep } from "../../../lib/clock.ts";
import { ShoalError } from "../../../lib/errors.ts";
import type { Random } from "../../../lib/random.ts";

/** Maximum number of consecutive attempts without progress. */
const attemptsMax = 5;
/**
 * The backoff step. The Nth consecutive attempt without progress is followed by N times this delay.
 */
const retryStepMs = 5_000;
/**
 * Maximum random jitter added to each delay, so that the nodes of a service do not retry
 * simultaneously.
 */
const retryJitterMs = 1_000;

/** Maximum number of consecutive attempts that find the source busy. Each takes about 15 s. */
const busyAttemptsMax = 180;

/**
 * The source is reachable but is serving other nodes first. This is queuing rather than a failure,
 * and can take minutes on a slow link.
 */
export class SourceBusy extends ShoalError {
  constructor(message: string) {
    super("unavailable", message);
  }
}

/**
 * Runs `attempt` until it succeeds, retrying only "unavailable" errors. `getTransferredBytes`
 * returns the progress so far, and `onCountdown` receives the seconds until the next attempt.
 */
export async function retryTransfer(
  options: { readonly clock: Clock; readonly random: Random; readonly signal: AbortSignal },
  onCountdown: (seconds: number) => void,
  getTransferredBytes: () => number,
  attempt: () => Promise<void>,
): Promise<void> {
  const { clock, random, signal } = options;
  for (let [stalledAttempts, busyAttempts] = [0, 0]; ;) {
    const bytesBefore = getTransferredBytes();
    try {
      return await attempt();
    } catch (error) {
      const isTransient = error instanceof ShoalError && error.code === "unavailable";
      if (signal.aborted || !isTransient) throw error;
      busyAttempts = error instanceof SourceBusy ? busyAttempts + 1 : 0;
      stalledAttempts =
        busyAttempts > 0 || getTransferredBytes() > bytesBefore ? 0 : stalledAttempts + 1;
      if (stalledAttempts >= attemptsMax || busyAttempts >= busyAttemptsMax) throw error;
    }
    for (let seconds = (stalledAttempts * retryStepMs) / 1000; seconds > 0; seconds--) {
      onCountdown(seconds);
      await abortable(sleep(clock, 1000), signal);
    }
    await abortable(sleep(clock, random.below(retryJitterMs)), signal);
  }
}
