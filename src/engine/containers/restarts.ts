/** Restart policies of containers that users make, in docker's ways: whether a container starts again after its end, and when. */
import type { Container } from "../../model/container.ts";

/** Wait before the first restart in a row, in milliseconds; each further one doubles it. */
const firstWaitMs = 100;
const waitMsMax = 60_000;
/** A container that ran this long, in milliseconds, has worked: its waits begin anew. */
const steadyMs = 10_000;

export interface RunEnd {
  readonly exitCode: number;
  readonly ranMs: number;
  /** Wait before this run; 0: somebody started it by hand. */
  readonly waitedMs: number;
}

/** How long to wait before the next start, in milliseconds; null: the container stays as it is. */
export function restartWaitMs(
  { host, restartCount = 0, stoppedByUser = false }: Container,
  { exitCode, ranMs, waitedMs }: RunEnd,
): number | null {
  if (host === undefined || stoppedByUser) return null;
  const { name, maximumRetryCount: most } = host.restart;
  const wanted =
    name === "always" ||
    name === "unless-stopped" ||
    (name === "on-failure" && exitCode !== 0 && (most === 0 || restartCount < most));
  if (!wanted) return null;
  return nextWaitMs(ranMs >= steadyMs ? 0 : waitedMs);
}

/** The wait that follows one of `waitedMs`. */
export function nextWaitMs(waitedMs: number): number {
  return waitedMs === 0 ? firstWaitMs : Math.min(2 * waitedMs, waitMsMax);
}

/** Whether a container that does not run is started when the daemon has started. */
export function startsWithDaemon({
  host,
  startedAt,
  restarting = false,
  stoppedByUser = false,
}: Container): boolean {
  // One that was only created waits for its first start.
  if (host === undefined || startedAt === null) return false;
  if (host.restart.name === "always") return true;
  return restarting || (host.restart.name === "unless-stopped" && !stoppedByUser);
}
