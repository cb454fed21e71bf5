/** Writes the report of a release's checks. */
import { skipsHeading } from "./verdict.ts";

/** One run of a part. */
export interface Attempt {
  readonly hasSucceeded: boolean;
  readonly seconds: number;
  readonly seed: number;
  readonly commit: string;
  readonly log: string;
}

export function describeAttempt({ hasSucceeded, seconds, seed, commit }: Attempt): string {
  const outcome = `${hasSucceeded ? "passed in" : "FAILED after"} ${Math.ceil(seconds / 60)} min`;
  return `${outcome} at commit ${commit.slice(0, 8)}, with the seed ${seed}`;
}

/** Returns every attempt at a part, and each test that the last one skipped. */
export function reportPart(name: string, attempts: readonly Attempt[], lastLog: string): string {
  const lists = lastLog.match(new RegExp(`^${skipsHeading}.*:\\n( {2}.*\\n)+`, "gm")) ?? [];
  const lines = attempts.map((attempt) => `${name}: ${describeAttempt(attempt)}\n`);
  return lines.join("") + lists.join("").replace(/^(?=.)/gm, "  ");
}
