/** Runs the host's firewall programs. */
import { type ExecFileException, execFile } from "node:child_process";

/** The timeout is long enough for firewall-cmd on a slow host while firewalld reloads. */
const timeoutMs = 30_000;
/** Limits the size of the rule listings, because they are parsed on the event loop. */
const outputBytesMax = 8 * 1024 * 1024;

export class ProgramError extends Error {
  /** The exit code, or a Node.js error code such as `ENOENT`. */
  readonly code: string | number | null;

  constructor(message: string, code: string | number | null) {
    super(message);
    this.code = code;
  }
}

export const hasCode = (error: unknown, ...codes: readonly (string | number)[]): boolean =>
  error instanceof ProgramError && codes.includes(error.code ?? "");

/** Returns the program's output. Rejects with ProgramError. */
export function runProgram(program: string, args: readonly string[], input = ""): Promise<string> {
  const PATH = `${process.env["PATH"] ?? "/usr/bin:/bin"}:/usr/sbin:/sbin`;
  const options = {
    env: { ...process.env, PATH, LC_ALL: "C" },
    timeout: timeoutMs,
    killSignal: "SIGKILL",
    maxBuffer: outputBytesMax,
  } as const;
  return new Promise((resolve, reject) => {
    const child = execFile(program, args, options, (error, output, errors) => {
      if (error === null) return resolve(output);
      const command = [program, ...args].join(" ");
      reject(
        new ProgramError(
          `${command} failed: ${describeFailure(error, errors)}`,
          error.code ?? null,
        ),
      );
    });
    // A program that exits without reading its input is reported through its exit code.
    child.stdin?.on("error", () => {}).end(input);
  });
}

function describeFailure(
  { code, killed, message }: ExecFileException,
  errorOutput: string,
): string {
  if (code === "ENOENT") return "the program is not installed";
  if (code === "ERR_CHILD_PROCESS_STDIO_MAXBUFFER") {
    return `its output exceeds ${outputBytesMax} bytes`;
  }
  if (killed) return `it did not finish within ${timeoutMs / 1000} s`;
  return (errorOutput.trim() || message).replace(/\s+/g, " ").slice(0, 300);
}
