/** Judges the metrics history. */
import { BrokenPromise } from "../promises.ts";

const tolerance = 0.02;

/** Returns what is still missing, or null. Too many requests cannot become right by waiting. */
export function compareRequestCounts(recorded: number, logged: number): string | null {
  const text = `the history has ${recorded} of ${logged} requests`;
  if (recorded > logged * (1 + tolerance))
    throw new BrokenPromise("history", "the history counts requests twice", text);
  return recorded < logged * (1 - tolerance) ? text : null;
}
