/** Headers of tar archives as they come: what an entry says of itself. */
import type { PathStatus } from "../../backend/containers.ts";
import { failure } from "../../lib/errors.ts";

const blockBytes = 512;
/** Longest record before an entry's own header, in bytes: a path and a link. */
const recordBytesMax: number = 64 * 1024;
/** Bits of a mode that say what it is of, by tar's letter. */
const kinds: Readonly<Record<string, number>> = {
  "0": 0o100000,
  "\0": 0o100000,
  "2": 0o120000,
  "3": 0o020000,
  "4": 0o060000,
  "5": 0o040000,
  "6": 0o010000,
};

/** Fields of an entry that its header has no room for. */
type TarRecords = ReadonlyMap<string, string>;

/** Reads as far as the first header; `whole` is the archive from its first byte. */
export async function firstEntry(archive: AsyncIterable<Uint8Array>): Promise<{
  readonly status: Omit<PathStatus, "name">;
  readonly whole: AsyncIterable<Uint8Array>;
}> {
  const chunks = archive[Symbol.asyncIterator]();
  let head = Buffer.alloc(0);
  const fill = async (bytes: number) => {
    while (head.byteLength < bytes) {
      const next = await chunks.next();
      if (next.done === true) throw failure("internal", "reading an archive: it ends in a header");
      head = Buffer.concat([head, next.value]);
    }
  };
  await fill(blockBytes);
  let at = 0;
  let records: TarRecords = new Map();
  if (letterAt(head, 0) === "x") {
    const size = octal(head, 124, 12);
    if (size > recordBytesMax) throw failure("internal", "reading an archive: a long record");
    at = blockBytes + Math.ceil(size / blockBytes) * blockBytes;
    await fill(at + blockBytes);
    records = recordsOf(head.subarray(blockBytes, blockBytes + size));
  }
  const header = head.subarray(at, at + blockBytes);
  const status = {
    size: Number(records.get("size") ?? octal(header, 124, 12)),
    mode: (kinds[letterAt(header, 0)] ?? 0) | octal(header, 100, 8),
    modifiedMs: Number(records.get("mtime") ?? octal(header, 136, 12)) * 1_000,
    linkTarget: records.get("linkpath") ?? text(header, 157, 100),
  };
  async function* whole(): AsyncGenerator<Uint8Array> {
    yield head;
    for (;;) {
      const next = await chunks.next();
      if (next.done === true) return;
      yield next.value;
    }
  }
  return { status, whole: whole() };
}

function letterAt(header: Buffer, at: number): string {
  return header.toString("latin1", at + 156, at + 157);
}

function text(header: Buffer, at: number, length: number): string {
  const bytes = header.subarray(at, at + length);
  const end = bytes.indexOf(0);
  return bytes.toString("utf8", 0, end < 0 ? length : end);
}

function octal(header: Buffer, at: number, length: number): number {
  return Number.parseInt(text(header, at, length).trim() || "0", 8);
}

/** Reads `LENGTH KEY=VALUE\n`, again and again. */
function recordsOf(bytes: Buffer): TarRecords {
  const records = new Map<string, string>();
  for (let at = 0; at < bytes.byteLength; ) {
    const length = Number.parseInt(bytes.toString("latin1", at, at + 8), 10);
    if (!(length > 0)) break;
    const record = bytes.toString("utf8", at, at + length - 1);
    const equals = record.indexOf("=");
    records.set(record.slice(record.indexOf(" ") + 1, equals), record.slice(equals + 1));
    at += length;
  }
  return records;
}
