/** Seeded choices for the scenario generator. */
import fc from "fast-check";

/** Choices with their relative weights. */
export type Weighted<T> = readonly (readonly [weight: number, value: T])[];

/** The number of random values to generate. It exceeds what the longest scenario consumes. */
const numbersMax = 4_000;
const range = 2 ** 30;

export class Draw {
  readonly #numbers: number[];

  constructor(seed: number) {
    const uniform = fc.noBias(fc.integer({ min: 0, max: range - 1 }));
    this.#numbers = fc.sample(uniform, { seed, numRuns: numbersMax });
  }

  /** Returns an integer in [0, limit). */
  below(limit: number): number {
    const next = this.#numbers.pop();
    if (next === undefined) throw new Error(`a scenario drew more than ${numbersMax} numbers`);
    return Math.floor((next / range) * limit);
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
