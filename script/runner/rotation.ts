/** Divides the long tests into shares, of which each CI run takes one. */
import { spawnSync } from "node:child_process";
import { type Durations, expectSeconds } from "./durations.ts";
import type { TestFile } from "./tiers.ts";

export const shareCount = 10;

/** Returns the paths of each share. The shares add about the same time to a run. */
export function divideLongTests(
  tests: readonly TestFile[],
  durations: Durations,
): readonly (readonly string[])[] {
  const addedSeconds = (file: TestFile) =>
    Math.max(
      1,
      expectSeconds({ ...file, depth: "sample" }, durations) -
        expectSeconds({ ...file, depth: "short" }, durations),
    );
  const shares = Array.from({ length: shareCount }, () => ({ paths: [] as string[], seconds: 0 }));
  const files = tests.filter(({ hasLongTests }) => hasLongTests);
  for (const file of files.toSorted((a, b) => addedSeconds(b) - addedSeconds(a))) {
    const lightest = shares.reduce((a, b) => (b.seconds < a.seconds ? b : a));
    lightest.paths.push(file.path);
    lightest.seconds += addedSeconds(file);
  }
  return shares.map(({ paths }) => paths);
}

/**
 * Returns the share of the current commit, from 1. Consecutive commits take consecutive shares. A
 * shallow clone cannot count its commits, so it uses the hash.
 */
export function findShareOfCommit(): number {
  const git = (...args: string[]) => spawnSync("git", args, { encoding: "utf8" }).stdout?.trim();
  const number =
    git("rev-parse", "--is-shallow-repository") === "true"
      ? Number.parseInt(git("rev-parse", "--short=8", "HEAD"), 16)
      : Number(git("rev-list", "--count", "--first-parent", "HEAD") ?? 0);
  return (number % shareCount) + 1;
}
