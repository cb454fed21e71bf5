/** Runs the programs that read and write volumes, so that no work on the event loop grows with their size. */
import { type ChildProcess, type StdioOptions, spawn } from "node:child_process";
import { basename } from "node:path";
import { failure } from "../../../../lib/errors.ts";

/** The number of characters of a program's error output that are kept. */
const errorOutputLengthMax = 2_048;

export interface ProgramOptions {
  readonly signal: AbortSignal;
  readonly cwd?: string;
  readonly env?: Readonly<Record<string, string>>;
  /** The third entry must be "pipe". By default, there is no input and the output is a pipe. */
  readonly stdio?: StdioOptions;
}
export interface ProgramExit {
  /** Null if a signal ended the program. */
  readonly code: number | null;
  readonly errorOutput: string;
}
export interface RunningProgram {
  readonly child: ChildProcess;
  /** Rejects if the program cannot be started, or if the signal aborts. */
  readonly exit: Promise<ProgramExit>;
  /** Kills the program and its children, unless it has exited. */
  readonly kill: () => void;
}

/** Starts a program in its own process group, which is killed when the signal aborts. */
export function startProgram(
  program: string,
  args: readonly string[],
  { signal, cwd, env, stdio = ["ignore", "pipe", "pipe"] }: ProgramOptions,
): RunningProgram {
  signal.throwIfAborted();
  const environment = { PATH: process.env["PATH"] ?? "/usr/bin:/bin", LC_ALL: "C", ...env };
  const child = spawn(program, args, { cwd, env: environment, stdio, detached: true });
  let hasExited = false;
  const killGroup = () => {
    try {
      if (child.pid !== undefined && !hasExited) process.kill(-child.pid, "SIGKILL");
    } catch {
      // The group has no process left.
    }
  };
  signal.addEventListener("abort", killGroup);
  let errorOutput = "";
  child.stderr?.on("data", (chunk) => {
    errorOutput = (errorOutput + String(chunk)).slice(0, errorOutputLengthMax);
  });
  const exit = new Promise<ProgramExit>((resolve, reject) => {
    child.once("error", (error: NodeJS.ErrnoException) => {
      const reason = error.code === "ENOENT" ? "it is not installed on this node" : error.message;
      reject(failure("failed-precondition", `running ${program}: ${reason}`, error));
    });
    child.once("exit", (code) => {
      killGroup();
      // Another process may get the same ID from now on.
      hasExited = true;
      const finish = () =>
        signal.aborted ? reject(signal.reason) : resolve({ code, errorOutput });
      if (child.stderr === null || child.stderr.closed) finish();
      else child.stderr.once("close", finish);
    });
  }).finally(() => signal.removeEventListener("abort", killGroup));
  // The caller may await something else first.
  exit.catch(() => {});
  return { child, exit, kill: killGroup };
}

/** Runs a program whose output is short, and returns the output. Rejects unless it succeeds. */
export async function runToEnd(
  program: string,
  args: readonly string[],
  options: ProgramOptions,
): Promise<string> {
  const { child, exit } = startProgram(program, args, options);
  let output = "";
  for await (const chunk of child.stdout ?? []) output += String(chunk);
  const result = await exit;
  if (result.code === 0) return output;
  throw programFailure(basename(program), result);
}

export function programFailure(program: string, { code, errorOutput }: ProgramExit): Error {
  const lines = errorOutput.split("\n").filter((line) => line.trim() !== "");
  const detail =
    lines.slice(0, 2).join("; ") || (code === null ? "it was killed" : `exit code ${code}`);
  return failure("internal", `${program} failed: ${detail}`);
}
