/** Runs child processes and waits for them to exit. */
import { type ChildProcess, spawn } from "node:child_process";
import { failure } from "../lib/errors.ts";

export interface ProcessResult {
  /**
   * The exit code. As in a shell, it is 128 plus the signal number if the process was killed by a
   * signal.
   */
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs `argv` to completion with `input` as its stdin. Throws only if it cannot be started. */
export function run(argv: readonly string[], input: string = ""): Promise<ProcessResult> {
  const [program = "", ...rest] = argv;
  const child = spawn(program, rest, { stdio: ["pipe", "pipe", "pipe"] });
  const output = [collect(child.stdout), collect(child.stderr)] as const;
  // Ignore EPIPE from a process that does not read its input. Its exit code reports any failure.
  child.stdin.on("error", () => child.stdin.destroy());
  child.stdin.end(input);
  return exitCode(child).then((code) => ({ code, stdout: output[0](), stderr: output[1]() }));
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

function collect(stream: NodeJS.ReadableStream): () => string {
  const chunks: Buffer[] = [];
  stream.on("data", (chunk: Buffer) => chunks.push(chunk));
  return () => Buffer.concat(chunks).toString("utf8");
}
