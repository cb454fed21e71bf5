/**
 * Copies one state of a volume into a repository, and keeps the time short in which its containers
 * cannot write. It clones the volume if the file system supports reflinks. Otherwise, a first pass
 * uploads most data while the containers run, and a second pass adds what has changed.
 */
import { mkdir, stat, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import type { VolumeFreeze } from "../../engine/volumes/freeze.ts";
import { failure } from "../../lib/errors.ts";
import type { BackupRequest } from "../../worker/backup/backup-store.ts";
import { syncFileSystem } from "../files/mount.ts";
import { removeTree } from "../files/remove-tree.ts";
import { dataName, runConfined } from "./confined-process.ts";
import type { Restic } from "./restic.ts";

/** The kernel takes file times from a coarse clock, and some file systems round them. */
const fileTimeMarginSeconds = 2;

export interface Capture {
  readonly restic: Restic;
  readonly request: BackupRequest;
  readonly tags: readonly string[];
  readonly parentId: string | null;
  /** The path for a temporary clone of the volume. */
  readonly cloneDirectory: string;
}

type Captured = Awaited<ReturnType<Restic["backup"]>>;

/** Returns the snapshot with the volume's state. A first pass leaves another one with the same tags. */
export async function captureVolume(capture: Capture, signal: AbortSignal): Promise<Captured> {
  const { restic, request, tags, parentId, cloneDirectory } = capture;
  const { directory, volumeName, quiesce, onProgress } = request;
  const pass = { directory, host: volumeName, tags, parentId, allowsIncomplete: false, onProgress };
  if (quiesce !== null) {
    try {
      const isCloned =
        (await supportsClones(directory, cloneDirectory, signal)) &&
        (await whileQuiesced(quiesce, signal, (held) => clone(directory, cloneDirectory, held)));
      if (isCloned) {
        return await restic.backup({ ...pass, directory: cloneDirectory, parentId: null }, signal);
      }
    } finally {
      await removeTree(cloneDirectory);
    }
  }
  const syncStartSeconds = Math.floor(Date.now() / 1_000);
  await syncFileSystem(directory);
  if (quiesce === null) return await restic.backup(pass, signal);
  const first = await restic.backup({ ...pass, allowsIncomplete: true }, signal);
  return await whileQuiesced(quiesce, signal, async (held) => {
    const since = syncStartSeconds - fileTimeMarginSeconds;
    const isMarked = await markChangedFiles(directory, since, held);
    // After this sync, the next write to a file changes its times, which the next backup relies on.
    const synced = syncFileSystem(directory);
    const second = restic.backup({ ...pass, parentId: isMarked ? first.id : null }, held);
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

/**
 * Updates the ctime of the files that have changed since `sinceSeconds`, so that restic reads them
 * again. A write through mmap to a page that is already dirty does not change a file's times.
 * Returns false if a file could not be updated.
 */
async function markChangedFiles(
  directory: string,
  sinceSeconds: number,
  signal: AbortSignal,
): Promise<boolean> {
  const find = ["find", dataName, "-type", "f", "-newerct", `@${sinceSeconds}`];
  // The mode `u+` adds no permission, so only the ctime changes.
  const argv = [...find, "-exec", "chmod", "u+", "{}", "+"];
  const { exitCode } = await runConfined({ argv, mount: { directory, access: "rw" }, signal });
  return exitCode === 0;
}

async function supportsClones(
  directory: string,
  cloneDirectory: string,
  signal: AbortSignal,
): Promise<boolean> {
  await removeTree(cloneDirectory);
  try {
    await mkdir(cloneDirectory, { recursive: true, mode: 0o700 });
    if ((await stat(directory)).dev !== (await stat(dirname(cloneDirectory))).dev) return false;
    const probe = join(cloneDirectory, "probe");
    await writeFile(probe, "probe");
    const argv = ["cp", "--reflink=always", probe, `${probe}-clone`];
    return (await runConfined({ argv, signal })).exitCode === 0;
  } finally {
    await removeTree(cloneDirectory);
  }
}

/** Returns false if a file cannot be cloned, such as a btrfs file with copy-on-write disabled. */
async function clone(directory: string, target: string, signal: AbortSignal): Promise<boolean> {
  const argv = ["cp", "--archive", "--reflink=always", "-T", `${directory}/.`, target];
  return (await runConfined({ argv, signal })).exitCode === 0;
}
