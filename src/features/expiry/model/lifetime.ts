/**
 * The lifetime of a stack: its end date, and then the progress of its removal. A permanent stack has
 * one only while `shoal stack rm --volumes` removes it.
 */
import { type InstantMs, nsPerMs } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { longDurationNs } from "../../../lib/go-duration.ts";
import type { Stored } from "../../../model/stored.ts";

export type LifetimeState =
  | "expiring"
  /** The stack no longer expires. The nodes remove the row's ID from its volumes. */
  | "permanent"
  /** The leader removes the stack's rows. No user can write to the stack. */
  | "removing"
  /** The rows are gone and the name is free. The nodes delete their volumes and images. */
  | "removed";

/** The nodes store the row's ID with each volume that they create for an expiring stack. */
export interface StackLifetime extends Stored {
  readonly stack: string;
  readonly state: LifetimeState;
  /** Null for the removal of a permanent stack. */
  readonly expiry: Expiry | null;
  /** Null until the removal begins. */
  readonly removal: Removal | null;
  /** The nodes that have yet to do their part of the state `permanent` or `removed`. */
  readonly nodeIds: readonly string[];
}

export interface Expiry {
  readonly periodMs: number;
  readonly expiresAt: InstantMs;
  /**
   * Set until the leader, on a trusted clock, has postponed `expiresAt`. With `clock`, the leader's
   * clock has jumped. With `date`, the date comes from such a clock or from a backup of the swarm.
   */
  readonly doubt?: "clock" | "date" | undefined;
  /** The Raft index at which a user removed the last service. Later objects are another stack's. */
  readonly emptiedVersion?: number | undefined;
}

export interface Removal {
  /** The user who has asked for the removal, or null if the stack has expired. */
  readonly userName: string | null;
  /** False if the volumes under the stack's name are those of a stack that was removed earlier. */
  readonly deletesVolumes: boolean;
  /** The host names of the stack's routes. */
  readonly hostNames: readonly string[];
  /** The copies of the managed volumes whose rows have been removed. */
  readonly copyIds: readonly string[];
  /** The names of the volumes to delete, as far as the managers know them. Only reports use it. */
  readonly volumeNames: readonly string[];
  /** The names of the volumes that no node may delete. */
  readonly keptVolumes: readonly string[];
  /** The images of its services and revisions. A node deletes those that it has fetched and nothing needs. */
  readonly images?: readonly string[];
  /** The patterns whose build cache no other stack that expires still shares. */
  readonly cacheScopes?: readonly string[];
  readonly outcomes: readonly Outcome[];
  /** The number of outcomes that did not fit. */
  readonly omittedCount: number;
}

/** What a removal has done with one object. */
export interface Outcome {
  readonly kind: "service" | "secret" | "config" | "network" | "volume" | "image";
  readonly name: string;
  /** The hostname of the node, for an object that the node has reported. */
  readonly node?: string | undefined;
  /** Why the object was kept. It is absent if the object was removed. */
  readonly reason?: string | undefined;
  /** True if the stack created the object, so that someone has to remove it later. */
  readonly isLeftOver?: true | undefined;
}

/** @limit Stacks and revisions: Shortest period of a stack that expires, in milliseconds. */
export const periodMsMin = 60_000;
/** @limit Stacks and revisions: Longest period of a stack that expires, in milliseconds. */
export const periodMsMax: number = 3_650 * 24 * 3_600_000;
/** @limit Stacks and revisions: Stacks that expire or are being removed. A further one is refused. */
export const lifetimesMax = 2_000;
/** @limit Stacks and revisions: Objects that the removal of a stack reports. It removes the others too. */
export const outcomesMax = 200;
/** @limit Stacks and revisions: Time after a clock jump or a restore in which no stack expires, in milliseconds. */
export const doubtMs = 3_600_000;
/** @limit Stacks and revisions: Warning about what an expired stack has left, in milliseconds. */
export const leftoverWarningMs: number = 7 * 24 * 3_600_000;

/** Returns true if the row stands for the stack that has its name now. */
export function isCurrent({ state }: StackLifetime): boolean {
  return state === "expiring" || state === "removing";
}

/** Returns true if the other row was first written during this lifetime. */
export function wasCreatedDuring({ meta }: StackLifetime, row: Stored): boolean {
  return (row.meta.createdVersion ?? 0) > (meta.createdVersion ?? meta.version);
}

export function isNamedInStack(name: string, stack: string): boolean {
  return name.startsWith(`${stack}_`);
}

export function isKept({ reason }: Outcome): boolean {
  return reason !== undefined;
}

/** Returns the removal with further outcomes. Those that do not fit are counted, the removed ones first. */
export function withOutcomes(removal: Removal, added: readonly Outcome[]): Removal {
  const all = [...removal.outcomes, ...added];
  const byValue = all.toSorted((a, b) => Number(isKept(b)) - Number(isKept(a)));
  const fitting = new Set(byValue.slice(0, outcomesMax));
  const outcomes = all.filter((outcome) => fitting.has(outcome));
  return { ...removal, outcomes, omittedCount: removal.omittedCount + all.length - fitting.size };
}

/** What a deployment asks for: a period in milliseconds, no end date, or null for no change. */
export type ExpiryRequest = number | "never" | null;

/** Parses the value of `--expires`. Throws ShoalError("invalid"). */
export function parseExpiry(text: string): Exclude<ExpiryRequest, null> {
  if (text === "never") return text;
  const periodMs = Math.round((longDurationNs(text) ?? 0) / nsPerMs);
  if (periodMs >= periodMsMin && periodMs <= periodMsMax) return periodMs;
  throw failure(
    "invalid",
    `invalid value ${JSON.stringify(text.slice(0, 100))} for --expires: expected a duration from 1 minute to 3650 days, such as 12h, 7d, or 180d for six months, or never`,
  );
}
