/**
 * Finds the position at which to start reading a log for `tail` or `since`, without reading the
 * whole log.
 */
import type { FileHandle } from "node:fs/promises";

/** The size of one read while counting lines. */
const chunkBytes: number = 64 * 1024;
const newline = 0x0a;

/** A position in a log: an index into `files`, and an offset in that file. */
export interface LogPosition {
  readonly file: number;
  readonly offset: number;
}
export interface LogSearch {
  /** The log's files, oldest first. */
  readonly files: readonly string[];
  /** Opens a file, or returns null if it no longer exists. */
  readonly open: (path: string) => Promise<FileHandle | null>;
  /**
   * Returns a line's timestamp in nanoseconds since the Unix epoch, or null if it is not a valid
   * record.
   */
  readonly parseLineTime: (line: Uint8Array) => bigint | null;
  /** The maximum length of a line. */
  readonly lineBytesMax: number;
}

/**
 * Returns the later of two positions: the start of the last `tail` lines (-1 for all), and the
 * start of a line shortly before `sinceNs`.
 */
export async function findLogStart(
  search: LogSearch,
  tail: number,
  sinceNs: bigint | null,
): Promise<LogPosition> {
  const tailStart = tail < 0 ? { file: 0, offset: 0 } : await startOfTail(search, tail);
  if (sinceNs === null) return tailStart;
  const sinceStart = await startOfTime(search, sinceNs);
  const isLater =
    sinceStart.file > tailStart.file ||
    (sinceStart.file === tailStart.file && sinceStart.offset > tailStart.offset);
  return isLater ? sinceStart : tailStart;
}

async function startOfTail({ files, open }: LogSearch, tail: number): Promise<LogPosition> {
  let remaining = tail;
  for (let index = files.length - 1; index >= 0; index--) {
    const handle = await open(files[index] ?? "");
    if (handle === null) continue;
    try {
      const found = await scanBackwards(handle, remaining);
      if (found.offset !== null) return { file: index, offset: found.offset };
      remaining -= found.lines;
    } finally {
      await handle.close();
    }
  }
  return { file: 0, offset: 0 };
}

/**
 * Finds the start of the `count`th line from the end. If the file has fewer lines, returns a null
 * offset and the number of lines.
 */
async function scanBackwards(
  handle: FileHandle,
  count: number,
): Promise<{ readonly offset: number | null; readonly lines: number }> {
  const { size } = await handle.stat();
  if (count === 0) return { offset: size, lines: 0 };
  const buffer = Buffer.allocUnsafe(chunkBytes);
  let lines = 0;
  for (let end = size; end > 0;) {
    const start = Math.max(0, end - chunkBytes);
    const { bytesRead } = await handle.read(buffer, 0, end - start, start);
    for (let index = bytesRead - 1; index >= 0; index--) {
      // A newline at the end of the file terminates the last line. Every other newline marks the
      // start of a line.
      if (buffer[index] !== newline || start + index === size - 1) continue;
      lines++;
      if (lines === count) return { offset: start + index + 1, lines };
    }
    end = start;
  }
  return { offset: null, lines: size > 0 ? lines + 1 : 0 };
}

/**
 * Finds the position by binary search. Like Docker's reader, it assumes that timestamps increase
 * through the log.
 */
async function startOfTime(search: LogSearch, sinceNs: bigint): Promise<LogPosition> {
  const { files, open } = search;
  for (let index = files.length - 1; index >= 0; index--) {
    const handle = await open(files[index] ?? "");
    if (handle === null) continue;
    try {
      const offset = await lineBefore(search, handle, sinceNs);
      if (offset !== null) return { file: index, offset };
    } finally {
      await handle.close();
    }
  }
  return { file: 0, offset: 0 };
}

/**
 * Returns the offset of a line that is older than `sinceNs` and close to the last such line.
 * Returns null if the file does not start with an older line.
 */
async function lineBefore(
  search: LogSearch,
  handle: FileHandle,
  sinceNs: bigint,
): Promise<number | null> {
  const buffer = Buffer.allocUnsafe(2 * search.lineBytesMax);
  const readFirstLineAt = async (offset: number) => {
    const { bytesRead } = await handle.read(buffer, 0, buffer.byteLength, offset);
    return firstLine(search, buffer.subarray(0, bytesRead), offset);
  };
  const first = await readFirstLineAt(0);
  if (first === null || first.timeNs >= sinceNs) return null;
  let low = 0;
  let high = (await handle.stat()).size;
  while (high - low > chunkBytes) {
    const middle = low + Math.floor((high - low) / 2);
    const found = await readFirstLineAt(middle);
    if (found !== null && found.offset < high && found.timeNs < sinceNs) low = found.offset;
    else high = middle;
  }
  return low;
}

/**
 * Returns the first complete line with a timestamp in `data`, which was read from `offset` in the
 * file.
 */
function firstLine(
  { parseLineTime }: LogSearch,
  data: Uint8Array,
  offset: number,
): { readonly offset: number; readonly timeNs: bigint } | null {
  for (let start = offset === 0 ? 0 : data.indexOf(newline) + 1; ;) {
    const end = data.indexOf(newline, start);
    if (end < 0) return null;
    const timeNs = parseLineTime(data.subarray(start, end));
    if (timeNs !== null) return { offset: offset + start, timeNs };
    start = end + 1;
  }
}
