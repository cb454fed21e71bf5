/** The error that ends an attempt to get a certificate. */
import type { FailureKind } from "../model/host.ts";

export interface Problem {
  /** The HTTP status, or 0 if there was no response. */
  readonly status: number;
  /** The ACME error without its prefix, such as `rateLimited`. */
  readonly type: string;
  readonly retryAfterMs: number | null;
}

export const noProblem: Problem = { status: 0, type: "", retryAfterMs: null };

export class AttemptError extends Error {
  readonly kind: FailureKind;
  readonly problem: Problem;

  constructor(kind: FailureKind, message: string, problem: Problem = noProblem) {
    super(message);
    this.kind = kind;
    this.problem = problem;
  }
}

/** Returns true if the server has answered, and would answer the same request in the same way later. */
export function isFinalAnswer(error: unknown): boolean {
  return error instanceof AttemptError && (error.kind === "refusal" || error.kind === "lost");
}
