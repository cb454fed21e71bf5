/**
 * Spools an image archive (a tar with any compression that Docker accepts) into a directory.
 * Enforces size limits, hashes each file and validates every path.
 */

import { createHash } from "node:crypto";
import { createReadStream, type Dirent } from "node:fs";
import { type FileHandle, open, opendir, readFile, readlink } from "node:fs/promises";
import { join, posix, relative } from "node:path";
import { Readable } from "node:stream";
import { createGunzip } from "node:zlib";
import { isRegularFile, readTar } from "../../../io/tar/tar-reader.ts";
import { say } from "../../../lib/advice.ts";
import { errorMessage, failure, ShoalError } from "../../../lib/errors.ts";
import {
  type Compression,
  compressionHeadBytes,
  detectCompression,
} from "../../../specs/image/compression.ts";
import { archivePath, documentBytesMax } from "../../../specs/image/manifest.ts";
import type { Descriptor } from "../../../specs/image/registry.ts";

/**
 * @limit Images and archives: Archive for `docker load` or `docker import`, in bytes.
 *
 * Maximum uncompressed size of an archive, in bytes.
 */
const archiveBytesMax: number = 64 * 1024 ** 3;
/**
 * @limit Images and archives: Entries in an archive for `docker load`. Files inside layers do not
 * count.
 */
const entriesMax = 20_000;

/** The size of the write buffer. Archives arrive in small chunks. */
const writeBufferBytes: number = 1024 * 1024;
/** A large file is synced at this interval while it arrives, so that its last sync is short. */
const syncIntervalBytes: number = 32 * 1024 * 1024;

export interface SpooledFile {
  readonly path: string;
  readonly size: number;
  /** The sha256 digest of the file. */
  readonly digest: string;
  /** The first bytes of the file, used to detect its compression. */
  readonly head: Uint8Array;
}

/**
 * Returns the manifest descriptor of a spooled layer, or null if its compression has no media type.
 */
export function layerBlob({ head, digest, size }: SpooledFile): Descriptor | null {
  const compression = detectCompression(head);
  const mediaType = layerTypes[compression];
  return mediaType === null ? null : { mediaType, digest, size };
}
const layerTypes: Readonly<Record<Compression, string | null>> = {
  none: "application/vnd.docker.image.rootfs.diff.tar",
  gzip: "application/vnd.docker.image.rootfs.diff.tar.gzip",
  zstd: "application/vnd.oci.image.layer.v1.tar+zstd",
  bzip2: null,
  xz: null,
};
/** The regular files of an archive, by path. Links are followed. */
export interface SpooledArchive {
  get(path: string): SpooledFile | null;
  /** Reads a JSON document. Throws "invalid" if it is missing or too large. */
  read(path: string): Promise<Uint8Array>;
}

/** Unpacks a tar with any compression that the core supports. The destination must not exist. */
export type UnpackArchive = (archive: string, destination: string) => Promise<unknown>;

interface Contents {
  readonly files: Map<string, SpooledFile>;
  /** The target path of each link. */
  readonly links: Map<string, string>;
}

/**
 * Spools `archive` into `directory`, which must exist. Throws ShoalError("invalid") if it is not a
 * valid archive.
 */
export async function spoolArchive(
  archive: AsyncIterable<Uint8Array>,
  directory: string,
  unpack: UnpackArchive,
): Promise<SpooledArchive> {
  try {
    const { head, all: stream } = await peekStream(archive);
    const compression = detectCompression(head);
    const canDecodeInNode = compression === "none" || compression === "gzip";
    const contents = canDecodeInNode
      ? await readEntries(compression === "gzip" ? gunzipped(stream) : stream, directory)
      : await unpackWithCore(stream, directory, unpack);
    return toSpooledArchive(contents);
  } catch (error) {
    throw toArchiveError(error);
  }
}

async function readEntries(tar: Readable, directory: string): Promise<Contents> {
  const contents: Contents = { files: new Map(), links: new Map() };
  let bytes = 0;
  let entries = 0;
  for await (const entry of readTar(tar, { strict: true })) {
    if (++entries > entriesMax) throw failure("invalid", `it has more than ${entriesMax} entries`);
    // Directories (5) and global pax headers (g) carry nothing that a load needs.
    if (["5", "g"].includes(entry.kind) || entry.path.endsWith("/")) continue;
    const name = archivePath(entry.path);
    if (isRegularFile(entry)) {
      bytes += entry.size;
      if (bytes > archiveBytesMax) {
        throw failure("invalid", `its unpacked size is more than ${archiveBytesMax} bytes`);
      }
      contents.files.set(name, await spoolFile(join(directory, String(entries)), entry.body));
    } else if (entry.kind === "2") {
      contents.links.set(name, resolveLinkTarget(posix.dirname(name), entry.linkTarget));
    } else if (entry.kind === "1") {
      contents.links.set(name, archivePath(entry.linkTarget));
    }
  }
  if (entries === 0) throw failure("invalid", "the archive is empty");
  return contents;
}

/** Uses the core to unpack compression formats that Node cannot decode. */
async function unpackWithCore(
  stream: Readable,
  directory: string,
  unpack: UnpackArchive,
): Promise<Contents> {
  const root = join(directory, "unpacked");
  await unpack((await spoolFile(join(directory, "archive"), stream)).path, root);
  const contents: Contents = { files: new Map(), links: new Map() };
  let entries = 0;
  for await (const entry of walkDirectory(root)) {
    if (++entries > entriesMax) throw failure("invalid", `it has more than ${entriesMax} entries`);
    const path = join(entry.parentPath, entry.name);
    const name = relative(root, path);
    if (entry.isFile()) {
      contents.files.set(name, { path, ...(await measureStream(createReadStream(path))) });
    } else if (entry.isSymbolicLink()) {
      contents.links.set(name, resolveLinkTarget(posix.dirname(name), await readlink(path)));
    }
  }
  return contents;
}

