/** Seeded choices. Each is computed when it is needed, because a case makes few of them. */
import { createHash } from "node:crypto";

export class Draw {
  readonly #seed: number;
  #count = 0;

  constructor(seed: number) {
    this.#seed = seed;
  }

  chance(percent: number): boolean {
    return this.#below(100) < percent;
  }

  one<T>(...choices: readonly T[]): T {
    return choices[this.#below(choices.length)] as T;
  }

  /** Returns each choice with the given probability in percent. */
  some(percent: number, ...choices: readonly string[]): string[] {
    return choices.filter(() => this.chance(percent));
  }

  #below(limit: number): number {
    const hash = createHash("sha256")
      .update(`${this.#seed}/${this.#count++}`)
      .digest();
    return hash.readUInt32BE() % limit;
  }
}
