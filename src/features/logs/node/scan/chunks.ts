/** Reads the files of a log in chunks of whole lines, while they are rotated and compressed. */
import { type FileHandle, open } from "node:fs/promises";
import { pipeline } from "node:stream";
import { createGunzip } from "node:zlib";
import { listLogFiles } from "../../../../engine/adapters/containers/logs/log-files.ts";
import { isCompressed } from "../../model/task-log.ts";

const chunkBytes: number = 256 * 1024;
/** It allows for a fully escaped message of 16 KiB and the rest of its record. */
const lineBytesMax: number = 256 * 1024;
const newline = 0x0a;
const empty: Buffer = Buffer.alloc(0);

/** The lines of a file that begin between two offsets of its uncompressed content. */
export interface FileRange {
  readonly path: string;
  /** Set for a file in a container's directory, whose name changes with each rotation. */
  readonly inode: number | null;
  readonly start: number;
  /** Infinity for a compressed file. */
  readonly end: number;
  readonly modifiedMs: number;
}

interface OpenFile {
  readonly handle: FileHandle;
  readonly isCompressed: boolean;
}

/** A file that has been removed has no chunks. */
export async function* readChunks(range: FileRange): AsyncGenerator<Buffer> {
  const file = await openRange(range);
  if (file === null) return;
  try {
    const content = file.isCompressed ? decompress(file.handle) : readPlain(file.handle, range);
    yield* cutAtLines(content, file.isCompressed ? 0 : range.start, range);
  } finally {
    await file.handle.close();
  }
}

/** Yields the last chunk first. Returns false without any chunk if the file is compressed. */
export async function* readChunksBackwards(range: FileRange): AsyncGenerator<Buffer, boolean> {
  const file = await openRange(range);
  if (file === null) return true;
  const { handle } = file;
  try {
    if (file.isCompressed) return false;
    for (let end = range.end; end > range.start; end -= chunkBytes) {
      const part = { ...range, start: Math.max(range.start, end - chunkBytes), end };
      const chunks: Buffer[] = [];
      for await (const chunk of cutAtLines(readPlain(handle, part), part.start, part)) {
        chunks.push(chunk);
      }
      yield Buffer.concat(chunks);
    }
    return true;
  } finally {
    await handle.close();
  }
}

async function openRange({ path, inode }: FileRange): Promise<OpenFile | null> {
  const tryOpen = async (name: string): Promise<OpenFile | null> => {
    const handle = await open(name, "r").catch((error: NodeJS.ErrnoException) => {
      if (error.code === "ENOENT") return null;
      throw error;
    });
    if (handle !== null && (inode === null || (await handle.stat()).ino === inode)) {
      return { handle, isCompressed: isCompressed(name) };
    }
    await handle?.close();
    return null;
  };
  let file = await tryOpen(path);
  if (file !== null || inode === null) return file ?? (await tryOpen(`${path}.gz`));
  for (const sibling of await listLogFiles(path.replace(/\.\d+(?:\.gz)?$/, ""))) {
    file ??= await tryOpen(sibling.path);
  }
  return file;
}

/** Continues after `end` in small steps, for the rest of the last line. */
async function* readPlain(handle: FileHandle, { start, end }: FileRange): AsyncGenerator<Buffer> {
  for (let offset = start; ;) {
    const buffer = Buffer.allocUnsafe(offset < end ? Math.min(chunkBytes, end - offset) : 16_384);
    const { bytesRead } = await handle.read(buffer, 0, buffer.length, offset);
    if (bytesRead === 0) return;
    offset += bytesRead;
    yield buffer.subarray(0, bytesRead);
  }
}

async function* decompress(handle: FileHandle): AsyncGenerator<Buffer> {
  const source = handle.createReadStream({ highWaterMark: chunkBytes });
  // The failure of either stream reaches the reader of the last one.
  const content = pipeline(source, createGunzip({ chunkSize: chunkBytes }), () => {});
  try {
    yield* content;
  } catch (error) {
    // A file that a power cut has damaged is read up to the damage.
    if (!(error as NodeJS.ErrnoException).code?.startsWith("Z_")) throw error;
  }
}

/** A range that starts inside a line yields the rest of that line, which is not a valid record. */
async function* cutAtLines(
  content: AsyncIterable<Buffer>,
  contentStart: number,
  { start, end }: FileRange,
): AsyncGenerator<Buffer> {
  let [offset, partialLine] = [contentStart, empty];
  for await (const read of content) {
    const lastByte = end - 1 - offset;
    const stop = lastByte < read.length ? read.indexOf(newline, Math.max(0, lastByte)) + 1 : 0;
    const wanted = read.subarray(Math.max(0, start - offset), stop > 0 ? stop : read.length);
    offset += read.length;
    const data = partialLine.length === 0 ? wanted : Buffer.concat([partialLine, wanted]);
    const linesEnd = data.lastIndexOf(newline) + 1;
    partialLine = data.length - linesEnd > lineBytesMax ? empty : data.subarray(linesEnd);
    if (linesEnd > 0) yield data.subarray(0, linesEnd);
    if (stop > 0) return;
  }
}
