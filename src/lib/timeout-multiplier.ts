/**
 * A timeout multiplier that grows when delays are observed and decays otherwise. It is based on the
 * local health multiplier of Lifeguard (Dadgar et al., 2018).
 */

/**
 * The maximum multiplier. It extends the time until a silent node is marked down from 3 s to 24 s.
 */
export const timeoutMultiplierMax = 8;
/** A delay up to this length is normal, in ms. One TCP retransmission takes at least 200 ms. */
export const normalDelayMs = 100;
/** Each further delay of this length adds 1 to the factor, in ms. */
const delayPerStepMs = 300;
/**
 * The maximum that a single delay adds, so that only repeated delays reach the maximum multiplier.
 */
const stepsPerDelayMax = 2;
/** The half-life of the part of the factor above 1, in ms. */
const halfLifeMs = 4_000;
/** A factor that exceeds 1 by less than this is rounded down to 1. */
const negligibleSteps = 0.05;

export class TimeoutMultiplier {
  #steps = 0;

  /** The current multiplier, from 1 to `timeoutMultiplierMax`. */
  get factor(): number {
    return 1 + this.#steps;
  }

  /** Records that something happened `delayMs` later than expected. */
  noteDelay(delayMs: number): void {
    if (delayMs <= normalDelayMs) return;
    const steps = Math.min((delayMs - normalDelayMs) / delayPerStepMs, stepsPerDelayMax);
    this.#steps = Math.min(this.#steps + steps, timeoutMultiplierMax - 1);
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

/** Clamps a multiplier that another node reported to the valid range. */
export function clampTimeoutMultiplier(reported: unknown): number {
  return typeof reported === "number" && reported > 1
    ? Math.min(reported, timeoutMultiplierMax)
    : 1;
}
