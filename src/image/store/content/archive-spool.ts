/** An image archive, a tar of any compression that docker takes, spooled entry by entry into a directory: bounded, hashed, every path checked. */
import { createHash } from "node:crypto";
import { createReadStream, type Dirent } from "node:fs";
import { open, opendir, readFile, readlink } from "node:fs/promises";
import { join, posix, relative } from "node:path";
import { Readable } from "node:stream";
import { createGunzip } from "node:zlib";
import { createTarDecoder } from "modern-tar";
import { failure, messageOf, ShoalError } from "../../../lib/errors.ts";
import {
  type Compression,
  compressionHeadBytes,
  detectCompression,
} from "../../format/compression.ts";
import { archivePath, documentBytesMax } from "../../format/manifest.ts";
import type { Descriptor } from "../../format/registry.ts";

/** Largest archive that is taken, unpacked, in bytes. */
const archiveBytesMax: number = 64 * 1024 ** 3;
/** Most entries in one archive. */
const entriesMax = 20_000;

/** Bytes that are written at a time: an archive comes in small pieces. */
const writeBytes: number = 1024 * 1024;

export interface SpooledFile {
  readonly path: string;
  readonly size: number;
  /** sha256:… of the bytes. */
  readonly digest: string;
  /** The first bytes, which tell its compression. */
  readonly head: Uint8Array;
}

/** A spooled layer in the words of manifests; null for a compression that these do not know. */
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
/** The regular files of an archive, by their path in it; links are followed. */
export interface SpooledArchive {
  get(path: string): SpooledFile | null;
  /** The bytes of a JSON document. Throws invalid when it is missing or too large. */
  read(path: string): Promise<Uint8Array>;
}

/** Unpacks a tar of any compression that the core knows into a directory that must not exist. */
export type UnpackArchive = (archive: string, destination: string) => Promise<unknown>;

interface Contents {
  readonly files: Map<string, SpooledFile>;
  /** Of a link the path that it leads to. */
  readonly links: Map<string, string>;
}

/** Spools `archive` into `directory`, which must exist. Throws ShoalError("invalid") for what is no such archive. */
export async function spoolArchive(
  archive: AsyncIterable<Uint8Array>,
  directory: string,
  unpack: UnpackArchive,
): Promise<SpooledArchive> {
  try {
    const { head, all } = await peeked(archive);
    const compression = detectCompression(head);
    const plain = compression === "none" || compression === "gzip";
    const contents = plain
      ? await readEntries(compression === "gzip" ? gunzipped(all) : all, directory)
      : await unpackedContents(all, directory, unpack);
    return spooled(contents);
  } catch (error) {
    throw describe(error);
  }
}

async function readEntries(tar: Readable, directory: string): Promise<Contents> {
  const contents: Contents = { files: new Map(), links: new Map() };
  let bytes = 0;
  let entries = 0;
  for await (const entry of webStream(tar).pipeThrough(createTarDecoder({ strict: true }))) {
    const { header } = entry;
    if (++entries > entriesMax) throw failure("invalid", `more than ${entriesMax} entries`);
    const kind = header.type ?? "file";
    if (kind === "file") {
      bytes += header.size;
      if (bytes > archiveBytesMax) {
        throw failure("invalid", `more than ${archiveBytesMax} bytes unpacked`);
      }
      const name = archivePath(header.name);
      contents.files.set(name, await spoolFile(join(directory, String(entries)), entry.body));
    } else {
      await entry.body.cancel();
      if (kind === "directory") continue;
      const name = archivePath(header.name);
      const target = header.linkname ?? "";
      if (kind === "symlink") contents.links.set(name, within(posix.dirname(name), target));
      else if (kind === "link") contents.links.set(name, archivePath(target));
    }
  }
  if (entries === 0) throw failure("invalid", "it holds nothing");
  return contents;
}

