/**
 * Closes a connection on which nothing happens any more. TCP alone needs 15 minutes to give up on
 * unacknowledged data, and never notices a program that hangs.
 */
import { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { failure } from "../../../../lib/errors.ts";
import { formatGoDuration } from "../../../../lib/format-duration.ts";
import { idleMsMax, pingIntervalMs, silentMsMax, watchIntervalMs } from "./limits.ts";

/**
 * Calls `findProblem` at every interval until the connection closes, and closes it with the first
 * problem. Callers count the intervals, so that a stall of this process is not held against the peer.
 */
export function watchConnection(connection: Duplex, findProblem: () => string | null): void {
  if (connection.destroyed) return;
  const timer = setInterval(() => {
    const problem = findProblem();
    if (problem !== null) connection.destroy(failure("unavailable", problem));
  }, watchIntervalMs).unref();
  connection.setMaxListeners(connection.getMaxListeners() + 1);
  connection.once("close", () => clearInterval(timer));
}

/** Closes the connection if it carries no data in either direction for `idleMsMax`. */
export function closeIfIdle(connection: Duplex): void {
  if (!(connection instanceof Socket)) return;
  const idleMs = timeUnchanged(() => connection.bytesRead + connection.bytesWritten);
  const problem = `the copy has made no progress for ${formatGoDuration(idleMsMax * 1e6)}`;
  watchConnection(connection, () => (idleMs() < idleMsMax ? null : problem));
}

/** Closes the connection if the other node neither sends data nor answers `ping` for `silentMsMax`. */
export function closeIfSilent(connection: Duplex, ping: () => Promise<unknown>): void {
  if (!(connection instanceof Socket)) return;
  let answerCount = 0;
  const silentMs = timeUnchanged(() => connection.bytesRead + answerCount);
  watchConnection(connection, () => {
    const durationMs = silentMs();
    if (durationMs >= silentMsMax) return describeSilence("the other node");
    if (durationMs === 0 || durationMs % pingIntervalMs !== 0) return null;
    // A failed ping leaves the count unchanged.
    ping().then(
      () => answerCount++,
      () => {},
    );
    return null;
  });
}

export function describeSilence(subject: string): string {
  return `${subject} has not responded for ${formatGoDuration(silentMsMax * 1e6)}`;
}

/** Returns a function to call at every interval. It returns for how long `read` has not changed. */
export function timeUnchanged(read: () => number): () => number {
  let [last, durationMs] = [read(), 0];
  return () => {
    const current = read();
    durationMs = current === last ? durationMs + watchIntervalMs : 0;
    last = current;
    return durationMs;
  };
}
