/**
 * Reads logs in Docker's json-file format, which has one `{"log","stream","time"}` record per line.
 * Supports tail, since, until, follow and rotation.
 */
import { createWriteStream, watch } from "node:fs";
import { type FileHandle, mkdtemp, open, rm, stat } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { pipeline } from "node:stream/promises";
import { createGunzip } from "node:zlib";
import { failure } from "../../../../lib/errors.ts";
import type {
  ContainerLogLine,
  ContainerLogQuery,
  ContainerLogs,
} from "../../../containers/logs.ts";
import { parseTimestampNs } from "../../../rfc3339.ts";
import { findLogStart } from "./log-start.ts";

/** The size of one read. */
const chunkBytes: number = 64 * 1024;
/**
 * The number of bytes that are read again to detect truncation. It covers the end of a record,
 * including its timestamp.
 */
const overlapBytes = 64;
/**
 * The maximum line length, which allows for a fully escaped 16 KiB message and the rest of the
 * record.
 */
const lineBytesMax: number = 256 * 1024;
/** The maximum number of rotated files to look for. */
const rotatedFilesMax = 1_000;
/**
 * The maximum number of attempts to find the next file during rapid rotation. After that, the
 * reader waits for the next change.
 */
const rotationTriesMax = 20;
const newline = 0x0a;

/** The ContainerLogs implementation that reads from disk. */
export const jsonFileLogs: ContainerLogs = { read: readJsonFileLog };

/**
 * Reads the log at `path`, preceded by its rotated files `path.1`, `path.2` and so on, where the
 * highest number is the oldest. A log that does not exist yet is empty.
 */
export async function* readJsonFileLog(
  path: string,
  query: ContainerLogQuery,
): AsyncIterable<ContainerLogLine> {
  const watcher = query.follow === null ? null : watchChanges(path, query.signal);
  const seenLines = new SeenLines();
  const decode = (text: string) => {
    const line = decodeLine(text, path);
    return line === null || seenLines.isRepeated(line.time) ? null : applyFilters(line, query);
  };
  let position: ReadCursor | null = null;
  try {
    const files = await existingFiles(path);
    const open = async (file: string) => (await openAt(file, 0))?.handle ?? null;
    const parseLineTime = (line: Uint8Array) =>
      parseTimestampNs(decodeLine(Buffer.from(line).toString(), path)?.time ?? "");
    const search = { files, open, parseLineTime, lineBytesMax };
    const start = await findLogStart(search, query.tail, query.sinceNs);
    for (const [fileIndex, file] of files.entries()) {
      if (fileIndex < start.file) continue;
      await position?.handle.close();
      position = await openAt(file, fileIndex === start.file ? start.offset : 0);
      if (position === null) continue;
      // Without follow, stop at the current end of the file, however fast it grows.
      if (query.follow === null) position.end = (await position.handle.stat()).size;
      for await (const lines of readToEnd(position, decode, query.signal)) yield* lines;
    }
    if (watcher === null || query.follow === null) return;
    let hasExited = false;
    query.follow.then(() => {
      hasExited = true;
      watcher.notify();
    }, watcher.notify);
    while (!query.signal.aborted) {
      const hadExited = hasExited;
      const changeCount = watcher.changeCount();
      for await (const lines of readToEnd(position, decode, query.signal)) yield* lines;
      const next = await openNext(path, position);
      if (next !== null) {
        // The log was rotated or has just been created. First read what was written to the old file
        // before the rename.
        for await (const lines of readToEnd(position, decode, query.signal)) yield* lines;
        await position?.handle.close();
        position = next;
        if (next.mayRepeat) seenLines.rewind();
      } else if (hadExited) {
        return;
      } else {
        await watcher.waitForChange(changeCount);
      }
    }
  } finally {
    watcher?.close();
    await position?.handle.close();
  }
}

/**
 * Detects lines that are read a second time. Several lines can share a timestamp, so the lines with
 * the latest timestamp are counted.
 */
class SeenLines {
  #time = "";
  #count = 0;
  #skipped: { readonly untilNs: bigint; remaining: number } | null = null;

