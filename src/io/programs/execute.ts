/** Runs another program to completion, with a deadline and a limit on its output. */
import { type ChildProcess, type StdioOptions, spawn } from "node:child_process";
import { constants } from "node:os";

const defaultOutputBytesMax: number = 1024 * 1024;
/** A command is not started again while this many of its earlier runs have survived SIGKILL. */
const blockedRunsMax = 4;
/** The command lines of the processes that were killed at their deadline and have not exited. */
const blockedRuns = new Map<ChildProcess, string>();

export interface ProgramOptions {
  readonly timeoutMs: number;
  readonly input?: string;
  /** Replaces the environment of this process. */
  readonly env?: NodeJS.ProcessEnv;
  readonly directory?: string;
  readonly signal?: AbortSignal;
  /** An open file that the program receives as its file descriptor 3. */
  readonly inheritedFd?: number;
  /** The limit for standard output and standard error together. */
  readonly outputBytesMax?: number;
  /**
   * Leaves the program on the user's terminal, where it can prompt and receives Ctrl-C. The deadline
   * then ends only the program, and not the processes that it started.
   */
  readonly usesTerminal?: boolean;
}

export interface ProgramResult {
  readonly outcome: "exited" | "missing" | "not-started" | "timed-out" | "overflowed" | "aborted";
  /** Null unless the program exited. A signal gives 128 plus its number, as in a shell. */
  readonly exitCode: number | null;
  /** The output so far, also if the program was killed. */
  readonly stdout: string;
  readonly stderr: string;
  /** Null on success. Otherwise the program's error output, or a clause such as "it is not installed". */
  readonly problem: string | null;
}

/**
 * Never rejects. At the deadline it kills the program's process group and returns at once, because
 * a process that waits for a hung file system does not exit even after SIGKILL.
 */
export function execute(
  program: string,
  args: readonly string[],
  options: ProgramOptions,
): Promise<ProgramResult> {
  const { timeoutMs, signal, outputBytesMax = defaultOutputBytesMax, usesTerminal } = options;
  const output = { stdout: [] as Buffer[], stderr: [] as Buffer[] };
  const text = (name: keyof typeof output) => Buffer.concat(output[name]).toString();
  const toResult = (
    outcome: ProgramResult["outcome"],
    problem: string | null,
    exitCode: number | null = null,
  ) => ({ outcome, exitCode, problem, stdout: text("stdout"), stderr: text("stderr") });
  const toStartFailure = (error: NodeJS.ErrnoException) =>
    error.code === "ENOENT"
      ? toResult("missing", "it is not installed")
      : toResult("not-started", `it could not be started: ${describeSpawnError(error)}`);
  if (signal?.aborted) return Promise.resolve(toResult("aborted", "it was canceled"));
  const command = JSON.stringify([program, args]);
  if ([...blockedRuns.values()].filter((other) => other === command).length >= blockedRunsMax) {
    return Promise.resolve(toResult("timed-out", "its earlier runs are blocked in the kernel"));
  }

  return new Promise<ProgramResult>((resolve) => {
    const { env, directory: cwd } = options;
    const inherited = options.inheritedFd === undefined ? [] : [options.inheritedFd];
    const stdio: StdioOptions = ["pipe", "pipe", "pipe", ...inherited];
    const child = spawn(program, args, { env, cwd, stdio, detached: usesTerminal !== true });
    const finish = (result: ProgramResult): void => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", onAbort);
      resolve(result);
    };
    const kill = (outcome: ProgramResult["outcome"], problem: string): void => {
      if (usesTerminal || !killGroup(child.pid)) child.kill("SIGKILL");
      for (const stream of child.stdio ?? []) stream?.destroy();
      child.unref();
      if (outcome === "timed-out" && child.exitCode === null && child.signalCode === null) {
        blockedRuns.set(child, command);
        child.once("exit", () => blockedRuns.delete(child));
      }
      finish(toResult(outcome, problem));
    };
    const onAbort = () => kill("aborted", "it was canceled");
    const timer = setTimeout(
      () => kill("timed-out", `it did not finish within ${timeoutMs / 1000} s`),
      timeoutMs,
    );
    signal?.addEventListener("abort", onAbort);
    child.on("error", (error) => finish(toStartFailure(error)));
    child.once("close", (code, signalName) => {
      const exitCode = code ?? 128 + (signalName === null ? 0 : constants.signals[signalName]);
      const problem = exitCode === 0 ? null : text("stderr").trim() || `exit status ${exitCode}`;
      finish(toResult("exited", problem, exitCode));
    });
    let outputBytes = 0;
    // The streams do not exist if this process is out of file descriptors.
    for (const name of ["stdout", "stderr"] as const) {
      child[name]?.on("data", (chunk: Buffer) => {
        outputBytes += chunk.length;
        if (outputBytes <= outputBytesMax) output[name].push(chunk);
        else kill("overflowed", `its output exceeds ${outputBytesMax} bytes`);
      });
    }
    // A program that exits without reading its input is reported through its exit code.
    child.stdin?.on("error", () => {}).end(options.input);
    // `spawn` throws for some errors, such as an argument that contains a null byte.
  }).catch(toStartFailure);
}

/** The kernel reports every limit on the number of processes as EAGAIN. */
export function describeSpawnError({ code, message }: NodeJS.ErrnoException): string {
  if (code !== "EAGAIN") return message;
  return "no new process can be created, because a limit on process IDs is reached (pids.max or kernel.pid_max); stop containers that have many processes (see `docker stats`), or raise the limit";
}

/** Returns the environment for a system tool: untranslated messages, and the sbin directories. */
export function toolEnvironment(): NodeJS.ProcessEnv {
  const PATH = `${process.env["PATH"] ?? "/usr/bin:/bin"}:/usr/sbin:/sbin`;
  return { ...process.env, PATH, LC_ALL: "C" };
}

/** Returns false if the group no longer exists. */
function killGroup(pid: number | undefined): boolean {
  try {
    return pid !== undefined && process.kill(-pid, "SIGKILL");
  } catch {
    return false;
  }
}
