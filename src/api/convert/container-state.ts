/** Formats the state of a container as Docker does. See daemon/container/state.go in moby. */

import type { InstantMs } from "../../lib/clock.ts";
import { toGoErrorText } from "../../lib/go-errors.ts";
import type { Container, ContainerHealth } from "../../model/container.ts";
import { formatTime, humanDuration } from "./time.ts";

/**
 * Returns whether the container is running or waiting to restart. `docker ps` lists such containers
 * by default.
 */
export function isActive({ state, restarting = false }: Container): boolean {
  return state === "running" || restarting;
}

/** Returns Docker's name for the container's state. */
export function getStatus({ state, paused, restarting = false }: Container): string {
  if (restarting) return "restarting";
  return state === "running" && paused ? "paused" : state;
}

/** Returns the text for the STATUS column of `docker ps`. */
export function statusText(container: Container, now: InstantMs): string {
  const ago = `${humanDuration(now - (container.finishedAt ?? now))} ago`;
  if (container.restarting) return `Restarting (${container.exitCode}) ${ago}`;
  switch (container.state) {
    case "created":
      return "Created";
    case "running":
      return `Up ${humanDuration(now - (container.startedAt ?? now))}${container.paused ? " (Paused)" : healthText(container)}`;
    case "exited":
      return `Exited (${container.exitCode}) ${ago}`;
    case "dead":
      return "Dead";
    default:
      return container.state satisfies never;
  }
}

/** Returns the `State` field of an inspected container. */
export function writeState(container: Container): object {
  return {
    Status: getStatus(container),
    Running: isActive(container),
    Paused: container.paused,
    Restarting: container.restarting ?? false,
    OOMKilled: container.oomKilled,
    Dead: container.state === "dead",
    Pid: container.state === "running" ? container.pid : 0,
    ExitCode: container.exitCode,
    Error: toGoErrorText(container.error),
    StartedAt: formatTime(container.startedAt),
    FinishedAt: formatTime(container.finishedAt),
    ...(container.health !== null && { Health: writeHealthState(container, container.health) }),
  };
}

/** Returns the suffix that follows the uptime, such as `(healthy)` or `(health: starting)`. */
function healthText({ health }: Container): string {
  if (health === null) return "";
  return health.status === "starting" ? " (health: starting)" : ` (${health.status})`;
}

/**
 * Returns the health status. As in Docker, a stopped or paused container with a health check is
 * unhealthy.
 */
export function getHealthStatus({ health, state, paused }: Container): string {
  if (health === null) return "none";
  return state === "running" && !paused ? health.status : "unhealthy";
}

function writeHealthState(container: Container, health: ContainerHealth): object {
  return {
    Status: getHealthStatus(container),
    FailingStreak: health.failingStreak,
    Log: health.results.map((result) => ({
      Start: formatTime(result.startedAtMs as InstantMs),
      End: formatTime(result.endedAtMs as InstantMs),
      ExitCode: result.exitCode,
      Output: result.output,
    })),
  };
}
