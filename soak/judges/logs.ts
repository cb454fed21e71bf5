/** Judges the log of a task that has printed the numbers from 1 to `count`. */
import { BrokenPromise } from "../promises.ts";

export function checkLogLines(output: string, count: number): void {
  const expected = Array.from({ length: count }, (_, index) => `${index + 1}\n`).join("");
  if (output === expected) return;
  throw new BrokenPromise("logs", "the log of a removed task lacks or repeats lines", output);
}
