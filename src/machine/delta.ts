/** `shoal machine scp --delta`: rsync, which sends only what differs, over `shoal machine ssh`. */
import { spawn } from "node:child_process";
import { failure } from "../lib/errors.ts";
import { exitCode, run } from "./process.ts";
import type { CopyPlace } from "./scp.ts";
import { shellQuote } from "./shell-quote.ts";

export interface DeltaOptions {
  readonly recursive: boolean;
  /** Shows no progress. */
  readonly quiet: boolean;
  /** Argv that runs a program in a machine, before the machine's name and the program's words. */
  readonly enter: readonly string[];
}

/** Argv of rsync. */
export function deltaCommand(
  from: CopyPlace,
  to: CopyPlace,
  options: DeltaOptions,
): readonly string[] {
  return [
    ...["rsync", "--perms", "--times", "--links", "--compress"],
    ...(options.recursive ? ["--recursive"] : []),
    ...(options.quiet ? [] : ["--progress"]),
    // rsync takes the text apart at spaces, and knows quotes.
    ...["--rsh", options.enter.map(shellQuote).join(" "), "--"],
    ...[from, to].map(({ machine, path }) => (machine === null ? path : `${machine}:${path}`)),
  ];
}

/** Answers rsync's exit code; it has said itself what was wrong. */
export async function copyDelta(
  from: CopyPlace,
  to: CopyPlace,
  options: DeltaOptions,
): Promise<number> {
  if ((await run(["sh", "-c", "command -v rsync"])).code !== 0) {
    throw failure(
      "failed-precondition",
      "You must have a copy of the rsync binary locally to use the --delta feature: install rsync, in the machine too",
    );
  }
  const [program = "", ...words] = deltaCommand(from, to, options);
  return await exitCode(spawn(program, words, { stdio: "inherit" }));
}
