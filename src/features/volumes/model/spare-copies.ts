/** Chooses among the complete copies that nodes find on their disks. */
import type { InstantMs } from "../../../lib/clock.ts";
import type { CopyOrder, Volume } from "../../../model/volume.ts";
import { compareOrder } from "./copies.ts";

/** The maximum number of spare copies of one volume that a node reports. */
export const reportedSparesMax = 16;

export interface FoundSpare {
  readonly copyId: string;
  readonly takenAt: InstantMs;
  /** Absent if an earlier release made the copy. */
  readonly order?: StoredOrder | undefined;
}

/** The position of a copy in the history of the managed volume `volumeId`. */
export type StoredOrder = CopyOrder & { readonly volumeId: string };

/** Returns the position of a copy that is not in use, from its record. */
export function readStoredOrder(
  { history }: Pick<Volume, "history">,
  isRetired: boolean,
): StoredOrder | undefined {
  if (history === undefined) return undefined;
  const { volumeId, generation, epoch = 0 } = history;
  // The source of a move was the valid copy until its generation ended.
  const index = isRetired ? Number.MAX_SAFE_INTEGER : history.index;
  return index === undefined ? undefined : { volumeId, epoch, generation, index };
}

/**
 * Returns the copy with the newest data. The copies of another volume with the same name count only
 * if there are no others. Only a copy without an order is compared by its time.
 */
export function chooseNewestSpare<S extends FoundSpare>(
  spares: readonly S[],
  volumeId: string | undefined,
): S | undefined {
  const own = spares.filter(({ order }) => order === undefined || order.volumeId === volumeId);
  const candidates = own.length > 0 ? own : spares;
  const [ordered] = candidates
    .flatMap((spare) => (spare.order === undefined ? [] : [{ spare, order: spare.order }]))
    .sort((a, b) => compareOrder(b.order, a.order));
  const unordered = candidates.filter(({ order }) => order === undefined);
  return [...(ordered ? [ordered.spare] : []), ...unordered].sort(
    (a, b) => b.takenAt - a.takenAt,
  )[0];
}

/** Returns the fields of a node's probe for its spare copies of one name. */
export function describeSpares(found: readonly FoundSpare[]): {
  readonly spare: FoundSpare | undefined;
  readonly spares: readonly FoundSpare[];
} {
  const noOrder = { epoch: 0, generation: 0, index: 0 };
  const spares = found
    .toSorted((a, b) => compareOrder(b.order ?? noOrder, a.order ?? noOrder))
    .slice(0, reportedSparesMax);
  return { spare: chooseNewestSpare(spares, undefined), spares };
}
