/** Polls a swarm whose managers restart meanwhile, and prints what it waits for. */

import { ShoalError } from "../lib/errors.ts";
import { type Cli, printLine } from "./cli.ts";
import { DaemonError } from "./client.ts";
import { pauseOrAbort } from "./output/progress.ts";

const pollIntervalMs = 1_000;
const requestMsMax = 30_000;

/** Returns the signal for one request, which must not hang on a manager that has lost power. */
export function limitRequest(cli: Pick<Cli, "signal">): AbortSignal {
  return AbortSignal.any([cli.signal, AbortSignal.timeout(requestMsMax)]);
}

/** Returns true for the errors of a manager that restarts, or of a swarm that elects a leader. */
export function isTransient(error: unknown): boolean {
  if (error instanceof DaemonError) return error.status >= 500 && error.status !== 501;
  if (error instanceof ShoalError) return error.code === "unavailable";
  // A response that is cut off ends with one of these.
  return ["ECONNRESET", "ABORT_ERR"].includes((error as NodeJS.ErrnoException).code ?? "");
}

/** Returns a handler that turns a response with this status into null. */
export function ignoreStatus(status: number): (error: unknown) => null {
  return (error) => {
    if (error instanceof DaemonError && error.status === status) return null;
    throw error;
  };
}

/** Repeats a request while its errors are transient, and throws the last one after `timeoutMs`. */
export async function retry<T>(cli: Cli, timeoutMs: number, request: () => Promise<T>): Promise<T> {
  const deadline = cli.now() + timeoutMs;
  for (;;) {
    try {
      return await request();
    } catch (error) {
      if (!isTransient(error) || cli.now() >= deadline) throw error;
    }
    await pause(cli);
  }
}

/** Throws after Ctrl-C. */
export async function pause(cli: Cli): Promise<void> {
  await pauseOrAbort(pollIntervalMs, cli.signal);
  cli.signal.throwIfAborted();
}

/**
 * Calls `check` until it returns null, and prints each new reason that it returns instead. Returns
 * the last reason if that takes longer than `timeoutMs`. Throws after Ctrl-C.
 */
export async function pollUntil(
  cli: Cli,
  timeoutMs: number,
  check: () => Promise<string | null>,
): Promise<string | null> {
  const deadline = cli.now() + timeoutMs;
  for (let lastReason = ""; ;) {
    const reason = await check().catch((error: unknown) => {
      cli.signal.throwIfAborted();
      if (!isTransient(error)) throw error;
      return `the manager at ${cli.engine().endpoint.host} does not respond, or has no leader`;
    });
    if (reason === null || cli.now() >= deadline) return reason;
    if (reason !== lastReason && reason !== "") printLine(cli, `  waiting: ${reason}`);
    lastReason = reason;
    await pause(cli);
  }
}
