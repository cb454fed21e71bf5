/** Reading json-file logs as docker writes them, one {"log","stream","time"} a line: tail, since, until, follow, rotation. */
import { createWriteStream, watch } from "node:fs";
import { type FileHandle, mkdtemp, open, rm, stat } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { pipeline } from "node:stream/promises";
import { createGunzip } from "node:zlib";
import type {
  ContainerLogLine,
  ContainerLogQuery,
  ContainerLogs,
} from "../../../engine/containers/logs.ts";
import { parseTimestampNs } from "../../../engine/rfc3339.ts";
import { failure } from "../../../lib/errors.ts";
import { startOfLog } from "./log-start.ts";

/** Bytes read from a file at once. */
const chunkBytes: number = 64 * 1024;
/** Bytes that are read again to detect a truncation; the end of a record with its time fits in them. */
const overlapBytes = 64;
/** Longest line: a message of 16 KiB, every byte escaped, and the rest of the record. */
const lineBytesMax: number = 256 * 1024;
/** Most rotated files that are looked for. */
const rotatedFilesMax = 1_000;
/** Looks at a log's files while they are rotated all the time; then the next change is waited for. */
const rotationTriesMax = 20;
const newline = 0x0a;

/** Logs read from disk. */
export const jsonFileLogs: ContainerLogs = { read: readJsonFileLog };

/** The lines of the log at `path` (and `path.1`, `path.2`, … before it, the highest number oldest). A log that does not exist yet is empty. */
export async function* readJsonFileLog(
  path: string,
  query: ContainerLogQuery,
): AsyncIterable<ContainerLogLine> {
  const changes = query.follow === null ? null : watchChanges(path, query.signal);
  const seen = new SeenLines();
  const decode = (text: string) => {
    const line = decodeLine(text, path);
    return line === null || seen.isRepeated(line.time) ? null : wanted(line, query);
  };
  let position: Position | null = null;
  try {
    const files = await existingFiles(path);
    const open = async (file: string) => (await openAt(file, 0))?.handle ?? null;
    const timeOf = (line: Uint8Array) =>
      parseTimestampNs(decodeLine(Buffer.from(line).toString(), path)?.time ?? "");
    const search = { files, open, timeOf, lineBytesMax };
    const start = await startOfLog(search, query.tail, query.sinceNs);
    for (const [at, file] of files.entries()) {
      if (at < start.file) continue;
      await position?.handle.close();
      position = await openAt(file, at === start.file ? start.offset : 0);
      if (position === null) continue;
      // Without following it ends where the log ends now, however fast that grows.
      if (query.follow === null) position.end = (await position.handle.stat()).size;
      for await (const lines of readToEnd(position, decode, query.signal)) yield* lines;
    }
    if (changes === null || query.follow === null) return;
    let ended = false;
    query.follow.then(() => {
      ended = true;
      changes.poke();
    }, changes.poke);
    while (!query.signal.aborted) {
      const over = ended;
      const mark = changes.mark();
      for await (const lines of readToEnd(position, decode, query.signal)) yield* lines;
      const next = await openNext(path, position);
      if (next !== null) {
        // Rotated, or there at last. What was written to the old file before the rename is read first.
        for await (const lines of readToEnd(position, decode, query.signal)) yield* lines;
        await position?.handle.close();
        position = next;
        if (next.mayRepeat) seen.rewind();
      } else if (over) {
        return;
      } else {
        await changes.after(mark);
      }
    }
  } finally {
    changes?.close();
    await position?.handle.close();
  }
}

/** Recognizes lines that are read a second time. Several lines can have the same time, so those of the last time are counted. */
class SeenLines {
  #time = "";
  #count = 0;
  #skipped: { readonly untilNs: bigint; remaining: number } | null = null;

