/** Ends waits for a side that has fallen silent, and tells that apart from a refusal. */
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";

/** A node or its engine does not respond, so the outcome of the request is unknown. */
export class UnreachableError extends ShoalError {
  /** Null is the node on which the command runs. */
  readonly node: string | null;

  constructor(node: string | null, message: string) {
    super("unavailable", message);
    this.node = node;
  }
}

/** Returns the error itself or the one among its causes that reports an unreachable side. */
export function findUnreachable(error: unknown): UnreachableError | null {
  if (error instanceof UnreachableError) return error;
  return error instanceof Error ? findUnreachable(error.cause) : null;
}

/** Returns the message of a failure that concerns one object. Throws if a side is unreachable. */
export function describeRefusal(error: unknown): string {
  if (findUnreachable(error) !== null) throw error;
  return errorMessage(error);
}

/** Stops waiting for `work` after `limitMs`. The work itself may continue. */
export function withDeadline<T>(subject: string, limitMs: number, work: Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const error = failure("unavailable", `${subject} did not complete in ${limitMs / 1000} s`);
    const timer = setTimeout(reject, limitMs, error);
    work.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}
