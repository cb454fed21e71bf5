/** Takes one backup: captures the volume, confirms the snapshot, and removes the obsolete ones. */

import { mountsBelow } from "../../../../io/files/mount.ts";
import { realpath, requireResponsive } from "../../../../io/user-paths/user-paths.ts";
import { command, say } from "../../../../lib/advice.ts";
import { errorMessage, failure } from "../../../../lib/errors.ts";
import { findExpiredSnapshots } from "../../model/backup-expiry.ts";
import { isOwnSnapshot, isRemovableSnapshot } from "../../model/backup-owner.ts";
import type { BackupSnapshot } from "../../model/backup-snapshot.ts";
import { writeOriginTags } from "../../model/backup-tags.ts";
import type { BackupRequest, BackupResult } from "../backup-store.ts";
import { type Capture, captureVolume } from "./capture.ts";
import type { Restic, ResticListing } from "./restic.ts";
import { hasResticProblem } from "./restic-errors.ts";
import { completeTag, confirmationTag, readSnapshotList, unconfirmedTag } from "./snapshot-list.ts";

/** The time for removing the snapshots of a backup that has failed. */
const cleanupTimeoutMs = 30_000;

type Backup = Omit<Capture, "tags" | "parentId">;

export async function backUp(backup: Backup, signal: AbortSignal): Promise<BackupResult> {
  const { restic, files, request } = backup;
  const { volumeName, directory, owner } = request;
  await requireResponsive(directory);
  await refuseNestedMounts(directory);
  const before = readSnapshotList(await listOrCreate(restic, request, signal)).complete;
  const { diskBytes, nonUtf8Link } = await files.inspect(directory, signal);
  const isLinkDamaged = nonUtf8Link !== null && (await restic.isOlderThan(16, signal));
  const capturedId = await takeSnapshot(backup, before, diskBytes, signal).catch(async (error) => {
    if (!signal.aborted && !hasResticProblem(error, "locked")) await cleanUp(restic, request);
    throw error;
  });
  const listing = await restic.snapshots(volumeName, signal);
  const id = listing.all.find(({ original }) => original?.startsWith(capturedId))?.id ?? capturedId;
  const snapshot = readSnapshotList(listing).complete.find((item) => item.id.startsWith(id));
  if (snapshot === undefined) {
    throw failure("internal", `snapshot ${capturedId} is missing from the repository`);
  }
  const warnings = [];
  if (isLinkDamaged) {
    warnings.push(
      `symbolic links such as ${nonUtf8Link} would be restored with another target, because theirs is not UTF-8; install restic 0.16 or later`,
    );
  }
  if (typeof owner === "string")
    warnings.push("old snapshots are kept until the managers are upgraded");
  await restic
    .forget(findObsolete(listing, request, snapshot.id), signal)
    .catch((error: unknown) => {
      warnings.push(
        `removing old snapshots failed, and the next backup tries again: ${errorMessage(error)}`,
      );
    });
  return { snapshot, warning: warnings.join("; ") || null };
}

/** Returns the ID that the snapshot had before it was confirmed. */
async function takeSnapshot(
  backup: Backup,
  before: readonly BackupSnapshot[],
  diskBytes: number | null,
  signal: AbortSignal,
): Promise<string> {
  const { restic, request } = backup;
  const { volumeName, mode, owner } = request;
  const isKnown = typeof owner !== "string";
  const previous = before.findLast((snapshot) => isKnown && isOwnSnapshot(snapshot, owner));
  const originTags = isKnown ? writeOriginTags(owner, before) : [`shoal-swarm=${owner}`];
  // The file times in a live snapshot do not prove that its content is current.
  const parentId = previous?.mode === "live" && mode !== "live" ? null : (previous?.id ?? null);
  const capture = { ...backup, tags: [unconfirmedTag, ...originTags], parentId };
  const { id, sizeBytes } = await captureVolume(capture, signal);
  const tags = [...originTags, `shoal-mode=${mode}`, `shoal-size=${sizeBytes}`];
  if (diskBytes !== null) tags.push(`shoal-disk=${diskBytes}`);
  try {
    await restic.setTags(id, [completeTag, ...tags], signal);
  } catch (error) {
    if (!hasResticProblem(error, "locked")) throw error;
    const text = `Snapshot ${id} is a complete backup of volume ${volumeName}.\n`;
    await restic.writeNote(volumeName, [confirmationTag(id), ...tags], text, signal);
  }
  return id;
}

/** Removes the snapshots of a backup that has failed. If that fails too, the next backup does it. */
async function cleanUp(restic: Restic, { volumeName, owner }: BackupRequest): Promise<void> {
  const abort = new AbortController();
  const timer = setTimeout(() => abort.abort(), cleanupTimeoutMs);
  await restic
    .snapshots(volumeName, abort.signal)
    .then((listing) =>
      restic.forget(findObsolete(listing, { owner, retention: null }, ""), abort.signal),
    )
    .catch(() => {});
  clearTimeout(timer);
}

/** Returns the IDs of the owner's snapshots that are left over or have expired. */
function findObsolete(
  listing: ResticListing,
  { owner, retention, keptIds = [] }: Pick<BackupRequest, "owner" | "retention" | "keptIds">,
  createdId: string,
): readonly string[] {
  if (typeof owner === "string") return [];
  const { complete, leftovers, confirmations } = readSnapshotList(listing);
  const isRemovable = (snapshot: BackupSnapshot) => isRemovableSnapshot(snapshot, owner);
  const now = complete.find(({ id }) => id === createdId)?.time;
  const expired = retention && findExpiredSnapshots(complete.filter(isRemovable), retention, now);
  return (
    [...leftovers.filter(isRemovable), ...(expired ?? [])]
      // The new snapshot is not the newest one if a clock has been set back.
      .filter(({ id }) => id !== createdId && !keptIds.includes(id))
      .flatMap(({ id }) => [id, confirmations.get(id) ?? []].flat())
  );
}

async function listOrCreate(
  restic: Restic,
  { volumeName, createsRepository }: BackupRequest,
  signal: AbortSignal,
): Promise<ResticListing> {
  try {
    return await restic.snapshots(volumeName, signal);
  } catch (error) {
    if (!hasResticProblem(error, "missing")) throw error;
    if (!createsRepository) {
      throw failure(
        "not-found",
        say`the repository that holds the earlier backups does not exist; correct RESTIC_REPOSITORY if you have changed the secret, mount the repository again, move the volume to the node that has it (see ${command("volume ls")}), or create a new one with "restic -r REPOSITORY init"`,
        error,
      );
    }
  }
  await restic.init(signal);
  return { all: [], isPartial: false };
}

/** A backup would silently lack the files of another file system inside the volume. */
async function refuseNestedMounts(directory: string): Promise<void> {
  const mounts = await mountsBelow(directory);
  if (mounts.length === 0) return;
  const root = await realpath(directory);
  const nested = mounts.find(({ point }) => point !== root);
  if (nested === undefined) return;
  throw failure(
    "failed-precondition",
    `the backup would lack the files of the file system that is mounted at ${nested.point}; unmount it`,
  );
}
