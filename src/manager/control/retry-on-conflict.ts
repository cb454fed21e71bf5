/** Retries a change that conflicted with a concurrent write. */
import { ShoalError } from "../../lib/errors.ts";

/** The maximum number of attempts before the conflict is reported to the user. */
const attemptsMax = 8;

/**
 * Calls `decide` and `write`, and repeats both if a row that the decision read has changed in
 * between. Errors from `decide` are not retried, because a stale version from the user would stay
 * stale.
 */
export async function retryOnConflict<T>(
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
  }
}
