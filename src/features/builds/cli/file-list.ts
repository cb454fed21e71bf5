/** Lists the files of a source with their digests. It never follows a link. */
import { createHash } from "node:crypto";
import * as fs from "node:fs";
import { isAbsolute, join, posix, relative } from "node:path";
import { errorMessage, failure } from "../../../lib/errors.ts";
import { decodeFileName, encodePath, formatPathBytes } from "../../../lib/file-names.ts";
import { TimeSlices } from "../../../lib/time-slices.ts";
import { formatDiskSize } from "../../../model/disk-usage.ts";
import { ListDigest } from "../digests.ts";
import { sourceBytesMax, sourceFilesMax } from "../model/limits.ts";
import type { FileEntry } from "../model/messages.ts";

const chunkBytes: number = 256 * 1024;

export interface FileList {
  readonly directory: string;
  readonly entries: readonly FileEntry[];
  readonly digest: string;
}

/** The size and digest of the files that have been read, by their absolute path. */
export type KnownFiles = Map<string, readonly [sizeBytes: number, digest: string]>;

/** Yields the content of a regular file. The next chunk overwrites the previous one. */
export function* readChunks(path: string, bytesMax: number): Generator<Buffer> {
  const { O_RDONLY, O_NOFOLLOW, O_NONBLOCK } = fs.constants;
  const descriptor = fs.openSync(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK);
  try {
    const buffer = Buffer.allocUnsafe(Math.min(chunkBytes, bytesMax));
    for (let left = bytesMax; left > 0;) {
      const count = fs.readSync(descriptor, buffer, 0, Math.min(left, buffer.byteLength), null);
      if (count === 0) return;
      left -= count;
      yield buffer.subarray(0, count);
    }
  } finally {
    fs.closeSync(descriptor);
  }
}

/** Returns the real path. A path outside the project is allowed if the project names it as such. */
export function resolveInProject(project: string, path: string): string {
  const real = fs.realpathSync(path);
  if (!isInside(project, path) || isInside(fs.realpathSync(project), real)) return real;
  throw failure(
    "invalid",
    `${path} leads out of the project through a link, to ${real}; name that path instead`,
  );
}

export function isMissing(error: unknown): boolean {
  const { code } = error as NodeJS.ErrnoException;
  return code === "ENOENT" || code === "ENOTDIR";
}

/** Collects paths first, so that a source that is too large is refused before any file is read. */
export class FileCollector {
  readonly directory: string;
  readonly slices: TimeSlices;
  readonly #entries = new Map<string, FileEntry>();
  readonly #advice: string;
  #bytes = 0;

  /** `advice` says how to make the source smaller. */
  constructor(directory: string, advice: string, signal: AbortSignal) {
    this.directory = directory;
    this.slices = new TimeSlices(signal);
    this.#advice = advice;
  }

  /** Returns null if the path does not exist. */
  stat(path: string): fs.Stats | null {
    try {
      return fs.lstatSync(this.#locate(path));
    } catch (error) {
      if (isMissing(error)) return null;
      throw this.#readError(path, error);
    }
  }

  readDirectory(path: string): readonly string[] {
    try {
      return fs.readdirSync(this.#locate(path), "buffer").map(decodeFileName);
    } catch (error) {
      if (isMissing(error)) return [];
      throw this.#readError(path, error);
    }
  }

  readLink(path: string): string {
    return decodeFileName(fs.readlinkSync(this.#locate(path), "buffer"));
  }

  /** Adds a path and its parents. Sockets, FIFOs and devices are skipped. */
  add(path: string, stats: fs.Stats): void {
    if (stats.isDirectory()) this.addDirectory(path);
    else if (stats.isSymbolicLink()) this.#put([path, "link", 0, this.readLink(path)]);
    else if (stats.isFile())
      this.#put([path, stats.mode & 0o100 ? "executable" : "file", stats.size, ""]);
  }

  addDirectory(path: string): void {
    if (path !== "" && path !== ".") this.#put([path, "directory", 0, ""]);
  }

  /** Reads the files. One that has been removed in the meantime is left out. */
  async finish(known: KnownFiles): Promise<FileList> {
    const entries: FileEntry[] = [];
    // A directory's name is a prefix of its children's, so it comes before them.
    for (const entry of [...this.#entries.values()].sort(([a], [b]) => (a < b ? -1 : 1))) {
      const [path, kind, sizeBytes] = entry;
      const isFile = kind === "file" || kind === "executable";
      const content = isFile ? await this.#digestFile(path, sizeBytes, known) : null;
      if (content !== null) entries.push([path, kind, ...content]);
      else if (!isFile) entries.push(entry);
    }
    return { directory: this.directory, entries, digest: new ListDigest().add(entries).finish() };
  }

  async #digestFile(path: string, bytesMax: number, known: KnownFiles) {
    const absolute = join(this.directory, path);
    const earlier = known.get(absolute);
    if (earlier !== undefined) return earlier;
    const hash = createHash("sha256");
    let sizeBytes = 0;
    try {
      for (const chunk of readChunks(absolute, bytesMax)) {
        hash.update(chunk);
        sizeBytes += chunk.byteLength;
        if (this.slices.isExpired()) await this.slices.next();
      }
    } catch (error) {
      if (isMissing(error)) return null;
      throw this.#readError(path, error);
    }
    const content = [sizeBytes, hash.digest("hex")] as const;
    known.set(absolute, content);
    return content;
  }

  #put(entry: FileEntry): void {
    const [path, , sizeBytes, target] = entry;
    if (this.#entries.has(path)) return;
    if (!path.isWellFormed() || !target.isWellFormed()) {
      const [part, remedy] = path.isWellFormed() ? ["target", "change"] : ["name", "rename"];
      throw failure(
        "invalid",
        `${formatPathBytes(join(this.directory, path))} cannot be sent, because its ${part} is not UTF-8; ${remedy} it, or ${this.#advice}`,
      );
    }
    this.addDirectory(posix.dirname(path));
    this.#entries.set(path, entry);
    this.#bytes += sizeBytes;
    if (this.#entries.size <= sourceFilesMax && this.#bytes <= sourceBytesMax) return;
    const limit =
      this.#bytes > sourceBytesMax ? formatDiskSize(sourceBytesMax) : `${sourceFilesMax} files`;
    throw failure(
      "invalid",
      `the files in ${this.directory} exceed the limit of ${limit}, which was reached at ${path}; ${this.#advice}`,
    );
  }

  #locate(path: string): string | Buffer {
    return encodePath(join(this.directory, path));
  }

  #readError(path: string, error: unknown): Error {
    if ((error as Error).name === "AbortError") return error as Error;
    const message = `reading ${join(this.directory, path)}: ${errorMessage(error)}; ${this.#advice}`;
    return failure("invalid", message, error);
  }
}

function isInside(directory: string, path: string): boolean {
  const route = relative(directory, path);
  return route !== ".." && !route.startsWith("../") && !isAbsolute(route);
}
