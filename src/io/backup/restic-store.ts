/**
 * Stores the backups of volumes in restic repositories, with the volume's name as the host name. A
 * snapshot is tagged as incomplete until it is known to be consistent, so that a crash or an
 * interrupted pause never leaves a snapshot that a restore would select.
 */
import { realpath } from "node:fs/promises";
import { join } from "node:path";
import type { InstantMs } from "../../lib/clock.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import { isOwnSnapshot, isRemovableSnapshot } from "../../model/backup-owner.ts";
import type { BackupRepository } from "../../model/backup-repository.ts";
import { findExpiredSnapshots } from "../../model/backup-retention.ts";
import type { BackupSnapshot } from "../../model/backup-snapshot.ts";
import { readSnapshot, writeOriginTags } from "../../model/backup-tags.ts";
import type { BackupRequest, BackupResult, BackupStore } from "../../worker/backup/backup-store.ts";
import { mountsBelow } from "../files/mount.ts";
import { removeTree } from "../files/remove-tree.ts";
import { BackupFiles } from "./backup-files.ts";
import { captureVolume } from "./capture.ts";
import { Restic, type ResticSnapshot } from "./restic.ts";
import { hasResticProblem } from "./restic-errors.ts";

const completeTag = "shoal";
const incompleteTag = "shoal-incomplete";
/** The time for removing the incomplete snapshots of a backup that has failed. */
const cleanupTimeoutMs = 30_000;

export interface ResticStoreOptions {
  /** The directory for restic's cache and the temporary clones of volumes. */
  readonly workDirectory: string;
  readonly corePath: string;
  readonly program?: string;
}

export function createResticStore(options: ResticStoreOptions): BackupStore {
  const { workDirectory, corePath, program = "restic" } = options;
  const files = new BackupFiles(corePath);
  const open = (repository: BackupRepository) => new Restic({ repository, workDirectory, program });
  const clones = join(workDirectory, "clones");
  // A clone that a crash has left behind would keep its blocks allocated.
  const clonesRemoved = removeTree(clones).catch(() => {});
  return {
    async snapshots(repository, volumeName, signal) {
      return withTag(await open(repository).snapshots(volumeName, signal), completeTag);
    },
    async backup(request, signal) {
      await clonesRemoved;
      const cloneDirectory = join(clones, request.volumeName);
      return await backUp(open(request.repository), files, request, cloneDirectory, signal);
    },
    async restore({ repository, snapshot, directory, onProgress }, signal) {
      const bytesTotal = snapshot.sizeBytes ?? 0;
      const onBytesDone = (bytes: number) =>
        onProgress({ bytesDone: Math.min(bytes, bytesTotal || bytes), bytesTotal });
      await open(repository).restore(snapshot.id, directory, onBytesDone, signal);
      await files.sync(directory, signal);
    },
    maintain: (repository, signal) => open(repository).pruneAndCheck(signal),
  };
}

async function backUp(
  restic: Restic,
  files: BackupFiles,
  request: BackupRequest,
  cloneDirectory: string,
  signal: AbortSignal,
): Promise<BackupResult> {
  const { volumeName, mode, owner } = request;
  await refuseNestedMounts(request.directory);
  const before = withTag(await listOrCreate(restic, request, signal), completeTag);
  const isKnown = typeof owner !== "string";
  const previous = before.findLast((snapshot) => isKnown && isOwnSnapshot(snapshot, owner));
  const originTags = isKnown ? writeOriginTags(owner, before) : [`shoal-swarm=${owner}`];
  let capturedId: string;
  try {
    const { id, sizeBytes } = await captureVolume(
      {
        restic,
        files,
        request,
        cloneDirectory,
        tags: [incompleteTag, ...originTags],
        // The file times in a live snapshot do not prove that its content is current.
        parentId: previous?.mode === "live" && mode !== "live" ? null : (previous?.id ?? null),
      },
      signal,
    );
    const tags = [completeTag, ...originTags, `shoal-mode=${mode}`, `shoal-size=${sizeBytes}`];
    await restic.setTags(id, tags, signal);
    capturedId = id;
  } catch (error) {
    // If the cleanup fails too, the next backup removes these snapshots.
    const timeout = AbortSignal.timeout(cleanupTimeoutMs);
    if (!signal.aborted && !hasResticProblem(error, "locked")) {
      await restic
        .snapshots(volumeName, timeout)
        .then((all) => restic.forget(findObsolete(all, { owner, retention: null }), timeout))
        .catch(() => {});
    }
    throw error;
  }
  const all = await restic.snapshots(volumeName, signal);
  const created = all.filter(({ original }) => original?.startsWith(capturedId));
  const [snapshot] = withTag(created, completeTag);
  if (snapshot === undefined) {
    throw failure("internal", `snapshot ${capturedId} is missing from the repository`);
  }
  if (!isKnown) {
    return { snapshot, warning: "old snapshots are kept until the managers are upgraded" };
  }
  try {
    // The new snapshot is not the newest one if a clock has been set back.
    const obsolete = findObsolete(all, request).filter((id) => id !== snapshot.id);
    await restic.forget(obsolete, signal);
    return { snapshot, warning: null };
  } catch (error) {
    return { snapshot, warning: `removing old snapshots failed: ${errorMessage(error)}` };
  }
}

/** Returns the IDs of the owner's snapshots that are incomplete or have expired. */
function findObsolete(
  all: readonly ResticSnapshot[],
  { owner, retention }: Pick<BackupRequest, "owner" | "retention">,
): readonly string[] {
  if (typeof owner === "string") return [];
  const listOwn = (tag: string) =>
    withTag(all, tag).filter((snapshot) => isRemovableSnapshot(snapshot, owner));
  const expired = retention === null ? [] : findExpiredSnapshots(listOwn(completeTag), retention);
  return [...listOwn(incompleteTag), ...expired].map(({ id }) => id);
}

async function listOrCreate(
  restic: Restic,
  { volumeName, createsRepository }: BackupRequest,
  signal: AbortSignal,
): Promise<readonly ResticSnapshot[]> {
  try {
    return await restic.snapshots(volumeName, signal);
  } catch (error) {
    if (!hasResticProblem(error, "missing")) throw error;
    if (!createsRepository) {
      throw failure(
        "not-found",
        "the repository that holds the earlier backups does not exist; mount it again, or create a new one with restic init",
        error,
      );
    }
  }
  await restic.init(signal);
  return [];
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

function withTag(snapshots: readonly ResticSnapshot[], tag: string): BackupSnapshot[] {
  return snapshots.flatMap(({ id, time, tags = [] }) =>
    tags.includes(tag) ? readSnapshot(id, Date.parse(time) as InstantMs, tags) : [],
  );
}
