/** Removes directory trees without descending into mounted file systems. */
import { lstat, opendir, rmdir, unlink } from "node:fs/promises";
import { failure } from "../../lib/errors.ts";
import { mountsBelow } from "./mount.ts";

/** The maximum number of directories in one tree that are removed concurrently. */
const removersMax = 4;
/** The maximum number of files in one directory that are removed concurrently. */
const batchFilesMax = 16;
const slash = Buffer.from("/");

/** Throws "conflict" when a file system is mounted at `path` or below it. */
export async function refuseIfMounted(path: string): Promise<void> {
  const [mount] = await mountsBelow(path, { followsLink: false });
  if (mount === undefined) return;
  throw failure(
    "conflict",
    `removing ${path}: a file system that Shoal did not mount is at ${mount.point}; unmount it and try again`,
  );
}

/** Removes a file or a tree, if it exists. Throws "conflict", and removes nothing, when it contains a mount. */
export async function removeTree(path: string): Promise<void> {
  await refuseIfMounted(path);
  await removeRecursively(path);
}

/**
 * Removes a file or a tree, if it exists, without following symlinks. The caller must ensure that
 * it contains no mount. This replaces `fs.rm`, which starts removing all files concurrently. For a
 * large tree, that blocks the event loop and delays Raft's writes in the thread pool.
 */
export async function removeRecursively(path: string): Promise<void> {
  const stats = await lstat(path).catch(ignoreIfMissing);
  if (stats === undefined) return;
  if (stats.isDirectory()) await removeDirectory(Buffer.from(path), { free: removersMax - 1 });
  else await unlink(path).catch(ignoreIfMissing);
}

/**
 * Removes a directory recursively. Paths are Buffers because file names need not be UTF-8.
 * `parallel.free` is the number of additional workers that may be started.
 */
async function removeDirectory(path: Buffer, parallel: { free: number }): Promise<void> {
  const directories = await removeFiles(path);
  const removeSubdirectories = async () => {
    for (let next = directories.pop(); next !== undefined; next = directories.pop()) {
      await removeDirectory(next, parallel);
    }
  };
  const extraWorkerCount = Math.max(0, Math.min(parallel.free, directories.length - 1));
  parallel.free -= extraWorkerCount;
  const extraWorkers = Array.from({ length: extraWorkerCount }, () =>
    removeSubdirectories().finally(() => parallel.free++),
  );
  for (const result of await Promise.allSettled([removeSubdirectories(), ...extraWorkers])) {
    if (result.status === "rejected") throw result.reason;
  }
  await rmdir(path).catch(ignoreIfMissing);
}

/** Removes all entries of a directory except its subdirectories, which it returns. */
async function removeFiles(path: Buffer): Promise<Buffer[]> {
  const directories: Buffer[] = [];
  const options = { encoding: "buffer" as BufferEncoding, bufferSize: 256 };
  let batch: Buffer[] = [];
  const flush = () => Promise.all(batch.map((file) => unlink(file).catch(ignoreIfMissing)));
  for await (const entry of (await opendir(path, options).catch(ignoreIfMissing)) ?? []) {
    const child = Buffer.concat([path, slash, Buffer.from(entry.name)]);
    (entry.isDirectory() ? directories : batch).push(child);
    if (batch.length < batchFilesMax) continue;
    await flush();
    batch = [];
  }
  await flush();
  return directories;
}

function ignoreIfMissing(error: NodeJS.ErrnoException): undefined {
  if (error.code !== "ENOENT") throw error;
}

/** Removes a directory unless it is not empty, is a mount point, or is a symlink. */
export async function removeIfEmpty(directory: string | Buffer): Promise<void> {
  await rmdir(directory).catch((error: NodeJS.ErrnoException) => {
    if (!["ENOENT", "ENOTEMPTY", "EBUSY", "ENOTDIR"].includes(error.code ?? "")) throw error;
  });
}
