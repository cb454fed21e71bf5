/**
 * Implements `shoal machine scp --delta`, which runs rsync over `shoal machine ssh` to transfer
 * only the differences.
 */
import { spawn } from "node:child_process";
import { failure } from "../../lib/errors.ts";
import { shellQuote } from "../../lib/shell-quote.ts";
import { exitCode, run } from "./process.ts";
import type { CopyLocation } from "./scp.ts";

export interface DeltaOptions {
  readonly recursive: boolean;
  /** Whether to hide the progress output. */
  readonly quiet: boolean;
  /** The remote shell command. rsync appends the machine name and the command to run. */
  readonly remoteShell: readonly string[];
}

/** Returns the rsync command line. */
export function deltaCommand(
  from: CopyLocation,
  to: CopyLocation,
  options: DeltaOptions,
): readonly string[] {
  return [
    ...["rsync", "--perms", "--times", "--links", "--compress"],
    ...(options.recursive ? ["--recursive"] : []),
    ...(options.quiet ? [] : ["--progress"]),
    // rsync splits this string at spaces and honors quotes.
    ...["--rsh", options.remoteShell.map(shellQuote).join(" "), "--"],
    ...[from, to].map(({ machine, path }) => (machine === null ? path : `${machine}:${path}`)),
  ];
}

/** Runs rsync and returns its exit code. rsync prints its own error messages. */
export async function copyDelta(
  from: CopyLocation,
  to: CopyLocation,
  options: DeltaOptions,
): Promise<number> {
  if ((await run(["sh", "-c", "command -v rsync"])).code !== 0) {
    throw failure(
      "failed-precondition",
      "You must have a copy of the rsync binary locally to use the --delta feature: install rsync on this host and in the machine",
    );
  }
  const [program = "", ...args] = deltaCommand(from, to, options);
  return await exitCode(spawn(program, args, { stdio: "inherit" }));
}
