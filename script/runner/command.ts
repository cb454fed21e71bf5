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
}

export interface Outcome {
  readonly hasSucceeded: boolean;
  readonly seconds: number;
}

/** No command takes this long unless it hangs. */
const commandMsMax = 12 * 3_600_000;

export async function runCommand(
  [program = "", ...args]: readonly string[],
  { cwd = ".", env = {}, log, timeoutMs = commandMsMax }: CommandOptions = {},
): Promise<Outcome> {
  const startedAt = performance.now();
  const output = log === undefined ? "inherit" : openSync(log, "w");
  try {
    const child = spawn(program, args, {
      cwd,
      env: { ...process.env, ...env },
      stdio: ["ignore", output, output],
      timeout: timeoutMs,
      killSignal: "SIGKILL",
    });
    const [code] = await once(child, "exit").catch((error: Error) => {
      writeSync(output === "inherit" ? 2 : output, `cannot run ${program} in ${cwd}: ${error}\n`);
      return [null];
    });
    return { hasSucceeded: code === 0, seconds: (performance.now() - startedAt) / 1_000 };
  } finally {
    if (output !== "inherit") closeSync(output);
  }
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
