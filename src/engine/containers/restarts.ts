/**
 * Implements Docker's restart policies for standalone containers, which decide whether and when a
 * container restarts after it exits.
 */
import type { Container } from "../../model/container.ts";

/** The delay before the first restart. It doubles with each consecutive restart. */
const initialDelayMs = 100;
const delayMsMax = 60_000;
/** The backoff resets after a container has run for this long. */
const backoffResetMs = 10_000;

export interface RunResult {
  readonly exitCode: number;
  readonly ranMs: number;
  /** The delay that preceded this run, or 0 if the container was started manually. */
  readonly waitedMs: number;
}

/** Returns the delay before the next start, or null if the container should not restart. */
export function restartDelayMs(
  { host: hostConfig, restartCount = 0, stoppedByUser = false }: Container,
  { exitCode, ranMs, waitedMs }: RunResult,
): number | null {
  if (hostConfig === undefined || stoppedByUser) return null;
  const { name, maximumRetryCount: retriesMax } = hostConfig.restart;
  const shouldRestart =
    name === "always" ||
    name === "unless-stopped" ||
    (name === "on-failure" && exitCode !== 0 && (retriesMax === 0 || restartCount < retriesMax));
  if (!shouldRestart) return null;
  return nextDelayMs(ranMs >= backoffResetMs ? 0 : waitedMs);
}

/** Returns the backoff delay that follows `previousDelayMs`. */
export function nextDelayMs(previousDelayMs: number): number {
  return previousDelayMs === 0 ? initialDelayMs : Math.min(2 * previousDelayMs, delayMsMax);
}

/** Returns true if a stopped container should be started when the daemon starts. */
export function startsWithDaemon({
  host: hostConfig,
  startedAt,
  restarting = false,
  stoppedByUser = false,
}: Container): boolean {
  // A container that has never run is not started automatically.
  if (hostConfig === undefined || startedAt === null) return false;
  if (hostConfig.restart.name === "always") return true;
  return restarting || (hostConfig.restart.name === "unless-stopped" && !stoppedByUser);
}
