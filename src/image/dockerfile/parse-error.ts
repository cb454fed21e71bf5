/** Refusals of a Dockerfile, by line. */
import { ShoalError } from "../../lib/errors.ts";

/** A line of a Dockerfile that cannot be meant: `dockerfile parse error on line 3: …`. */
export class ParseFailure extends ShoalError {
  readonly line: number;
  constructor(line: number, message: string) {
    super("invalid", `dockerfile parse error on line ${line}: ${message}`);
    this.line = line;
  }
}

export function parseError(line: number, message: string): ShoalError {
  return new ParseFailure(line, message);
}

/** Runs `work`, whose refusals say nothing of a line, for the instruction on `line`. */
export function onLine<T>(line: number, work: () => T): T {
  try {
    return work();
  } catch (error) {
    if (error instanceof Refusal) throw parseError(line, error.message);
    throw error;
  }
}

/** A refusal that does not know its line yet. */
export class Refusal extends Error {}
