/** Explains the error with which the kernel refuses a program whose interpreter is missing. */

/** A missing program has another text, which begins with "exec:". */
const missingInterpreter = /(^|: )exec [^:]+: no such file or directory/;

/** Returns null for any other error. */
export function adviseOnExecError(error: string): string | null {
  if (!missingInterpreter.test(error)) return null;
  return "The program exists, but its interpreter does not. Save a script with LF instead of Windows line endings (CRLF), and check that the image has the program in its first line, or the C library of a binary.";
}
