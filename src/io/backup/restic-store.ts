/**
 * Stores the backups of volumes in restic repositories, with the volume's name as the host name. A
 * snapshot is tagged as incomplete until it is known to be consistent, so that a crash or an
 * interrupted pause never leaves a snapshot that a restore would select.
 */
import { realpath } from "node:fs/promises";
import { join } from "node:path";
import type { InstantMs } from "../../lib/clock.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import type { BackupRepository } from "../../model/backup-repository.ts";
import type { BackupSnapshot } from "../../model/backup-snapshot.ts";
import type { BackupRequest, BackupResult, BackupStore } from "../../worker/backup/backup-store.ts";
import { mountsBelow } from "../files/mount.ts";
import { removeTree } from "../files/remove-tree.ts";
import { captureVolume } from "./capture.ts";
import { Restic, type ResticSnapshot } from "./restic.ts";
import { hasResticProblem } from "./restic-errors.ts";

const completeTag = "shoal";
const incompleteTag = "shoal-incomplete";
/** The time for removing the incomplete snapshots of a backup that has failed. */
const cleanupTimeoutMs = 30_000;

/** `workDirectory` holds restic's cache and the temporary clones of volumes. */
export function createResticStore(workDirectory: string, program = "restic"): BackupStore {
  const open = (repository: BackupRepository) => new Restic({ repository, workDirectory, program });
  const clones = join(workDirectory, "clones");
  // A clone that a crash has left behind would keep its blocks allocated.
  const clonesRemoved = removeTree(clones).catch(() => {});
  return {
    async snapshots(repository, volumeName, signal) {
      return (await open(repository).snapshots(volumeName, completeTag, signal)).map(toSnapshot);
    },
    async backup(request, signal) {
      await clonesRemoved;
      const cloneDirectory = join(clones, request.volumeName);
      return await backUp(open(request.repository), request, cloneDirectory, signal);
    },
    async restore({ repository, snapshot, directory, onProgress }, signal) {
      const bytesTotal = snapshot.sizeBytes ?? 0;
      const onBytesDone = (bytes: number) =>
        onProgress({ bytesDone: Math.min(bytes, bytesTotal || bytes), bytesTotal });
      await open(repository).restore(snapshot.id, directory, onBytesDone, signal);
    },
    maintain: (repository, signal) => open(repository).pruneAndCheck(signal),
  };
}

async function backUp(
  restic: Restic,
  request: BackupRequest,
  cloneDirectory: string,
  signal: AbortSignal,
): Promise<BackupResult> {
  const { volumeName, mode, retention } = request;
  await refuseNestedMounts(request.directory);
  const previous = (await listOrCreate(restic, request, signal)).map(toSnapshot).at(-1);
  const swarmTag = `shoal-swarm=${request.swarmId}`;
  const listOwn = (listSignal: AbortSignal) => restic.snapshots(volumeName, swarmTag, listSignal);
  const findIncomplete = (snapshots: readonly ResticSnapshot[]) =>
    snapshots.filter(({ tags }) => tags?.includes(incompleteTag)).map(({ id }) => id);
  let capturedId: string;
  try {
    const { id, sizeBytes } = await captureVolume(
      {
        restic,
        request,
        cloneDirectory,
        tags: [incompleteTag, swarmTag],
        // The file times in a live snapshot do not prove that its content is current.
        parentId: previous?.mode === "live" && mode !== "live" ? null : (previous?.id ?? null),
      },
      signal,
    );
    const tags = [completeTag, swarmTag, `shoal-mode=${mode}`, `shoal-size=${sizeBytes}`];
    await restic.setTags(id, tags, signal);
    capturedId = id;
  } catch (error) {
    // If the cleanup fails too, the next backup removes these snapshots.
    const timeout = AbortSignal.timeout(cleanupTimeoutMs);
    if (!signal.aborted && !hasResticProblem(error, "locked")) {
      await listOwn(timeout)
        .then((snapshots) => restic.forget(findIncomplete(snapshots), timeout))
        .catch(() => {});
    }
    throw error;
  }
  const own = await listOwn(signal);
  const created = own.find(({ original }) => original?.startsWith(capturedId));
  if (created === undefined) {
    throw failure("internal", `snapshot ${capturedId} is missing from the repository`);
  }
  try {
    await restic.forget(findIncomplete(own), signal);
    if (retention !== null) {
      await restic.applyRetention(volumeName, [completeTag, swarmTag], retention, signal);
    }
    return { snapshot: toSnapshot(created), warning: null };
  } catch (error) {
    const warning = `removing old snapshots failed: ${errorMessage(error)}`;
    return { snapshot: toSnapshot(created), warning };
  }
}

async function listOrCreate(
  restic: Restic,
  { volumeName, createsRepository }: BackupRequest,
  signal: AbortSignal,
): Promise<readonly ResticSnapshot[]> {
  try {
    return await restic.snapshots(volumeName, completeTag, signal);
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

function toSnapshot({ id, time, tags = [] }: ResticSnapshot): BackupSnapshot {
  const read = (key: string) => tags.find((tag) => tag.startsWith(`${key}=`))?.split("=")[1];
  const size = Number(read("shoal-size"));
  return {
    id,
    time: Date.parse(time) as InstantMs,
    sizeBytes: Number.isFinite(size) ? size : null,
    mode: read("shoal-mode") ?? "",
  };
}
