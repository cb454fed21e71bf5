/**
 * The error type for expected failures, and its codes. `httpStatusForCode` maps the codes to
 * Docker's HTTP statuses.
 */
import { type Advice, type Message, toAdvice } from "./advice.ts";

/** Kind of failure; each maps to one HTTP status of the Engine API (moby errdefs). */
export type ErrorCode =
  | "invalid" // 400: the request is invalid
  | "unauthorized" // 401
  | "forbidden" // 403
  | "not-found" // 404
  | "conflict" // 409: the name is taken or the object is in use
  | "out-of-sequence" // 500 in Docker ("update out of sequence")
  | "not-implemented" // 501: the option is not supported yet
  | "unavailable" // 503: no leader, not a manager, disk full
  | "internal" // 500
  | "failed-precondition"; // 400 in Docker (gRPC FailedPrecondition), e.g. demoting the last manager

/**
 * An expected failure, as opposed to a bug. Users read `message`, which states the operation, the
 * value, the cause and what to do next.
 */
export class ShoalError extends Error {
  override readonly name = "ShoalError";
  readonly code: ErrorCode;
  readonly #advice: Advice;
  constructor(code: ErrorCode, message: Message, cause?: unknown) {
    const advice = toAdvice(message);
    super(advice.text, cause === undefined ? undefined : { cause });
    this.code = code;
    this.#advice = advice;
  }

  /** The message with its meaning. Use it instead of `message` to build another error from this one. */
  get advice(): Advice {
    return this.#advice;
  }
}

/** Creates a ShoalError. */
export function failure(code: ErrorCode, message: Message, cause?: unknown): ShoalError {
  return new ShoalError(code, message, cause);
}

/** Returns the Engine API's HTTP status for an error code (api/server/httpstatus in moby). */
export function httpStatusForCode(code: ErrorCode): number {
  switch (code) {
    case "invalid":
    case "failed-precondition":
      return 400;
    case "unauthorized":
      return 401;
    case "forbidden":
      return 403;
    case "not-found":
      return 404;
    case "conflict":
      return 409;
    case "not-implemented":
      return 501;
    case "unavailable":
      return 503;
    case "out-of-sequence":
    case "internal":
      return 500;
    default:
      return code satisfies never;
  }
}

/** Returns the message of any thrown value. */
export function errorMessage(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  // Node.js reports a failed connection to several addresses, and a failed fetch, without the reason.
  if (error instanceof AggregateError && error.message === "") return errorMessage(error.errors[0]);
  return error.message === "fetch failed" && error.cause
    ? errorMessage(error.cause)
    : error.message;
}

/** Like `errorMessage`, but keeps the meaning of a ShoalError. */
export function errorAdvice(error: unknown): Advice {
  return error instanceof ShoalError ? error.advice : toAdvice(errorMessage(error));
}
