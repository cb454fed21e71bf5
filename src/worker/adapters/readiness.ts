/** Runs the process that watches a container's readiness. */
import { spawn } from "node:child_process";
import { onLines } from "../../io/programs/lines.ts";

const restartDelayMs = 1_000;

/**
 * Runs the core with `args` until `signal` aborts, and restarts it if it exits. `onChange` receives
 * null when the container becomes ready, and otherwise the reason why it is not. The process also
 * exits with the daemon, because its standard input closes.
 */
export function watchReadiness(
  corePath: string,
  args: readonly string[],
  onChange: (reason: string | null) => void,
  signal: AbortSignal,
): void {
  if (signal.aborted) return;
  const child = spawn(corePath, args, { signal, killSignal: "SIGKILL", stdio: "pipe" });
  // A probe that cannot run says nothing about the container, so the last result stays.
  child.on("error", () => {});
  child.once("close", () => {
    setTimeout(() => watchReadiness(corePath, args, onChange, signal), restartDelayMs).unref();
  });
  child.stderr?.resume();
  if (!child.stdout) return;
  onLines(child.stdout, (line) => {
    if (!signal.aborted) onChange(line || null);
  });
}