async function* walkDirectory(directory: string): AsyncGenerator<Dirent> {
  for await (const entry of await opendir(directory)) {
    yield entry;
    if (entry.isDirectory()) yield* walkDirectory(join(directory, entry.name));
  }
}

function toSpooledArchive({ files, links }: Contents): SpooledArchive {
  const get = (path: string) => {
    const target = links.get(path);
    return files.get(path) ?? (target === undefined ? null : (files.get(target) ?? null));
  };
  return {
    get,
    async read(path) {
      const file = get(path);
      if (file === null) throw failure("invalid", `reading the archive: it has no ${path}`);
      if (file.size > documentBytesMax) {
        throw failure(
          "invalid",
          `${path} is ${file.size} bytes, which exceeds the limit of ${documentBytesMax} bytes`,
        );
      }
      return await readFile(file.path);
    },
  };
}

/**
 * Streams bytes to `path` and returns their size and digest. The next bytes are hashed while the
 * previous ones are written. The caller must sync a file that it keeps.
 */
export async function spoolFile(
  path: string,
  source: AsyncIterable<Uint8Array>,
): Promise<SpooledFile> {
  const file = await open(path, "wx", 0o600);
  let writing = Promise.resolve();
  let syncing = Promise.resolve();
  try {
    let buffered: Uint8Array[] = [];
    let bufferedBytes = 0;
    let unsyncedBytes = 0;
    const flush = async () => {
      await writing;
      writing = writeAll(file, buffered);
      unsyncedBytes += bufferedBytes;
      buffered = [];
      bufferedBytes = 0;
      if (unsyncedBytes >= syncIntervalBytes) {
        unsyncedBytes = 0;
        syncing = syncing.then(() => file.datasync());
      }
      // Both are awaited later, which reports their errors.
      for (const pending of [writing, syncing]) pending.catch(() => {});
    };
    const measurements = await measureStream(source, async (chunk) => {
      buffered.push(chunk);
      bufferedBytes += chunk.byteLength;
      if (bufferedBytes >= writeBufferBytes) await flush();
    });
    await flush();
    await Promise.all([writing, syncing]);
    return { path, ...measurements };
  } finally {
    await Promise.allSettled([writing, syncing]);
    await file.close();
  }
}

async function writeAll(file: FileHandle, chunks: Uint8Array[]): Promise<void> {
  const length = chunks.reduce((sum, { byteLength }) => sum + byteLength, 0);
  let { bytesWritten: offset } = await file.writev(chunks);
  // A nearly full disk causes a short write before it causes an error.
  while (offset < length) offset += (await file.write(Buffer.concat(chunks), offset)).bytesWritten;
}

/** Returns the size, digest and first bytes of a stream, passing each chunk to `onChunk`. */
export async function measureStream(
  source: AsyncIterable<Uint8Array>,
  onChunk: (chunk: Uint8Array) => Promise<void> = async () => {},
): Promise<Omit<SpooledFile, "path">> {
  const hash = createHash("sha256");
  let size = 0;
  let head = new Uint8Array();
  for await (const chunk of source) {
    hash.update(chunk);
    if (head.byteLength < compressionHeadBytes) {
      head = Buffer.concat([head, chunk.subarray(0, compressionHeadBytes)]);
    }
    size += chunk.byteLength;
    if (size > archiveBytesMax) {
      throw failure("invalid", `reading the archive: it has more than ${archiveBytesMax} bytes`);
    }
    await onChunk(chunk);
  }
  return { size, head, digest: `sha256:${hash.digest("hex")}` };
}

/** Returns the first bytes of a stream, and a stream that still yields all of its bytes. */
export async function peekStream(
  archive: AsyncIterable<Uint8Array>,
  headBytes: number = compressionHeadBytes,
): Promise<{ readonly head: Uint8Array; readonly all: Readable }> {
  const iterator = archive[Symbol.asyncIterator]();
  let head = new Uint8Array();
  while (head.byteLength < headBytes) {
    const next = await iterator.next();
    if (next.done === true) break;
    head = Buffer.concat([head, next.value]);
  }
  if (head.byteLength === 0) throw failure("invalid", "the archive is empty");
  async function* all(): AsyncGenerator<Uint8Array> {
    try {
      yield head;
      for (;;) {
        const next = await iterator.next();
        if (next.done === true) return;
        yield next.value;
      }
    } finally {
      await iterator.return?.();
    }
  }
  return { head, all: Readable.from(all(), { objectMode: false }) };
}

function gunzipped(zipped: Readable): Readable {
  const gunzip = createGunzip();
  zipped.once("error", (error) => gunzip.destroy(error));
  gunzip.once("close", () => zipped.destroy());
  return zipped.pipe(gunzip);
}

function resolveLinkTarget(directory: string, target: string): string {
  return archivePath(posix.join(directory, target));
}

/** Classifies an error as either invalid input or a full disk. */
function toArchiveError(error: unknown): Error {
  const code = (error as NodeJS.ErrnoException).code;
  if (code === "ENOSPC" || code === "EDQUOT") {
    return failure("unavailable", "reading the archive: no space left on device", error);
  }
  if (error instanceof ShoalError) {
    return failure(error.code, say`reading the archive: ${error.advice}`, error);
  }
  return failure(
    "invalid",
    `reading the archive: it is corrupt or not a tar archive: ${errorMessage(error)}`,
    error,
  );
}
