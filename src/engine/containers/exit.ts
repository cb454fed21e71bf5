/** The end of a container as its record and its events tell it. */
import type { InstantMs } from "../../lib/clock.ts";
import type { Container } from "../../model/container.ts";
import type { NativeContainer, NativeExit } from "../../wire/native.ts";
import type { ContainerExit } from "./table.ts";

/** Fields of a container's record that change with the end that the core tells. */
export function endOf(exit: NativeExit): Partial<Container> {
  return {
    state: "exited",
    paused: false,
    pid: 0,
    exitCode: exit.exitCode,
    oomKilled: exit.oomKilled,
    finishedAt: exit.finishedAtMs as InstantMs,
  };
}

/** The exit that callers of `wait` get. */
export function exitOf(exit: NativeExit, error: string): ContainerExit {
  return {
    exitCode: exit.exitCode,
    known: exit.exitCodeKnown,
    oomKilled: exit.oomKilled,
    finishedAt: exit.finishedAtMs as InstantMs,
    error,
  };
}

/** How long the last run took, in milliseconds. */
export function ranMs({ startedAt, finishedAt }: Container): number {
  return startedAt === null || finishedAt === null ? 0 : Math.max(0, finishedAt - startedAt);
}

/** Attributes of the `die` event. */
export function dieAttributes(container: Container): Readonly<Record<string, string>> {
  return {
    exitCode: String(container.exitCode),
    execDuration: String(Math.floor(ranMs(container) / 1_000)),
  };
}

/** The end of a container that ran and is gone: with the machine, or with the core's own records. */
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
 * Returns the start time of a container that the core reports as running. The recorded time is
 * kept if it belongs to this run, because clients take a changed `StartedAt` for a restart.
 */
export function getStartTime({ startedAt }: Container, running: NativeContainer): InstantMs {
  if (startedAt !== null && startedAt >= running.createdAtMs) return startedAt;
  return (running.startedAtMs ?? running.createdAtMs) as InstantMs;
}
