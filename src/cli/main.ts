/**
 * The entry point of the `shoal` command. It sets up the terminal and signal handlers, and runs the
 * command.
 */
import { runShoal } from "./program.ts";

const abort = new AbortController();
/** How long a command may take to print its final status after Ctrl-C. */
const interruptGraceMs = 1_000;
function interrupt(): void {
  if (abort.signal.aborted) process.exit(130);
  abort.abort();
  setTimeout(() => process.exit(130), interruptGraceMs).unref();
}
process.on("SIGINT", interrupt);
let outlivesReader = false;
function outliveReader(): void {
  outlivesReader = true;
  process.stderr.on("error", () => {});
}
// Exit quietly if the reader closes the pipe (`| head`), as other Unix commands do.
process.stdout.on("error", (error: NodeJS.ErrnoException) => {
  if (outlivesReader) return;
  if (error.code === "EPIPE") process.exit(0);
  throw error;
});

// Node.js exits with code 0 when nothing is left to wait for, even if the command has not finished.
process.once("beforeExit", () => {
  if (process.exitCode !== undefined) return;
  process.stderr.write(
    "shoal: The command ended before it had a result. This is a bug in Shoal.\n",
  );
  process.exitCode = 1;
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
    handleSignals(handler) {
      const signals = ["SIGINT", "SIGTERM", "SIGQUIT"];
      for (const signal of signals) process.on(signal, handler);
      process.off("SIGINT", interrupt);
      return () => {
        process.on("SIGINT", interrupt);
        for (const signal of signals) process.off(signal, handler);
      };
    },
    outliveReader,
    outliveTerminal() {
      outliveReader();
      process.on("SIGHUP", () => {});
    },
  },
  abort.signal,
).then((code) => {
  process.exitCode = code;
});
