/**
 * Table-driven validation. Each entry is a failure condition and its error message, listed in the
 * order in which dockerd checks them.
 */
import { failure } from "../../lib/errors.ts";

export type ValidationCheck = readonly [failed: boolean, message: string];

/** Throws ShoalError("invalid") with the message of the first condition that is true. */
export function throwFirstFailure(checks: readonly ValidationCheck[]): void {
  const failedCheck = checks.find(([failed]) => failed);
  if (failedCheck !== undefined) throw failure("invalid", failedCheck[1]);
}
