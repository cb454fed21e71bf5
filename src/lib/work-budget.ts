/**
 * Limits the work that user input can cause. It counts steps instead of time, so the result does
 * not depend on the host's load.
 */
export class WorkBudget {
  readonly #createError: () => Error;
  #remaining: number;

  /** `createError` returns the error that is thrown when more than `steps` are spent. */
  constructor(steps: number, createError: () => Error) {
    this.#remaining = steps;
    this.#createError = createError;
  }

  spend(steps: number): void {
    this.#remaining -= steps;
    if (this.#remaining < 0) throw this.#createError();
  }
}
