/** The place where reading a log begins, found without reading all of it: its last lines, or those since a time. */
import type { FileHandle } from "node:fs/promises";

/** Bytes read at once while lines are counted. */
const chunkBytes: number = 64 * 1024;
const newline = 0x0a;

/** A file of the log, by its number, and an offset in it. */
export interface LogPlace {
  readonly file: number;
  readonly offset: number;
}
export interface LogSearch {
  /** Oldest first. */
  readonly files: readonly string[];
  /** Null for a file that has gone. */
  readonly open: (path: string) => Promise<FileHandle | null>;
  /** Unix nanoseconds of a line; null when it is none. */
  readonly timeOf: (line: Uint8Array) => bigint | null;
  /** Longest line. */
  readonly lineBytesMax: number;
}

/** The start of the last `tail` lines (-1: all), or of a line shortly before `sinceNs` where that is later. */
export async function startOfLog(
  search: LogSearch,
  tail: number,
  sinceNs: bigint | null,
): Promise<LogPlace> {
  const last = tail < 0 ? { file: 0, offset: 0 } : await startOfTail(search, tail);
  if (sinceNs === null) return last;
  const since = await startOfTime(search, sinceNs);
  const isLater =
    since.file > last.file || (since.file === last.file && since.offset > last.offset);
  return isLater ? since : last;
}

async function startOfTail({ files, open }: LogSearch, tail: number): Promise<LogPlace> {
  let left = tail;
  for (let at = files.length - 1; at >= 0; at--) {
    const handle = await open(files[at] ?? "");
    if (handle === null) continue;
    try {
      const found = await backwards(handle, left);
      if (found.offset !== null) return { file: at, offset: found.offset };
      left -= found.lines;
    } finally {
      await handle.close();
    }
  }
  return { file: 0, offset: 0 };
}

/** Looks for the start of the `count`th line from the end; when there are fewer, how many there are. */
async function backwards(
  handle: FileHandle,
  count: number,
): Promise<{ readonly offset: number | null; readonly lines: number }> {
  const { size } = await handle.stat();
  if (count === 0) return { offset: size, lines: 0 };
  const buffer = Buffer.allocUnsafe(chunkBytes);
  let lines = 0;
  for (let end = size; end > 0; ) {
    const start = Math.max(0, end - chunkBytes);
    const { bytesRead } = await handle.read(buffer, 0, end - start, start);
    for (let at = bytesRead - 1; at >= 0; at--) {
      // The newline at the very end closes the last line; each other one closes the line before.
      if (buffer[at] !== newline || start + at === size - 1) continue;
      lines++;
      if (lines === count) return { offset: start + at + 1, lines };
    }
    end = start;
  }
  return { offset: null, lines: size > 0 ? lines + 1 : 0 };
}

/** Times grow in a log, as docker's reader takes it, too: the place is found by halving. */
async function startOfTime(search: LogSearch, sinceNs: bigint): Promise<LogPlace> {
  const { files, open } = search;
  for (let at = files.length - 1; at >= 0; at--) {
    const handle = await open(files[at] ?? "");
    if (handle === null) continue;
    try {
      const offset = await lineBefore(search, handle, sinceNs);
      if (offset !== null) return { file: at, offset };
    } finally {
      await handle.close();
    }
  }
  return { file: 0, offset: 0 };
}

/** The start of a line that is older than `ns`, with few such lines behind it; null when the file begins later. */
async function lineBefore(
  search: LogSearch,
  handle: FileHandle,
  ns: bigint,
): Promise<number | null> {
  const buffer = Buffer.allocUnsafe(2 * search.lineBytesMax);
  const firstFrom = async (offset: number) => {
    const { bytesRead } = await handle.read(buffer, 0, buffer.byteLength, offset);
    return firstLine(search, buffer.subarray(0, bytesRead), offset);
  };
  const first = await firstFrom(0);
  if (first === null || first.at >= ns) return null;
  let from = 0;
  let to = (await handle.stat()).size;
  while (to - from > chunkBytes) {
    const middle = from + Math.floor((to - from) / 2);
    const found = await firstFrom(middle);
    if (found !== null && found.offset < to && found.at < ns) from = found.offset;
    else to = middle;
  }
  return from;
}

/** The first whole line with a time in `data`, which lies at `offset` of the file. */
function firstLine(
  { timeOf }: LogSearch,
  data: Uint8Array,
  offset: number,
): { readonly offset: number; readonly at: bigint } | null {
  for (let start = offset === 0 ? 0 : data.indexOf(newline) + 1; ; ) {
    const end = data.indexOf(newline, start);
    if (end < 0) return null;
    const at = timeOf(data.subarray(start, end));
    if (at !== null) return { offset: offset + start, at };
    start = end + 1;
  }
}
