/** Converts a container's exit into the fields of its record and its events. */
import type { InstantMs } from "../../lib/clock.ts";
import type { Container } from "../../model/container.ts";
import type { NativeContainer, NativeExit } from "../../wire/native.ts";
import type { ContainerExit } from "./table.ts";

/** The error of a container that its monitor stopped because its lease was not renewed. */
export const leaseExpiredError = "lease expired: the node could not renew it with the managers";

/** Returns the changes to a container's record for an exit that the core reported. */
export function toExitedFields(exit: NativeExit): Partial<Container> {
  return {
    state: "exited",
    paused: false,
    pid: 0,
    exitCode: exit.exitCode,
    oomKilled: exit.oomKilled,
    finishedAt: exit.finishedAtMs as InstantMs,
    ...(exit.leaseExpired && { error: leaseExpiredError, leaseExpired: true }),
  };
}

/** Returns the exit result that callers of `wait` receive. */
export function toContainerExit(exit: NativeExit, error: string): ContainerExit {
  return {
    exitCode: exit.exitCode,
    known: exit.exitCodeKnown,
    oomKilled: exit.oomKilled,
    ...(exit.atMemoryLimit !== undefined && { atMemoryLimit: exit.atMemoryLimit }),
    finishedAt: exit.finishedAtMs as InstantMs,
    error: exit.leaseExpired ? leaseExpiredError : error,
    ...(exit.leaseExpired && { leaseExpired: true }),
  };
}

/** Returns the duration of the container's last run. */
export function runDurationMs({ startedAt, finishedAt }: Container): number {
  return startedAt === null || finishedAt === null ? 0 : Math.max(0, finishedAt - startedAt);
}

/** Returns the attributes of the `die` event. */
export function dieAttributes(container: Container): Readonly<Record<string, string>> {
  return {
    exitCode: String(container.exitCode),
    execDuration: String(Math.floor(runDurationMs(container) / 1_000)),
  };
}

/**
 * Returns a substitute exit for a running container that has disappeared, because the host rebooted
 * or the core lost its records.
 */
export function lostExit(now: InstantMs): NativeExit {
  return {
    exitCode: 137,
    exitCodeKnown: false,
    signal: null,
    oomKilled: false,
    finishedAtMs: now,
  };
}

/**
 * Returns the start time of a container that the core reports as running. The recorded time is kept
 * if it belongs to this run, because clients interpret a changed `StartedAt` as a restart.
 */
export function getStartTime({ startedAt }: Container, running: NativeContainer): InstantMs {
  if (startedAt !== null && startedAt >= running.createdAtMs) return startedAt;
  return (running.startedAtMs ?? running.createdAtMs) as InstantMs;
}
