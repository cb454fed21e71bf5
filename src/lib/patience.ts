/**
 * A factor on timeouts that rises with observed delays and decays while there are none. It follows the local health
 * multiplier of Lifeguard (Dadgar et al., 2018).
 */

/** Largest factor. It turns the 3 s after which a silent node is down into 24 s. */
export const patienceMax = 8;
/** A delay up to this length is normal, in ms. One TCP retransmission takes at least 200 ms. */
export const normalDelayMs = 100;
/** Each further delay of this length adds 1 to the factor, in ms. */
const delayPerStepMs = 300;
/** Most that one delay adds, so that only repeated delays lead to the largest factor. */
const stepsPerDelayMax = 2;
/** Time in which the part of the factor above 1 falls to half, in ms. */
const halfLifeMs = 4_000;
/** Less than this above 1 counts as 1. */
const negligibleSteps = 0.05;

export class Patience {
  #steps = 0;

  /** From 1 to `patienceMax`. */
  get factor(): number {
    return 1 + this.#steps;
  }

  /** Records that something happened `delayMs` later than expected. */
  noteDelay(delayMs: number): void {
    if (delayMs <= normalDelayMs) return;
    const steps = Math.min((delayMs - normalDelayMs) / delayPerStepMs, stepsPerDelayMax);
    this.#steps = Math.min(this.#steps + steps, patienceMax - 1);
  }

  /** Records time without a delay. */
  decay(elapsedMs: number): void {
    if (this.#steps === 0 || elapsedMs <= 0) return;
    this.#steps *= 0.5 ** (elapsedMs / halfLifeMs);
    if (this.#steps < negligibleSteps) this.#steps = 0;
  }

  /** Records the interval between two events that should be at most `expectedMs` apart. */
  noteInterval(intervalMs: number, expectedMs: number): void {
    this.decay(Math.min(intervalMs, expectedMs));
    this.noteDelay(intervalMs - expectedMs);
  }
}

/** A factor that another node reported, forced into the valid range. */
export function boundedPatience(reported: unknown): number {
  return typeof reported === "number" && reported > 1 ? Math.min(reported, patienceMax) : 1;
}
