/** Retries a change that conflicted with a concurrent write. */

import { type Clock, monotonic, sleep } from "../../lib/clock.ts";
import { ShoalError } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";

/** The maximum number of attempts before the conflict is reported to the user. */
const attemptsMax = 40;
/** Of the clients that write one row together, only one succeeds. Later attempts therefore follow a random pause. */
const immediateAttemptsMax = 8;
const pauseMsMax = 1_000;

export interface RetryContext {
  readonly clock: Clock;
  readonly random: Random;
}

/**
 * Calls `decide` and `write`, and repeats both if a row that the decision read has changed in
 * between. Errors from `decide` are not retried, because a stale version from the user would stay
 * stale.
 */
export async function retryOnConflict<T>(
  { clock, random }: RetryContext,
  decide: () => Promise<T>,
  write: (decision: T) => Promise<void>,
): Promise<T> {
  for (let tries = 1; ; tries += 1) {
    const decision = await decide();
    try {
      await write(decision);
      return decision;
    } catch (error) {
      const stale = error instanceof ShoalError && error.code === "out-of-sequence";
      if (!stale || tries >= attemptsMax) throw error;
    }
    if (tries >= immediateAttemptsMax) await sleep(monotonic(clock), random.below(pauseMsMax));
  }
}
