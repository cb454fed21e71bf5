/**
 * A failed assertion is a bug in this program, never an external failure. The process exits when
 * one is thrown, so that it does not continue with invalid state.
 */
export class AssertionError extends Error {
  override readonly name = "AssertionError";
}

/** Throws AssertionError if the condition is false. Assertions are also enabled in production. */
export function assert(condition: boolean, invariant: string): asserts condition {
  if (!condition) throw new AssertionError(`must hold: ${invariant}`);
}

/** Returns the value, and asserts that it is neither null nor undefined. */
export function present<T>(value: T | null | undefined, description: string): T {
  assert(value !== null && value !== undefined, `${description} is present`);
  return value;
}
