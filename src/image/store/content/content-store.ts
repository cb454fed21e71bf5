/** Blobs on disk under their digest: ROOT/sha256/HEX, written atomically, checked when read. */
import { createHash } from "node:crypto";
import { mkdir, open, readFile, rename, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { removeDurably, syncDirectory, writeFileAtomic } from "../../../io/files/atomic-files.ts";
import { ownEntries } from "../../../io/files/own-files.ts";
import { failure } from "../../../lib/errors.ts";
import type { ContentStore, Digest } from "../../format/content-store.ts";
import { digestHex, isDigest } from "../../format/content-store.ts";

/** Bytes of a blob that are read at a time. */
const readBytes = 512 * 1024;

/** Opens the content store in the directory `root`; what a crash left half written is removed. */
export async function openContentStore(root: string): Promise<ContentStore> {
  const directory = join(root, "sha256");
  await mkdir(directory, { recursive: true, mode: 0o700 });
  const known = new Set<Digest>();
  const writing = new Map<Digest, Promise<void>>();
  for (const name of await ownEntries(directory, "images/blobs/sha256")) {
    if (isDigest(`sha256:${name}`)) known.add(`sha256:${name}`);
    else await rm(join(directory, name), { force: true });
  }
  const path = (digest: Digest) => join(directory, digestHex(digest));
  const missing = (digest: Digest, error: unknown) => {
    const code = (error as NodeJS.ErrnoException).code === "ENOENT" ? "not-found" : "internal";
    return failure(code, `reading content ${digest} from ${path(digest)}: ${String(error)}`, error);
  };
  const remove = async (digest: Digest) => {
    known.delete(digest);
    await removeDurably(path(digest));
  };
  return {
    path,
    has: (digest) => known.has(digest),
    async put(bytes) {
      const digest = digestOf(bytes);
      if (known.has(digest)) return digest;
      // Two at once would write the same temporary file.
      const written = writing.get(digest) ?? writeFileAtomic(path(digest), bytes);
      writing.set(digest, written);
      await written.finally(() => writing.delete(digest));
      known.add(digest);
      return digest;
    },
    async adopt(file, digest) {
      if (known.has(digest)) return await rm(file, { force: true });
      const handle = await open(file, "r");
      try {
        await handle.sync();
      } finally {
        await handle.close();
      }
      await rename(file, path(digest));
      await syncDirectory(directory);
      known.add(digest);
    },
    async get(digest) {
      let bytes: Uint8Array;
      try {
        bytes = await readFile(path(digest));
      } catch (error) {
        throw missing(digest, error);
      }
      if (digestOf(bytes) !== digest) {
        throw failure(
          "internal",
          `reading content from ${path(digest)}: it is damaged (its SHA-256 is ${digestOf(bytes)}); remove the image and load it again`,
        );
      }
      return bytes;
    },
    async open(digest, offset, end = Number.POSITIVE_INFINITY) {
      try {
        const file = await open(path(digest), "r");
        const highWaterMark = readBytes;
        return file.createReadStream({ start: offset, end: end - 1, highWaterMark });
      } catch (error) {
        throw missing(digest, error);
      }
    },
    remove,
    async clean(used, beforeMs) {
      for (const digest of [...known]) {
        if (used(digest)) continue;
        const { mtimeMs } = await stat(path(digest));
        if (mtimeMs < beforeMs && !used(digest)) await remove(digest);
      }
    },
  };
}

/** The sha256 digest of bytes. */
export function digestOf(bytes: Uint8Array): string {
  return `sha256:${createHash("sha256").update(bytes).digest("hex")}`;
}
