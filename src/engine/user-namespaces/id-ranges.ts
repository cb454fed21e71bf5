/** Selects the range of host IDs for an owner, such as a stack. */
import { createHash } from "node:crypto";
import { idsPerNamespace } from "../../model/user-namespace.ts";

/** Neither useradd nor systemd assigns IDs from here on (systemd's UIDS-GIDS.md). */
const firstHostId = 0x7000_0000;
/**
 * @limit Containers: Stacks with a user namespace that have containers on one node. The task is
 * rejected.
 *
 * The ranges end below 2^31, because some programs treat an ID as a signed number.
 */
export const rangesMax: number = 4094;

export interface ReservedIds {
  readonly start: number;
  readonly count: number;
}
/** The maps give the first host ID of each owner. */
export interface RangeUse {
  /** The earlier choices, least recently used first. */
  readonly remembered: ReadonlyMap<string, number>;
  /** The ranges of the node's containers. */
  readonly inUse: ReadonlyMap<string, number>;
  /** The IDs of the host's accounts, and their subordinate IDs. */
  readonly reserved: readonly ReservedIds[];
}

/**
 * Returns the first host ID for `owner`, or null if no range is free. The search starts at a hash of
 * the name, so an owner usually has the same IDs on all nodes. A range that another owner has had
 * is the last choice, because files in bind mounts can still have its IDs.
 */
export function selectRange(
  owner: string,
  { remembered, inUse, reserved }: RangeUse,
): number | null {
  const current = inUse.get(owner);
  if (current !== undefined) return current;
  const taken = new Set(inUse.values());
  const nearby = reserved.filter(({ start, count }) => start + count > firstHostId);
  const isFree = (id: number) =>
    isRangeStart(id) &&
    !taken.has(id) &&
    !nearby.some(({ start, count }) => start < id + idsPerNamespace && id < start + count);
  const earlier = remembered.get(owner);
  if (earlier !== undefined && isFree(earlier)) return earlier;
  const used = new Set(remembered.values());
  const hash = createHash("sha256").update(owner).digest().readUInt32BE();
  for (let step = 0; step < rangesMax; step++) {
    const id = firstHostId + ((hash + step) % rangesMax) * idsPerNamespace;
    if (!used.has(id) && isFree(id)) return id;
  }
  return [...used].find(isFree) ?? null;
}

function isRangeStart(id: number): boolean {
  const index = (id - firstHostId) / idsPerNamespace;
  return Number.isInteger(index) && index >= 0 && index < rangesMax;
}
