/** Stores the backups of volumes in restic repositories, with the volume's name as the host name. */

import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { makeDirectories } from "../../../../io/files/make-directories.ts";
import { removeTree } from "../../../../io/files/remove-tree.ts";
import { type Clock, isTrusted } from "../../../../lib/clock.ts";
import { errorMessage, failure } from "../../../../lib/errors.ts";
import { Semaphore } from "../../../../lib/semaphore.ts";
import type { Proxies } from "../../../../model/proxies.ts";
import { createSnapshotSource } from "../../files/adapters/snapshot-source.ts";
import type { FileSource } from "../../files/file-source.ts";
import type { BackupRepository } from "../../model/backup-repository.ts";
import type { BackupStore, OnActivity, RestoreRequest } from "../backup-store.ts";
import { backUp } from "./back-up.ts";
import { BackupFiles } from "./backup-files.ts";
import { interruptGraceMs } from "./confined-process.ts";
import { withFreeSpace } from "./free-space.ts";
import {
  type BackupTimeouts,
  backupTimeouts,
  listingQueueMsMax,
  listingsMax,
  restoreReserveBytes,
  verifyReserveBytes,
} from "./limits.ts";
import { Restic } from "./restic.ts";
import { ResticError } from "./restic-errors.ts";
import { readSnapshotList } from "./snapshot-list.ts";

export interface ResticStoreOptions {
  /** The directory for restic's cache, and for the temporary clones and restores of volumes. */
  readonly workDirectory: string;
  readonly corePath: string;
  readonly proxies: Proxies;
  /** If absent, the host's time is trusted. */
  readonly clock?: Clock;
  readonly program?: string;
  readonly timeouts?: BackupTimeouts;
}

export interface ResticStore extends BackupStore {
  openSnapshot(repository: BackupRepository, id: string): FileSource;
}

export function createResticStore(options: ResticStoreOptions): ResticStore {
  const {
    workDirectory,
    corePath,
    proxies,
    clock,
    program = "restic",
    timeouts = backupTimeouts,
  } = options;
  const open = (repository: BackupRepository, onActivity: OnActivity = () => {}) =>
    new Restic({
      repository,
      workDirectory,
      program,
      corePath,
      proxies,
      timeouts,
      onActivity,
      clock,
    });
  const openFiles = (onActivity: OnActivity = () => {}) =>
    new BackupFiles(corePath, {
      stallMs: timeouts.stallMs,
      onActivity: () => onActivity("working"),
    });
  const listings = new Semaphore(listingsMax);
  const clones = join(workDirectory, "clones");
  const scratch = join(workDirectory, "scratch");
  const leftoversRemoved = Promise.all([clones, scratch].map(removeLeftovers));
  return {
    async snapshots(repository, volumeName) {
      const release = await listings.acquire(AbortSignal.timeout(listingQueueMsMax)).catch(() => {
        throw failure("unavailable", `the node is busy with ${listingsMax} other lists; try again`);
      });
      const { signal } = new AbortController();
      const listing = await open(repository).snapshots(volumeName, signal).finally(release);
      return readSnapshotList(listing).complete;
    },
    openSnapshot: (repository, id) => createSnapshotSource(open(repository), id),
    async backup(request, signal) {
      await leftoversRemoved;
      const { repository, volumeName, onActivity } = request;
      const [restic, files] = [open(repository, onActivity), openFiles(onActivity)];
      // A snapshot with a wrong time would take the place of one that the retention keeps.
      const retention = clock === undefined || isTrusted(clock) ? request.retention : null;
      return await backUp(
        {
          restic,
          files,
          request: { ...request, retention },
          cloneDirectory: join(clones, volumeName),
        },
        signal,
      );
    },
    async restore(request, signal) {
      const { repository, snapshot, directory } = request;
      // The size of the files says too little, because holes and hard links take no space.
      const space = {
        directory,
        neededBytes: snapshot.diskBytes ?? 0,
        reserveBytes: restoreReserveBytes,
      };
      await withFreeSpace(space, signal, (limited) =>
        fill(open(repository), request, true, limited),
      );
      await openFiles().sync(directory, signal);
    },
    async verify(request, signal) {
      await leftoversRemoved;
      const { repository, snapshot, volumeName, onActivity } = request;
      const restic = open(repository, onActivity);
      const { diskBytes = null, sizeBytes } = snapshot;
      const fillsHoles = diskBytes === null || (await restic.isOlderThan(15, signal));
      const neededBytes = Math.max(diskBytes ?? 0, (fillsHoles && sizeBytes) || 0);
      const directory = join(scratch, volumeName);
      await removeTree(directory);
      await makeDirectories(directory, 0o700);
      const space = { directory, neededBytes, reserveBytes: verifyReserveBytes };
      try {
        await withFreeSpace(space, signal, (limited) =>
          fill(restic, { ...request, directory }, false, limited),
        );
        return null;
      } catch (error) {
        if (!(error instanceof ResticError) || error.problem === "full") throw error;
        return error.message;
      } finally {
        await removeTree(directory);
      }
    },
    async maintain({ repository, part, onActivity }, signal) {
      const restic = open(repository, onActivity);
      // A prune could delete data that the repair of a damaged repository needs.
      await restic.check(part, signal);
      return await restic.prune(signal).then(() => null, errorMessage);
    },
  };
}

function fill(
  restic: Restic,
  { snapshot, directory, onProgress }: RestoreRequest,
  usesCache: boolean,
  signal: AbortSignal,
): Promise<void> {
  const bytesTotal = snapshot.sizeBytes ?? 0;
  const onBytesDone = (bytes: number) =>
    onProgress({ bytesDone: Math.min(bytes, bytesTotal || bytes), bytesTotal });
  return restic.restore({ id: snapshot.id, directory, usesCache, onBytesDone }, signal);
}

/**
 * Removes what a crash has left behind. The crashed daemon's restic may still be writing. If both
 * attempts fail, the next job of the same volume reports why.
 */
async function removeLeftovers(directory: string): Promise<void> {
  await removeTree(directory)
    .catch(() => delay(interruptGraceMs).then(() => removeTree(directory)))
    .catch(() => {});
}
