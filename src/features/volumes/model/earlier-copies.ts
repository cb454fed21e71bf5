/**
 * Releases up to 5d212bb8 keep a volume's copies in three fields, and their managers may lead during
 * an upgrade. Each write therefore also stores those fields. If they differ from what this release
 * wrote, such a manager has changed them, and the list is made from them again.
 */
import type { InstantMs } from "../../../lib/clock.ts";
import { isDeepEqual } from "../../../lib/deep-equal.ts";
import { findCopy, type ListedCopy, listOldCopies, type VolumeCopy } from "./copies.ts";
import { type ManagedVolume, noStandbyRuns, type StandbyRuns } from "./managed-volume.ts";

type Row = Pick<ManagedVolume, "copies" | "standbyRuns" | "generation" | "epoch">;
type DatedCopy = VolumeCopy & { readonly takenAt: InstantMs };

interface OldCopy extends VolumeCopy {
  readonly isMoved: boolean;
  readonly movedAt?: InstantMs | undefined;
  readonly isExpired?: boolean | undefined;
}

export interface EarlierFields {
  readonly oldCopies: readonly OldCopy[];
  readonly standby:
    | (StandbyRuns & { readonly complete: DatedCopy | null; readonly spare: VolumeCopy | null })
    | null;
  readonly fallback?: DatedCopy | undefined;
}

/** Returns the row with the fields that earlier releases read. */
export function withEarlierFields<V extends Row>(volume: V): V & EarlierFields {
  const [complete, spare, fallback] = (["standby", "next-standby", "fallback"] as const).map(
    (role) => findCopy(volume, role),
  );
  const toDated = ({ nodeId, copyId, takenAt }: ListedCopy) => ({ nodeId, copyId, takenAt });
  const hasStandby = complete || spare || !isDeepEqual(volume.standbyRuns, noStandbyRuns);
  const standby = {
    ...volume.standbyRuns,
    complete: complete ? toDated(complete) : null,
    spare: spare ? { nodeId: spare.nodeId, copyId: spare.copyId } : null,
  };
  return {
    ...volume,
    oldCopies: listOldCopies(volume).map(({ nodeId, copyId, role, takenAt }) => ({
      nodeId,
      copyId,
      isMoved: role !== "replaced",
      movedAt: takenAt || undefined,
      isExpired: role === "expired",
    })),
    standby: hasStandby ? standby : null,
    fallback: fallback && toDated(fallback),
  };
}

/** Returns the row with the changes that an earlier release has made to its copies. */
export function readEarlierFields<V extends Row>(volume: V): V {
  const stored = volume as V & Partial<EarlierFields>;
  if (stored.oldCopies === undefined) return volume;
  const earlier = stored as EarlierFields;
  const {
    complete: _complete,
    spare: _spare,
    ...runs
  } = earlier.standby ?? { ...noStandbyRuns, complete: null, spare: null };
  const selectCopies = ({ oldCopies, standby, fallback }: EarlierFields) => [
    oldCopies,
    standby?.complete ?? null,
    standby?.spare ?? null,
    fallback ?? null,
  ];
  const hasList = (volume as Partial<Row>).copies !== undefined;
  const isListCurrent =
    hasList && isDeepEqual(selectCopies(withEarlierFields(volume)), selectCopies(earlier));
  if (isListCurrent && isDeepEqual(runs, volume.standbyRuns)) return volume;
  const copies = isListCurrent ? volume.copies : listCopies(earlier, volume);
  // A user's next write must not appear to change the earlier fields.
  return withEarlierFields({ ...volume, standbyRuns: runs, copies });
}

/**
 * Those releases rewrite the times so that they show the order of the copies. The indexes are
 * negative, so that each copy that this release adds is newer.
 */
function listCopies(
  { oldCopies, standby, fallback }: EarlierFields,
  { epoch = 0, generation }: Row,
): readonly ListedCopy[] {
  const toRole = ({ isMoved, isExpired }: OldCopy) =>
    isExpired === true ? "expired" : isMoved ? "moved" : "replaced";
  type Entry = VolumeCopy & {
    readonly role: ListedCopy["role"];
    readonly takenAt?: InstantMs | undefined;
  };
  const entries: Entry[] = [
    ...(fallback ? [{ ...fallback, role: "fallback" } as const] : []),
    ...(standby?.complete ? [{ ...standby.complete, role: "standby" } as const] : []),
    ...oldCopies.map((copy): Entry => ({ ...copy, role: toRole(copy), takenAt: copy.movedAt })),
    ...(standby?.spare ? [{ ...standby.spare, role: "next-standby" } as const] : []),
  ];
  const rank = ({ takenAt }: Entry) => takenAt ?? Number.MAX_SAFE_INTEGER;
  return entries
    .sort((a, b) => rank(a) - rank(b))
    .map(({ nodeId, copyId, role, takenAt = 0 as InstantMs }, position) => {
      const order = { epoch, generation, index: position - entries.length };
      return { nodeId, copyId, role, takenAt, order };
    });
}
