/**
 * Tells which of restic's snapshots are backups. A snapshot is unconfirmed until it is known to be
 * consistent, so that a crash or an interrupted pause never leaves one that a restore would select.
 * It is confirmed by new tags. If another lock prevents that, a second snapshot confirms it.
 */
import type { InstantMs } from "../../../../lib/clock.ts";
import { type BackupSnapshot, sortSnapshots } from "../../model/backup-snapshot.ts";
import { readSnapshot, readTag } from "../../model/backup-tags.ts";
import type { ResticListing, ResticSnapshot } from "./restic.ts";

export const completeTag = "shoal";
export const unconfirmedTag = "shoal-unconfirmed";
/** An earlier release uses this tag instead, and removes all its snapshots with it. */
const incompleteTag = "shoal-incomplete";
const confirmsKey = "shoal-confirms";
/** restic 0.14 reports only this many digits of a new snapshot's ID. */
const shortIdDigits = 8;

export interface SnapshotList {
  /** The snapshots that can be restored, oldest first. */
  readonly complete: readonly BackupSnapshot[];
  /** First passes, failed backups, and confirmations whose snapshots are gone. */
  readonly leftovers: readonly BackupSnapshot[];
  /** The ID of the snapshot that confirms a complete one, by the ID of the latter. */
  readonly confirmations: ReadonlyMap<string, string>;
}

export function confirmationTag(id: string): string {
  return `${confirmsKey}=${id.slice(0, shortIdDigits)}`;
}

export function readSnapshotList({ all, isPartial }: ResticListing): SnapshotList {
  const unused = new Map(
    all.flatMap((snapshot) => {
      const shortId = readTag(snapshot.tags ?? [], confirmsKey);
      return shortId === null ? [] : [[shortId, snapshot] as const];
    }),
  );
  const confirmed: BackupSnapshot[] = [];
  const leftovers: BackupSnapshot[] = [];
  const confirmations = new Map<string, string>();
  for (const snapshot of all) {
    const { id, tags = [] } = snapshot;
    const confirmation = unused.get(id.slice(0, shortIdDigits));
    if (tags.includes(completeTag)) {
      confirmed.push(read(snapshot));
    } else if (confirmation !== undefined) {
      confirmed.push(read({ ...snapshot, tags: confirmation.tags ?? [] }));
      confirmations.set(id, confirmation.id);
      unused.delete(id.slice(0, shortIdDigits));
    } else if (tags.includes(unconfirmedTag) || tags.includes(incompleteTag)) {
      leftovers.push(read(snapshot));
    }
  }
  const complete = sortSnapshots(confirmed);
  // The snapshot that could not be read may be a confirmation, or have one.
  if (isPartial) return { complete, leftovers: [], confirmations };
  return { complete, leftovers: [...leftovers, ...[...unused.values()].map(read)], confirmations };
}

function read({ id, time, tags = [] }: ResticSnapshot): BackupSnapshot {
  return readSnapshot(id, Date.parse(time) as InstantMs, tags);
}
