/** Seeded choices for the scenario generator. */
import { createRandom, type SimRandom } from "../../sim/random.ts";

/** Choices with their relative weights. */
export type Weighted<T> = readonly (readonly [weight: number, value: T])[];

export class Draw {
  readonly #random: SimRandom;

  constructor(seed: number) {
    this.#random = createRandom(seed);
  }

  /** Returns an integer in [0, limit). */
  below(limit: number): number {
    return this.#random.below(limit);
  }

  chance(percent: number): boolean {
    return this.below(1000) < percent * 10;
  }

  one<T>(...choices: readonly T[]): T {
    return this.weighted(choices.map((choice) => [1, choice]));
  }

  weighted<T>(choices: Weighted<T>): T {
    let rest = this.below(choices.reduce((sum, [weight]) => sum + weight, 0));
    for (const [weight, value] of choices) {
      if (rest < weight) return value;
      rest -= weight;
    }
    throw new Error("there is nothing to choose from");
  }

  /** Returns each choice with the given probability in percent. */
  some(percent: number, ...choices: readonly string[]): string[] {
    return choices.filter(() => this.chance(percent));
  }

  /**
   * Selects rows at random and returns one alternative from each. A row's weight is its probability
   * in percent.
   */
  options(table: OptionTable): string[] {
    return table.flatMap(([percent, ...alternatives]) =>
      this.chance(percent) ? [this.one(...alternatives)] : [],
    );
  }
}

export type OptionTable = readonly (readonly [percent: number, ...alternatives: string[]])[];
