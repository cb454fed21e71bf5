/** Checks that the running daemon answers requests, and reads its warnings. */
import { once } from "node:events";
import { get, type IncomingMessage } from "node:http";
import { json } from "node:stream/consumers";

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

/** Returns the warnings of `docker info`, or none if the daemon does not send them in time. */
export async function readDaemonWarnings(socketPath: string): Promise<readonly string[]> {
  const signal = AbortSignal.timeout(pingTimeoutMs);
  const request = get({ socketPath, path: "/info", agent: false, signal });
  // An error after the headers also fails the reading of the body.
  request.on("error", () => {});
  try {
    const [response] = (await once(request, "response")) as [IncomingMessage];
    return ((await json(response)) as { Warnings?: string[] | null }).Warnings ?? [];
  } catch {
    return [];
  }
}