  /** Prepares for the reader to go back, so that lines up to the last one seen are skipped. */
  rewind(): void {
    const untilNs = parseTimestampNs(this.#time);
    this.#skipped = untilNs === null ? null : { untilNs, remaining: this.#count };
  }

  isRepeated(time: string): boolean {
    const skipped = this.#skipped;
    if (skipped !== null) {
      const timeNs = parseTimestampNs(time) ?? skipped.untilNs;
      if (timeNs < skipped.untilNs || (timeNs === skipped.untilNs && skipped.remaining-- > 0))
        return true;
      this.#skipped = null;
    }
    this.#count = time === this.#time ? this.#count + 1 : 1;
    this.#time = time;
    return false;
  }
}

interface ReadCursor {
  readonly handle: FileHandle;
  readonly inode: number | null;
  offset: number;
  /** The offset at which reading stops. */
  end: number;
  /** The start of a line whose end has not been read yet. */
  partialLine: Buffer;
  /**
   * The bytes just before `offset`. If the file has different bytes there, it was truncated and
   * written again.
   */
  precedingBytes: Buffer;
  /** True if this file may be older than the one that was read before it. */
  mayRepeat: boolean;
}

async function openAt(path: string, offset: number): Promise<ReadCursor | null> {
  let handle: FileHandle;
  try {
    handle = path.endsWith(".gz") ? await openCompressed(path) : await open(path, "r");
  } catch (error) {
    // The file may have been compressed since it was listed.
    if (isMissing(error) && /\.\d+$/.test(path)) return await openAt(`${path}.gz`, offset);
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return null;
    throw failure("internal", `reading the log ${path}: ${String(error)}`, error);
  }
  // For a compressed file, use the inode of the .gz file, because the handle refers to a temporary
  // copy.
  const inode = path.endsWith(".gz") ? await getInode(path) : (await handle.stat()).ino;
  const precedingBytes = Buffer.alloc(Math.min(offset, overlapBytes));
  if (offset > 0)
    await handle.read(
      precedingBytes,
      0,
      precedingBytes.byteLength,
      offset - precedingBytes.byteLength,
    );
  return {
    handle,
    inode,
    offset,
    end: Infinity,
    partialLine: Buffer.alloc(0),
    precedingBytes,
    mayRepeat: false,
  };
}

/**
 * Decompresses a log into an unlinked temporary file, so that it can be read at any offset and
 * backwards.
 */
async function openCompressed(path: string): Promise<FileHandle> {
  const directory = await mkdtemp(join(tmpdir(), "shoal-log-"));
  try {
    const plain = join(directory, "log");
    const source = await open(path, "r");
    await pipeline(source.createReadStream(), createGunzip(), createWriteStream(plain));
    return await open(plain, "r");
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

function isMissing(error: unknown): boolean {
  return (error as NodeJS.ErrnoException).code === "ENOENT";
}

/**
 * Opens the log file that follows the file at `position`. Returns null if the file at `position` is
 * still the newest.
 */
async function openNext(path: string, position: ReadCursor | null): Promise<ReadCursor | null> {
  if (position === null) return await openAt(path, 0);
  if ((await getInode(path)) === position.inode) return null;
  for (let tries = 1; ; tries++) {
    const inodes = await Promise.all((await existingFiles(path)).map(getInode));
    const files = await existingFiles(path);
    const isStable = (await Promise.all(files.map(getInode))).join() === inodes.join();
    // If the file was compressed or deleted by rotation, `nextIndex` is 0, so reading continues
    // with the oldest remaining file.
    const nextIndex = inodes.indexOf(position.inode) + 1;
    const [next, inode] = [files[nextIndex], inodes[nextIndex] ?? null];
    if (isStable && (next === undefined || inode === null)) return null;
    const opened = isStable && next !== undefined ? await openAt(next, 0) : null;
    // Compression changes a file's inode, so the oldest compressed file may be one that has already
    // been read.
    if (opened !== null)
      opened.mayRepeat = nextIndex === 0 && files.some((file) => file.endsWith(".gz"));
    // Files are renamed during a rotation, so verify that the opened file is the one that was
    // selected.
    if (opened?.inode === inode || tries === rotationTriesMax) return opened;
    await opened?.handle.close();
  }
}

async function getInode(path: string): Promise<number | null> {
  return await stat(path).then(
    (info) => info.ino,
    () => null,
  );
}

/**
 * Yields the lines of each chunk. Starts from the beginning again if the file was truncated, for
 * example by logrotate's copytruncate.
 */
async function* readToEnd(
  position: ReadCursor | null,
  decode: (text: string) => ContainerLogLine | null,
  signal: AbortSignal,
): AsyncGenerator<readonly ContainerLogLine[]> {
  const buffer = Buffer.allocUnsafe(overlapBytes + chunkBytes);
  while (position !== null && !signal.aborted) {
    const length = Math.min(chunkBytes, position.end - position.offset);
    if (length <= 0) return;
    const overlap = position.precedingBytes.byteLength;
    const start = position.offset - overlap;
    const { bytesRead } = await position.handle.read(buffer, 0, overlap + length, start);
    const read = buffer.subarray(0, bytesRead);
    if (!read.subarray(0, overlap).equals(position.precedingBytes)) {
      position.offset = 0;
      position.precedingBytes = position.partialLine = Buffer.alloc(0);
      continue;
    }
    if (bytesRead === overlap) return;
    position.offset = start + bytesRead;
    position.precedingBytes = Buffer.from(read.subarray(-overlapBytes));
    const data = Buffer.concat([position.partialLine, read.subarray(overlap)]);
    const end = data.lastIndexOf(newline) + 1;
    // An incomplete line of this length cannot be a valid record, so discard it.
    position.partialLine =
      data.byteLength - end > lineBytesMax ? Buffer.alloc(0) : data.subarray(end);
    const lines = data.toString("utf8", 0, end).split("\n").map(decode);
    yield lines.filter((line) => line !== null);
  }
}

function decodeLine(text: string, path: string): ContainerLogLine | null {
  if (text === "") return null;
  let record: {
    log?: unknown;
    stream?: unknown;
    time?: unknown;
    attrs?: ContainerLogLine["attributes"];
  } | null;
  try {
    record = JSON.parse(text);
  } catch (error) {
    // A power loss can leave zeros or a partial line. The lines after it are still valid.
    if (error instanceof SyntaxError) return null;
    throw failure("internal", `reading the log ${path}: ${String(error)}`, error);
  }
  if (typeof record?.log !== "string" || typeof record.time !== "string") return null;
  return {
    stream: record.stream === "stderr" ? "stderr" : "stdout",
    time: record.time,
    line: Buffer.from(record.log, "utf8"),
    attributes: record.attrs,
  };
}

function applyFilters(
  line: ContainerLogLine | null,
  query: ContainerLogQuery,
): ContainerLogLine | null {
  if (line === null) return null;
  if (!(line.stream === "stdout" ? query.stdout : query.stderr)) return null;
  if (query.sinceNs === null && query.untilNs === null) return line;
  const timeNs = parseTimestampNs(line.time);
  if (timeNs === null) return line;
  if (query.sinceNs !== null && timeNs < query.sinceNs) return null;
  if (query.untilNs !== null && timeNs > query.untilNs) return null;
  return line;
}

/**
 * Returns the log's existing files, oldest first. The numbers may have a gap of one during a
 * rotation, which renames the oldest file first.
 */
async function existingFiles(path: string): Promise<readonly string[]> {
  const files = [path];
  let missing = 0;
  for (let number = 1; number <= rotatedFilesMax && missing < 2; number++) {
    const rotated = `${path}.${number}`;
    const names = [rotated, `${rotated}.gz`];
    const inodes = await Promise.all(names.map(getInode));
    const existing = names.find((_, index) => inodes[index] !== null);
    missing = existing === undefined ? missing + 1 : 0;
    if (existing !== undefined) files.unshift(existing);
  }
  return files;
}

/**
 * Watches `path` for changes through its directory, because rotation replaces the file.
 * `waitForChange` takes an earlier result of `changeCount`, so that a change between the two calls
 * is not missed.
 */
function watchChanges(
  path: string,
  signal: AbortSignal,
): {
  changeCount(): number;
  notify(): void;
  waitForChange(changeCount: number): Promise<void>;
  close(): void;
} {
  let count = 0;
  let wake: (() => void) | null = null;
  const notify = () => {
    count++;
    wake?.();
    wake = null;
  };
  const name = basename(path);
  const watcher = watch(dirname(path), (_kind, file) => {
    if (file === null || file === name) notify();
  });
  watcher.on("error", notify);
  signal.addEventListener("abort", notify);
  return {
    changeCount: () => count,
    notify,
    waitForChange: (changeCount) =>
      new Promise((resolve) => {
        if (count !== changeCount || signal.aborted) resolve();
        else wake = resolve;
      }),
    close: () => {
      signal.removeEventListener("abort", notify);
      watcher.close();
    },
  };
}
