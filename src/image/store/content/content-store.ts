/** Stores blobs on disk as ROOT/sha256/HEX. Writes are atomic, and `get` verifies the digest. */
import { createHash } from "node:crypto";
import { open, readFile, rename, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { removeDurably, syncDirectory, writeFileAtomic } from "../../../io/files/atomic-files.ts";
import { makeDirectories } from "../../../io/files/make-directories.ts";
import { listManagedEntries } from "../../../io/files/own-files.ts";
import { failure } from "../../../lib/errors.ts";
import type { ContentStore, Digest } from "../../../specs/image/content-store.ts";
import { digestHex, isDigest } from "../../../specs/image/content-store.ts";

/** The chunk size for streaming a blob, in bytes. */
const readChunkBytes = 512 * 1024;

/** Opens the content store in the directory `root`, and removes partial files left by a crash. */
export async function openContentStore(root: string): Promise<ContentStore> {
  const directory = join(root, "sha256");
  await makeDirectories(directory, 0o700);
  const stored = new Set<Digest>();
  const writesInFlight = new Map<Digest, Promise<void>>();
  for (const name of await listManagedEntries(directory, "images/blobs/sha256")) {
    if (isDigest(`sha256:${name}`)) stored.add(`sha256:${name}`);
    else await rm(join(directory, name), { force: true });
  }
  const path = (digest: Digest) => join(directory, digestHex(digest));
  const readError = (digest: Digest, error: unknown) => {
    const code = (error as NodeJS.ErrnoException).code === "ENOENT" ? "not-found" : "internal";
    return failure(code, `reading content ${digest} from ${path(digest)}: ${String(error)}`, error);
  };
  const remove = async (digest: Digest) => {
    // The end of each build asks for its layers, few of which have a blob.
    if (stored.delete(digest)) await removeDurably(path(digest));
  };
  return {
    path,
    has: (digest) => stored.has(digest),
    async put(bytes) {
      const digest = computeDigest(bytes);
      if (stored.has(digest)) return digest;
      // Share a write in progress, because two concurrent writes would use the same temporary file.
      const pendingWrite = writesInFlight.get(digest) ?? writeFileAtomic(path(digest), bytes);
      writesInFlight.set(digest, pendingWrite);
      await pendingWrite.finally(() => writesInFlight.delete(digest));
      stored.add(digest);
      return digest;
    },
    async adopt(file, digest) {
      if (stored.has(digest)) return await rm(file, { force: true });
      const handle = await open(file, "r");
      try {
        await handle.sync();
      } finally {
        await handle.close();
      }
      await rename(file, path(digest));
      await syncDirectory(directory);
      stored.add(digest);
    },
    async get(digest) {
      let bytes: Uint8Array;
      try {
        bytes = await readFile(path(digest));
      } catch (error) {
        throw readError(digest, error);
      }
      if (computeDigest(bytes) !== digest) {
        throw failure(
          "internal",
          `reading content from ${path(digest)}: it is damaged (its SHA-256 is ${computeDigest(bytes)}); remove the image and load it again`,
        );
      }
      return bytes;
    },
    async open(digest, offset, end = Number.POSITIVE_INFINITY) {
      try {
        const file = await open(path(digest), "r");
        const highWaterMark = readChunkBytes;
        return file.createReadStream({ start: offset, end: end - 1, highWaterMark });
      } catch (error) {
        throw readError(digest, error);
      }
    },
    remove,
    async removeUnused(isUsed, beforeMs) {
      for (const digest of [...stored]) {
        if (isUsed(digest)) continue;
        const { mtimeMs } = await stat(path(digest));
        if (mtimeMs < beforeMs && !isUsed(digest)) await remove(digest);
      }
    },
  };
}

/** Returns the sha256 digest of the bytes. */
export function computeDigest(bytes: Uint8Array): string {
  return `sha256:${createHash("sha256").update(bytes).digest("hex")}`;
}
