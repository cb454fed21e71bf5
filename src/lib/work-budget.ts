/** Bounds the work that a user's input may cause. It counts steps, so the result does not depend on the machine's load. */
export class WorkBudget {
  readonly #exceeded: () => Error;
  #left: number;

  /** `exceeded` creates the error that is thrown when more than `steps` are spent. */
  constructor(steps: number, exceeded: () => Error) {
    this.#left = steps;
    this.#exceeded = exceeded;
  }

  spend(steps: number): void {
    this.#left -= steps;
    if (this.#left < 0) throw this.#exceeded();
  }
}
