/** Runs child processes and waits for them to exit. */
import type { ChildProcess } from "node:child_process";
import { execute } from "../../io/programs/execute.ts";
import { failure } from "../../lib/errors.ts";

/** The time limit of a command. The longest ones install Debian packages or build a disk image. */
const commandTimeoutMs = 1_800_000;
const outputBytesMax: number = 64 * 1024 * 1024;

export interface ProcessResult {
  /**
   * The exit code. As in a shell, it is 128 plus the signal number if the process was killed by a
   * signal.
   */
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs `argv` with `input` as its stdin. Throws only if it cannot be started or exceeds a limit. */
export async function run(argv: readonly string[], input: string = ""): Promise<ProcessResult> {
  const [program = "", ...rest] = argv;
  const options = { input, timeoutMs: commandTimeoutMs, outputBytesMax, usesTerminal: true };
  const { exitCode: code, problem, stdout, stderr } = await execute(program, rest, options);
  if (code === null) throw failure("internal", `running ${program}: ${problem}`);
  return { code, stdout, stderr };
}

/**
 * Runs `argv` and returns its stdout. If it fails, throws `internal` with `operation` and the
 * command's output.
 */
export async function runOrThrow(
  operation: string,
  argv: readonly string[],
  input: string = "",
): Promise<string> {
  const result = await run(argv, input);
  if (result.code !== 0) {
    const output = (result.stderr || result.stdout).trim() || "no output";
    throw failure(
      "internal",
      `${operation}: ${argv.join(" ")} exited with code ${result.code}: ${output}`,
    );
  }
  return result.stdout;
}

/**
 * Resolves to a child's exit code after it has exited and its streams have closed. Rejects if it
 * could not be started.
 */
export function exitCode(child: ChildProcess): Promise<number> {
  return new Promise((resolve, reject) => {
    child.once("error", (error) =>
      reject(failure("internal", `starting ${child.spawnfile}: ${error.message}`, error)),
    );
    child.once("close", (code, signal) => {
      resolve(code ?? 128 + (signal === null ? 0 : (signalNumbers[signal] ?? 0)));
    });
  });
}

/** Resolves after `ms`. */
export function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

const signalNumbers: Readonly<Record<string, number>> = {
  SIGHUP: 1,
  SIGINT: 2,
  SIGQUIT: 3,
  SIGKILL: 9,
  SIGPIPE: 13,
  SIGTERM: 15,
};