  /** The following lines may begin before the last one. */
  rewind(): void {
    const untilNs = parseTimestampNs(this.#time);
    this.#skipped = untilNs === null ? null : { untilNs, remaining: this.#count };
  }

  isRepeated(time: string): boolean {
    const skipped = this.#skipped;
    if (skipped !== null) {
      const at = parseTimestampNs(time) ?? skipped.untilNs;
      if (at < skipped.untilNs || (at === skipped.untilNs && skipped.remaining-- > 0)) return true;
      this.#skipped = null;
    }
    this.#count = time === this.#time ? this.#count + 1 : 1;
    this.#time = time;
    return false;
  }
}

interface Position {
  readonly handle: FileHandle;
  readonly inode: number | null;
  offset: number;
  /** Nothing is read from here on. */
  end: number;
  /** The beginning of a line whose end is not there yet. */
  rest: Buffer;
  /** The bytes before `offset`. When the file has others there, it was truncated and has been written again. */
  before: Buffer;
  /** True when the file may be older than the one that was read before it. */
  mayRepeat: boolean;
}

async function openAt(path: string, offset: number): Promise<Position | null> {
  let handle: FileHandle;
  try {
    handle = path.endsWith(".gz") ? await openCompressed(path) : await open(path, "r");
  } catch (error) {
    // Compressed since it was looked for.
    if (isMissing(error) && /\.\d+$/.test(path)) return await openAt(`${path}.gz`, offset);
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return null;
    throw failure("internal", `reading the log ${path}: ${String(error)}`, error);
  }
  // Of the file by its name: what was compressed is read from another one.
  const inode = path.endsWith(".gz") ? await inodeOf(path) : (await handle.stat()).ino;
  const before = Buffer.alloc(Math.min(offset, overlapBytes));
  if (offset > 0) await handle.read(before, 0, before.byteLength, offset - before.byteLength);
  return { handle, inode, offset, end: Infinity, rest: Buffer.alloc(0), before, mayRepeat: false };
}

/** The lines of a compressed file, in one that is gone when it is closed: they are read from any place, and backwards. */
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

/** The file written after the one at `position`; null when that one is still written to. */
async function openNext(path: string, position: Position | null): Promise<Position | null> {
  if (position === null) return await openAt(path, 0);
  if ((await inodeOf(path)) === position.inode) return null;
  for (let tries = 1; ; tries++) {
    const inodes = await Promise.all((await existingFiles(path)).map(inodeOf));
    const files = await existingFiles(path);
    const isSteady = (await Promise.all(files.map(inodeOf))).join() === inodes.join();
    // Rotated out of existence, or compressed: the oldest that is left is next.
    const at = inodes.indexOf(position.inode) + 1;
    const [next, inode] = [files[at], inodes[at] ?? null];
    if (isSteady && (next === undefined || inode === null)) return null;
    const opened = isSteady && next !== undefined ? await openAt(next, 0) : null;
    // Compression gives the file another inode, so the oldest compressed file may be one that was read already.
    if (opened !== null) opened.mayRepeat = at === 0 && files.some((file) => file.endsWith(".gz"));
    // Names move on while a rotation is under way: the file must be the one that was looked at.
    if (opened?.inode === inode || tries === rotationTriesMax) return opened;
    await opened?.handle.close();
  }
}

async function inodeOf(path: string): Promise<number | null> {
  return await stat(path).then(
    (info) => info.ino,
    () => null,
  );
}

/** Yields the lines of each chunk. It starts at the beginning again when the file was truncated, as logrotate's copytruncate does. */
async function* readToEnd(
  position: Position | null,
  decode: (text: string) => ContainerLogLine | null,
  signal: AbortSignal,
): AsyncGenerator<readonly ContainerLogLine[]> {
  const buffer = Buffer.allocUnsafe(overlapBytes + chunkBytes);
  while (position !== null && !signal.aborted) {
    const length = Math.min(chunkBytes, position.end - position.offset);
    if (length <= 0) return;
    const overlap = position.before.byteLength;
    const start = position.offset - overlap;
    const { bytesRead } = await position.handle.read(buffer, 0, overlap + length, start);
    const read = buffer.subarray(0, bytesRead);
    if (!read.subarray(0, overlap).equals(position.before)) {
      position.offset = 0;
      position.before = position.rest = Buffer.alloc(0);
      continue;
    }
    if (bytesRead === overlap) return;
    position.offset = start + bytesRead;
    position.before = Buffer.from(read.subarray(-overlapBytes));
    const data = Buffer.concat([position.rest, read.subarray(overlap)]);
    const end = data.lastIndexOf(newline) + 1;
    // An unfinished line of this length is not a record; reading resumes after its end.
    position.rest = data.byteLength - end > lineBytesMax ? Buffer.alloc(0) : data.subarray(end);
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
    // A power loss leaves zeros or half a line; the lines after it are still good.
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

function wanted(line: ContainerLogLine | null, query: ContainerLogQuery): ContainerLogLine | null {
  if (line === null) return null;
  if (!(line.stream === "stdout" ? query.stdout : query.stderr)) return null;
  if (query.sinceNs === null && query.untilNs === null) return line;
  const at = parseTimestampNs(line.time);
  if (at === null) return line;
  if (query.sinceNs !== null && at < query.sinceNs) return null;
  if (query.untilNs !== null && at > query.untilNs) return null;
  return line;
}

/** The log's files that exist, oldest first. One number may be free: a rotation renames the oldest file first. */
async function existingFiles(path: string): Promise<readonly string[]> {
  const files = [path];
  let missing = 0;
  for (let number = 1; number <= rotatedFilesMax && missing < 2; number++) {
    const rotated = `${path}.${number}`;
    const names = [rotated, `${rotated}.gz`];
    const inodes = await Promise.all(names.map(inodeOf));
    const there = names.find((_, index) => inodes[index] !== null);
    missing = there === undefined ? missing + 1 : 0;
    if (there !== undefined) files.unshift(there);
  }
  return files;
}

/** Notices changes of `path` by its directory (a rotated file is another one); a change between a mark and the wait is not lost. */
function watchChanges(
  path: string,
  signal: AbortSignal,
): { mark(): number; poke(): void; after(mark: number): Promise<void>; close(): void } {
  let count = 0;
  let wake: (() => void) | null = null;
  const changed = () => {
    count++;
    wake?.();
    wake = null;
  };
  const name = basename(path);
  const watcher = watch(dirname(path), (_kind, file) => {
    if (file === null || file === name) changed();
  });
  watcher.on("error", changed);
  signal.addEventListener("abort", changed);
  return {
    mark: () => count,
    poke: changed,
    after: (mark) =>
      new Promise((resolve) => {
        if (count !== mark || signal.aborted) resolve();
        else wake = resolve;
      }),
    close: () => {
      signal.removeEventListener("abort", changed);
      watcher.close();
    },
  };
}
