/** The state of a container in docker's words (moby daemon/container/state.go). */

import type { InstantMs } from "../../lib/clock.ts";
import { toGoErrorText } from "../../lib/go-errors.ts";
import type { Container, ContainerHealth } from "../../model/container.ts";
import { humanDuration, timeText } from "./time.ts";

/** True while `docker ps` lists it: it runs, or starts again soon. */
export function isActive({ state, restarting = false }: Container): boolean {
  return state === "running" || restarting;
}

/** Docker's word for the state. */
export function statusOf({ state, paused, restarting = false }: Container): string {
  if (restarting) return "restarting";
  return state === "running" && paused ? "paused" : state;
}

/** The text that `docker ps` shows. */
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

/** `State` of an inspected container. */
export function writeState(container: Container): object {
  return {
    Status: statusOf(container),
    Running: isActive(container),
    Paused: container.paused,
    Restarting: container.restarting ?? false,
    OOMKilled: container.oomKilled,
    Dead: container.state === "dead",
    Pid: container.state === "running" ? container.pid : 0,
    ExitCode: container.exitCode,
    Error: toGoErrorText(container.error),
    StartedAt: timeText(container.startedAt),
    FinishedAt: timeText(container.finishedAt),
    ...(container.health !== null && { Health: writeHealthState(container, container.health) }),
  };
}

/** As docker says it behind the time: `(healthy)`, `(health: starting)`. */
function healthText({ health }: Container): string {
  if (health === null) return "";
  return health.status === "starting" ? " (health: starting)" : ` (${health.status})`;
}

/** As in Docker, a container whose checks do not run, because it is stopped or paused, is unhealthy. */
export function healthStatusOf({ health, state, paused }: Container): string {
  if (health === null) return "none";
  return state === "running" && !paused ? health.status : "unhealthy";
}

function writeHealthState(container: Container, health: ContainerHealth): object {
  return {
    Status: healthStatusOf(container),
    FailingStreak: health.failingStreak,
    Log: health.results.map((result) => ({
      Start: timeText(result.startedAtMs as InstantMs),
      End: timeText(result.endedAtMs as InstantMs),
      ExitCode: result.exitCode,
      Output: result.output,
    })),
  };
}
