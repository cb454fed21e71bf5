/**
 * The entry point of the `shoal` command. It sets up the terminal and signal handlers, and runs the
 * command.
 */
import { runShoal } from "./program.ts";

const abort = new AbortController();
/** How long a command may take to print its final status after Ctrl-C. */
const interruptGraceMs = 1_000;
process.on("SIGINT", () => {
  if (abort.signal.aborted) process.exit(130);
  abort.abort();
  setTimeout(() => process.exit(130), interruptGraceMs).unref();
});
// Exit quietly if the reader closes the pipe (`| head`), as other Unix commands do.
process.stdout.on("error", (error: NodeJS.ErrnoException) => {
  if (error.code === "EPIPE") process.exit(0);
  throw error;
});

// Not awaited at the top level: the packaged command is CommonJS, which starts faster.
void runShoal(
  process.argv.slice(2),
  {
    out: process.stdout,
    err: process.stderr,
    input: () => process.stdin,
    env: process.env,
    now: () => Date.now(),
  },
  abort.signal,
).then((code) => {
  process.exitCode = code;
});
