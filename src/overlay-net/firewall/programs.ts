/** Runs the host's firewall programs. */
import { execute, toolEnvironment } from "../../io/programs/execute.ts";

/** The timeout is long enough for firewall-cmd on a slow host while firewalld reloads. */
const timeoutMs = 30_000;
/** Limits the size of the rule listings, because they are parsed on the event loop. */
const outputBytesMax = 8 * 1024 * 1024;

export class ProgramError extends Error {
  /** The exit code, or `ENOENT` if the program is not installed. */
  readonly code: string | number | null;

  constructor(message: string, code: string | number | null) {
    super(message);
    this.code = code;
  }
}

export const hasCode = (error: unknown, ...codes: readonly (string | number)[]): boolean =>
  error instanceof ProgramError && codes.includes(error.code ?? "");

/** Returns the program's output. Rejects with ProgramError. */
export async function runProgram(
  program: string,
  args: readonly string[],
  input = "",
): Promise<string> {
  const options = { env: toolEnvironment(), input, timeoutMs, outputBytesMax };
  const { outcome, exitCode, problem, stdout } = await execute(program, args, options);
  if (problem === null) return stdout;
  throw new ProgramError(
    `${[program, ...args].join(" ")} failed: ${problem.replace(/\s+/g, " ").slice(0, 300)}`,
    outcome === "missing" ? "ENOENT" : exitCode,
  );
}
