/** What a run of tests has found. */
import type { SkipReason } from "./skips.ts";

export interface Failure {
  /** The test, or "" if the file failed outside of a test. */
  readonly name: string;
  /** One line, which may be followed by details such as the values that differ. */
  readonly message: string;
}

export interface Skip {
  readonly name: string;
  readonly reason: SkipReason;
  /** What the test itself printed about the reason. */
  readonly detail?: string;
}

/** The result of a TypeScript test file or of a Rust test program. */
export interface FileResult {
  /** The path from the root of the checkout. */
  readonly file: string;
  readonly seconds: number;
  readonly passed: number;
  readonly failures: readonly Failure[];
  readonly skips: readonly Skip[];
}

export interface VitestReport {
  readonly files: readonly FileResult[];
  /** The errors that were thrown outside of any test, such as unhandled rejections. */
  readonly strayErrors: readonly string[];
}

/** Returns the result of a file, or of a check such as the linter, that failed as a whole. */
export function failedFile(file: string, message: string): FileResult {
  return { file, seconds: 0, passed: 0, failures: [{ name: "", message }], skips: [] };
}
