/**
 * Copies one state of a volume into a repository, and keeps the time short in which its containers
 * cannot write. It clones the volume if the file system supports reflinks. Otherwise, a first pass
 * uploads most data while the containers run, and a second pass adds what has changed.
 */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { VolumeFreeze } from "../../../../engine/volumes/freeze.ts";
import { makeDirectories } from "../../../../io/files/make-directories.ts";
import { removeTree } from "../../../../io/files/remove-tree.ts";
import { stat } from "../../../../io/user-paths/user-paths.ts";
import { failure } from "../../../../lib/errors.ts";
import type { BackupRequest } from "../backup-store.ts";
import type { BackupFiles } from "./backup-files.ts";
import type { BackupSummary, Restic } from "./restic.ts";

/** The kernel takes file times from a coarse clock, and some file systems round them. */
const fileTimeMarginSeconds = 2;

export interface Capture {
  readonly restic: Restic;
  readonly files: BackupFiles;
  readonly request: BackupRequest;
  readonly tags: readonly string[];
  readonly parentId: string | null;
  /** The path for a temporary clone of the volume. */
  readonly cloneDirectory: string;
}

/** Returns the snapshot with the volume's state. A first pass leaves another one with the same tags. */
export async function captureVolume(capture: Capture, signal: AbortSignal): Promise<BackupSummary> {
  const { restic, files, request, tags, parentId, cloneDirectory } = capture;
  const { directory, volumeName, quiesce, onProgress } = request;
  const defaults = { mayLack: "none", isUrgent: false } as const;
  const pass = { ...defaults, directory, host: volumeName, tags, parentId, onProgress };
  if (quiesce !== null) {
    try {
      const isCloned =
        (await supportsClones(capture, signal)) &&
        (await whileQuiesced(quiesce, signal, (held) =>
          files.clone(directory, cloneDirectory, held),
        ));
      if (isCloned) {
        return await restic.backup({ ...pass, directory: cloneDirectory, parentId: null }, signal);
      }
    } finally {
      await removeTree(cloneDirectory);
    }
  }
  const syncStartSeconds = Math.floor(Date.now() / 1_000);
  await files.sync(directory, signal);
  if (quiesce === null) return await restic.backup({ ...pass, mayLack: "deleted" }, signal);
  const first = await restic.backup({ ...pass, mayLack: "any" }, signal);
  return await whileQuiesced(quiesce, signal, async (held) => {
    const since = syncStartSeconds - fileTimeMarginSeconds;
    const isMarked = await files.markChanged(directory, since, held);
    // After this sync, the next write to a file changes its times, which the next backup relies on.
    const synced = files.sync(directory, held);
    const second = restic.backup(
      { ...pass, parentId: isMarked ? first.id : null, isUrgent: true },
      held,
    );
    await Promise.allSettled([synced, second]);
    await synced;
    return await second;
  });
}

/** Runs `work`, and throws if a container could write to the volume in the meantime. */
async function whileQuiesced<T>(
  quiesce: () => Promise<VolumeFreeze>,
  signal: AbortSignal,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const freeze = await quiesce();
  const release = () => void freeze.release();
  signal.addEventListener("abort", release, { once: true });
  const result = work(AbortSignal.any([signal, freeze.signal]));
  await result.catch(() => {});
  signal.removeEventListener("abort", release);
  const outcome = await freeze.release();
  signal.throwIfAborted();
  if (!outcome.held) throw failure("conflict", `the backup is not consistent: ${outcome.reason}`);
  return await result;
}

async function supportsClones({ files, request, cloneDirectory }: Capture, signal: AbortSignal) {
  await removeTree(cloneDirectory);
  try {
    const probe = join(cloneDirectory, "probe");
    await makeDirectories(probe, 0o700);
    if ((await stat(request.directory)).dev !== (await stat(probe)).dev) return false;
    await writeFile(join(probe, "file"), "probe");
    return await files.clone(probe, `${probe}-clone`, signal);
  } finally {
    await removeTree(cloneDirectory);
  }
}
