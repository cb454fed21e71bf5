/** Runs the programs of a test run or of a release. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync, writeSync } from "node:fs";
import { UsageError } from "./request.ts";

export interface CommandOptions {
  readonly cwd?: string;
  readonly env?: Readonly<Record<string, string>>;
  /** The file that receives the output. Without it, the output is shown. */
  readonly log?: string;
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal;
  /** Ends the command at its deadline or on the signal. The default sends SIGKILL. */
  readonly kill?: (pid: number) => void;
}

export interface Outcome {
  readonly hasSucceeded: boolean;
  readonly seconds: number;
}

/** No command takes this long unless it hangs. */
const commandMsMax = 12 * 3_600_000;

export async function runCommand(
  [program = "", ...args]: readonly string[],
  { cwd = ".", env = {}, log, timeoutMs = commandMsMax, signal, kill }: CommandOptions = {},
): Promise<Outcome> {
  const startedAt = performance.now();
  const output = log === undefined ? "inherit" : openSync(log, "w");
  const say = (text: string) => writeSync(output === "inherit" ? 2 : output, `${text}\n`);
  const child = spawn(program, args, {
    cwd,
    env: { ...process.env, ...env },
    stdio: ["ignore", output, output],
    // The terminal's Ctrl-C must not reach a command before `kill` has seen its processes.
    detached: kill !== undefined,
  });
  const end = () => (kill && child.pid ? kill(child.pid) : child.kill("SIGKILL"));
  const timer = setTimeout(() => {
    say(`The command was killed, because it did not end within ${timeoutMs / 1_000} s.`);
    end();
  }, timeoutMs);
  signal?.addEventListener("abort", end);
  const [code] = await once(child, "exit").catch((error: Error) => {
    say(`cannot run ${program} in ${cwd}: ${error}`);
    return [null];
  });
  clearTimeout(timer);
  signal?.removeEventListener("abort", end);
  if (output !== "inherit") closeSync(output);
  return { hasSucceeded: code === 0, seconds: (performance.now() - startedAt) / 1_000 };
}

export function print(text: string): void {
  process.stdout.write(`${text}\n`);
}

/** Sets the exit code from `main`, which returns whether it has succeeded. */
export async function runMain(main: () => Promise<boolean>): Promise<void> {
  try {
    process.exitCode = (await main()) ? 0 : 1;
  } catch (error) {
    if (!(error instanceof UsageError)) throw error;
    process.stderr.write(`shoal: ${error.message}\n`);
    process.exitCode = 2;
  }
}
