/**
 * The copies that a managed volume has beside its valid one. They are ordered by their position in
 * the volume's history, and their times are only shown.
 */
import type { InstantMs } from "../../../lib/clock.ts";
import type { CopyOrder } from "../../../model/volume.ts";

/** One copy of a volume's data on one node. */
export interface VolumeCopy {
  readonly nodeId: string;
  readonly copyId: string;
}

/** A volume has at most one copy in each of the first three roles. */
export type CopyRole =
  /** The last complete copy of `shoal.volume.standby`. It can be promoted. */
  | "standby"
  /** The copy that the next or current standby run updates. It then swaps roles with the standby copy. */
  | "next-standby"
  /** The copy that the last move left on its source, or that a recovery found. It can be promoted. */
  | "fallback"
  /** The source of a move, until its node has set it aside. The valid copy has all of its data. */
  | "moved"
  /** A copy that may have writes that the valid one lacks, until its node has made it a kept copy. */
  | "replaced"
  /** A fallback whose time is over, until its node has deleted it. */
  | "expired";

export interface ListedCopy extends VolumeCopy {
  readonly role: CopyRole;
  readonly order: CopyOrder;
  /** The copy has the writes before this time. It is 0 if an earlier release recorded none. */
  readonly takenAt: InstantMs;
  /** See `DataAge`. */
  readonly steps?: readonly string[] | undefined;
}

interface WithCopies {
  readonly copies: readonly ListedCopy[];
}

/** Sorts the copy with the oldest data first. */
export function compareOrder(a: CopyOrder, b: CopyOrder): number {
  return a.epoch - b.epoch || a.generation - b.generation || a.index - b.index;
}

export function findCopy({ copies }: WithCopies, role: CopyRole): ListedCopy | undefined {
  return copies.find((copy) => copy.role === role);
}

export function withoutRoles(
  { copies }: WithCopies,
  ...roles: readonly CopyRole[]
): readonly ListedCopy[] {
  return copies.filter(({ role }) => !roles.includes(role));
}

export function isStandbyCopy({ role }: ListedCopy): boolean {
  return role === "standby" || role === "next-standby";
}

/** Returns the copies that their nodes still have to set aside or delete. */
export function listOldCopies(volume: WithCopies): readonly ListedCopy[] {
  return withoutRoles(volume, "standby", "next-standby", "fallback");
}

/** Returns the newest complete copy that could replace a lost one, or null. */
export function findSpareCopy({ copies }: WithCopies): ListedCopy | null {
  const spares = copies.filter(({ role }) => role === "standby" || role === "fallback");
  return spares.sort((a, b) => compareOrder(b.order, a.order))[0] ?? null;
}

/** Returns true if the node has or receives a standby copy, and therefore keeps the services' images. */
export function isStandbyNode({ copies }: WithCopies, nodeId: string): boolean {
  return copies.some((copy) => isStandbyCopy(copy) && copy.nodeId === nodeId);
}

/** Makes `complete` the standby copy. The next run updates the previous one. */
export function withStandbyCopy(
  { copies }: WithCopies,
  complete: Omit<ListedCopy, "role">,
): readonly ListedCopy[] {
  const previous = copies.find((copy) => isStandbyCopy(copy) && copy.copyId !== complete.copyId);
  return [
    ...copies.filter((copy) => !isStandbyCopy(copy)),
    ...(previous === undefined ? [] : [{ ...previous, role: "next-standby" } as const]),
    { ...complete, role: "standby" },
  ];
}
