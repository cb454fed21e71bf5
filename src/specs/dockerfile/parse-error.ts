/** Dockerfile errors that carry a line number. */
import { ShoalError } from "../../lib/errors.ts";

/** An invalid line in a Dockerfile, reported as `dockerfile parse error on line 3: …`. */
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

/** Runs `work`, and converts any InstructionError that it throws to a parse error on `line`. */
export function withLineNumber<T>(line: number, work: () => T): T {
  try {
    return work();
  } catch (error) {
    if (error instanceof InstructionError) throw parseError(line, error.message);
    throw error;
  }
}

/** A Dockerfile error that has no line number yet. `withLineNumber` adds it. */
export class InstructionError extends Error {}
