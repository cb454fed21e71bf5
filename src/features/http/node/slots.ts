/**
 * Assigns groups of tasks to backend slots. HAProxy cannot add a backend without a reload, so its
 * configuration has a pool of empty ones.
 */
import { slotsMin } from "./limits.ts";

export interface Slots {
  readonly count: number;
  /** The slot that was assigned last. A freed slot is reused as late as possible. */
  readonly cursor: number;
  readonly assigned: Readonly<Record<string, number>>;
}

export const noSlots: Slots = { count: slotsMin, cursor: 0, assigned: {} };

/** Returns `before` itself if it already has exactly these groups. */
export function assignSlots(before: Slots, groups: readonly string[]): Slots {
  const added = groups.filter((group) => before.assigned[group] === undefined);
  // A slot that this change frees is still the target of its route, until the change is applied.
  const taken = new Set(Object.values(before.assigned));
  if (added.length === 0 && groups.length === taken.size) return before;
  let { count, cursor } = before;
  while (taken.size + added.length > 0.75 * count) count *= 2;
  const next = () => {
    do cursor = (cursor + 1) % count;
    while (taken.has(cursor));
    taken.add(cursor);
    return cursor;
  };
  const assigned = groups.map((group) => [group, before.assigned[group] ?? next()] as const);
  return { count, cursor, assigned: Object.fromEntries(assigned) };
}

/** Each slot has a backend that speaks HTTP/1.1 to its tasks, and one that speaks HTTP/2 for gRPC. */
export function backendName(slot: number, isGrpc = false): string {
  return `b${slot}${isGrpc ? grpcSuffix : ""}`;
}

export const grpcSuffix = "g";

/** The backend for the requests that wake a service, and wait for its task. */
export const wakingBackend = "waking";
