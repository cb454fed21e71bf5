/** The sleep of a service, as the API and `shoal service explain` show it. */
import type { Service } from "../../../model/service.ts";
import { isAsleep } from "../../../model/sleep.ts";

/** The leader's view of a service that can sleep and is awake. */
export interface Wakefulness {
  readonly idleMs: number;
  /** Why the last attempt to sleep has failed. It completes "It stays awake, because ...". */
  readonly obstacle: string | null;
}

export interface SleepJson {
  readonly IsAsleep: boolean;
  /** The value of `shoal.sleep.after`. */
  readonly AfterSeconds: number;
  /** The time since the last client. Null while the service sleeps, or if the leader did not answer. */
  readonly IdleSeconds: number | null;
  readonly Obstacle: string | null;
  readonly LastWake: { readonly Time: string; readonly Cause: string } | null;
}

export function describeSleep(
  service: Service,
  afterMs: number,
  wakefulness: Wakefulness | null,
): SleepJson {
  const { lastWake } = service;
  return {
    IsAsleep: isAsleep(service),
    AfterSeconds: Math.round(afterMs / 1_000),
    IdleSeconds: wakefulness && Math.floor(wakefulness.idleMs / 1_000),
    Obstacle: wakefulness?.obstacle ?? null,
    LastWake: lastWake
      ? { Time: new Date(lastWake.at).toISOString(), Cause: lastWake.cause }
      : null,
  };
}

/** Returns the phrase that says when the service sleeps or wakes. */
export function formatSleep({ IsAsleep, AfterSeconds, IdleSeconds, Obstacle }: SleepJson): string {
  if (IsAsleep) return "asleep";
  if (Obstacle !== null)
    return `idle for ${IdleSeconds} s, but it stays awake, because ${Obstacle}`;
  const last = IdleSeconds === null ? "" : `; it was last in use ${IdleSeconds} s ago`;
  return `it sleeps after ${AfterSeconds} s without a client${last}`;
}
