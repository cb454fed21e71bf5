/** Maps a failure to start a container to the exit code and error that Docker would report. */
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import { NativeError } from "../../wire/native-core.ts";

/**
 * The shell's exit codes for a command that is not found and for a command that is not executable.
 */
const notFoundExitCode = 127;
const notExecutableExitCode = 126;
/** The exit code for all other failures. */
const otherFailureExitCode = 128;

export interface StartFailure {
  readonly exitCode: number;
  readonly error: ShoalError;
}

/**
 * Returns true if the error text says that the file exists but is not executable, because
 * permission is denied or it is a directory.
 */
export function isNotExecutableError(text: string): boolean {
  return /permission denied|EACCES|is a directory|EISDIR/i.test(text);
}

export function startFailure(error: unknown): StartFailure {
  // The engine's own errors already use Docker's wording.
  if (error instanceof ShoalError && !(error instanceof NativeError)) {
    return { exitCode: otherFailureExitCode, error };
  }
  const reason = error instanceof NativeError ? error.reason : errorMessage(error);
  const text = `failed to create task for container: OCI runtime create failed: ${reason}`;
  if (isNotExecutableError(text)) {
    // Older clients exit with 126 only if the message contains "permission denied".
    const suffix = /permission denied/i.test(text) ? "" : ": permission denied";
    return {
      exitCode: notExecutableExitCode,
      error: failure("invalid", `${text}${suffix}`, error),
    };
  }
  if (/not a directory|ENOTDIR/i.test(text)) {
    const hint =
      "Are you trying to mount a directory onto a file (or vice-versa)? Check if the specified host path exists and is the expected type";
    return { exitCode: notFoundExitCode, error: failure("invalid", `${text}: ${hint}`, error) };
  }
  if (/executable file not found|no such file or directory/i.test(text)) {
    return { exitCode: notFoundExitCode, error: failure("invalid", text, error) };
  }
  return { exitCode: otherFailureExitCode, error: failure("internal", text, error) };
}
