/** Why a container did not start: the exit code and the error that docker would give it. */
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import { NativeError } from "../native-core.ts";

/** Exit codes of a shell for a program that it does not find, and for one that it cannot run. */
const notFound = 127;
const notExecutable = 126;
/** Exit code of every other failure. */
const failed = 128;

export interface StartFailure {
  readonly exitCode: number;
  readonly error: ShoalError;
}

/** True for a file that is there and cannot be run: without permission, or a directory. */
export function cannotBeRun(text: string): boolean {
  return /permission denied|EACCES|is a directory|EISDIR/i.test(text);
}

export function startFailure(error: unknown): StartFailure {
  // Refusals of the engine itself are in docker's words already.
  if (error instanceof ShoalError && !(error instanceof NativeError)) {
    return { exitCode: failed, error };
  }
  const reason = error instanceof NativeError ? error.reason : errorMessage(error);
  const text = `failed to create task for container: OCI runtime create failed: ${reason}`;
  if (cannotBeRun(text)) {
    // Older clients exit with 126 only if they find these words.
    const words = /permission denied/i.test(text) ? "" : ": permission denied";
    return { exitCode: notExecutable, error: failure("invalid", `${text}${words}`, error) };
  }
  if (/not a directory|ENOTDIR/i.test(text)) {
    const hint =
      "Are you trying to mount a directory onto a file (or vice-versa)? Check if the specified host path exists and is the expected type";
    return { exitCode: notFound, error: failure("invalid", `${text}: ${hint}`, error) };
  }
  if (/executable file not found|no such file or directory/i.test(text)) {
    return { exitCode: notFound, error: failure("invalid", text, error) };
  }
  return { exitCode: failed, error: failure("internal", text, error) };
}
