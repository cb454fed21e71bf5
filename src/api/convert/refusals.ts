/**
 * Table-driven validation. Each entry is a failure condition and its error message, listed in the
 * order in which dockerd checks them.
 */
import { failure } from "../../lib/errors.ts";

export type Refusal = readonly [failed: boolean, message: string];

/** Throws ShoalError("invalid") with the message of the first condition that is true. */
export function refuseAny(refusals: readonly Refusal[]): void {
  const found = refusals.find(([failed]) => failed);
  if (found !== undefined) throw failure("invalid", found[1]);
}
