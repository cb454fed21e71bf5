/** Checks that the running daemon answers requests. */
import { get } from "node:http";

const pingTimeoutMs = 20_000;

/** Returns null if the socket cannot be opened, which says nothing about the daemon's health. */
export function pingDaemon(
  socketPath: string,
  timeoutMs: number = pingTimeoutMs,
): Promise<boolean | null> {
  return new Promise((resolve) => {
    const signal = AbortSignal.timeout(timeoutMs);
    const request = get({ socketPath, path: "/_ping", agent: false, signal }, () => {
      resolve(true);
      request.destroy();
    });
    request.on("error", () => resolve(signal.aborted ? false : null));
  });
}