/** Compressions that Node cannot decode are left to the native core. */
async function unpackedContents(
  all: Readable,
  directory: string,
  unpack: UnpackArchive,
): Promise<Contents> {
  const root = join(directory, "unpacked");
  await unpack((await spoolFile(join(directory, "archive"), all)).path, root);
  const contents: Contents = { files: new Map(), links: new Map() };
  let entries = 0;
  for await (const entry of entriesBelow(root)) {
    if (++entries > entriesMax) throw failure("invalid", `more than ${entriesMax} entries`);
    const path = join(entry.parentPath, entry.name);
    const name = relative(root, path);
    if (entry.isFile()) {
      contents.files.set(name, { path, ...(await measured(createReadStream(path))) });
    } else if (entry.isSymbolicLink()) {
      contents.links.set(name, within(posix.dirname(name), await readlink(path)));
    }
  }
  return contents;
}

async function* entriesBelow(directory: string): AsyncGenerator<Dirent> {
  for await (const entry of await opendir(directory)) {
    yield entry;
    if (entry.isDirectory()) yield* entriesBelow(join(directory, entry.name));
  }
}

function spooled({ files, links }: Contents): SpooledArchive {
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
        throw failure("invalid", `${path} has ${file.size} bytes, more than ${documentBytesMax}`);
      }
      return await readFile(file.path);
    },
  };
}

/** Writes bytes to `path`, as they come; answers their size and digest. The file is not synced: it lives as long as one load. */
export async function spoolFile(
  path: string,
  source: AsyncIterable<Uint8Array>,
): Promise<SpooledFile> {
  const file = await open(path, "wx", 0o600);
  try {
    let held: Uint8Array[] = [];
    let heldBytes = 0;
    const flush = async () => {
      const bytes = Buffer.concat(held);
      held = [];
      heldBytes = 0;
      // A full disk makes a write short before it makes one fail.
      for (let done = 0; done < bytes.byteLength; ) {
        done += (await file.write(bytes, done)).bytesWritten;
      }
    };
    const found = await measured(source, async (chunk) => {
      held.push(chunk);
      heldBytes += chunk.byteLength;
      if (heldBytes >= writeBytes) await flush();
    });
    await flush();
    return { path, ...found };
  } finally {
    await file.close();
  }
}

/** Size, digest and first bytes of what comes, each chunk of which `take` is given. */
export async function measured(
  source: AsyncIterable<Uint8Array>,
  take: (chunk: Uint8Array) => Promise<void> = async () => {},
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
      throw failure("invalid", `reading the archive: more than ${archiveBytesMax} bytes`);
    }
    await take(chunk);
  }
  return { size, head, digest: `sha256:${hash.digest("hex")}` };
}

/**
 * A web stream that reads one chunk at a time. Not Readable.toWeb: when its reader gives up between two chunks, the next
 * one is thrown as an exception that nobody can catch ("Controller is already closed").
 */
export function webStream(source: AsyncIterable<Uint8Array>): ReadableStream<Uint8Array> {
  const iterator = source[Symbol.asyncIterator]();
  return new ReadableStream({
    async pull(controller) {
      const next = await iterator.next();
      if (next.done === true) controller.close();
      else controller.enqueue(next.value);
    },
    async cancel() {
      await iterator.return?.();
    },
  });
}

/** The first bytes, and all of them. */
export async function peeked(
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
  if (head.byteLength === 0) throw failure("invalid", "it holds nothing");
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

function within(directory: string, target: string): string {
  return archivePath(posix.join(directory, target));
}

/** The error as the user's mistake or the disk's. */
function describe(error: unknown): Error {
  const code = (error as NodeJS.ErrnoException).code;
  if (code === "ENOSPC" || code === "EDQUOT") {
    return failure("unavailable", "reading the archive: no space left on device", error);
  }
  if (error instanceof ShoalError) {
    return failure(error.code, `reading the archive: ${error.message}`, error);
  }
  return failure(
    "invalid",
    `reading the archive: it is broken, or no tar archive: ${messageOf(error)}`,
    error,
  );
}
