/** The entries of a tar while it comes: to be hashed by what they say, or changed. */

import { createHash } from "node:crypto";
import { failure } from "../../lib/errors.ts";
import { TimeSlices } from "../../lib/time-slices.ts";

const blockBytes = 512;
/** Longest records before one entry, in bytes. */
const recordsBytesMax: number = 1024 * 1024;
/** Largest id that a header has room for. */
const idMax = 0o7777777;

export interface TarEntry {
  /** As it stands, or as its records say. */
  readonly path: string;
  /** Tar's letter: `0` a file, `5` a directory. */
  readonly kind: string;
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
}
export interface TarChange {
  readonly uid: number;
  readonly gid: number;
  readonly mode: number;
}
/** Keys of files stay on this node and its builds; without SHA instructions this is twice as fast as SHA-256. */
const keyHash = "blake2b512";
interface Piece extends TarEntry {
  readonly block: Buffer;
  /** The blocks that its records came in. */
  readonly before: readonly Buffer[];
  /** Fields that the header has no room for; bytes as latin1. */
  readonly records: ReadonlyMap<string, string>;
  /** With its padding; to be read before the next entry. */
  readonly body: AsyncIterable<Buffer>;
}

/** The archive with other owners and modes, without the entries for which `change` gives null. */
export async function* changedArchive(
  archive: AsyncIterable<Uint8Array>,
  change: (entry: TarEntry) => TarChange | null,
): AsyncGenerator<Uint8Array> {
  for await (const piece of piecesOf(archive)) {
    const changed = change(piece);
    if (changed !== null) yield headerWith(piece, changed);
    for await (const chunk of piece.body) if (changed !== null) yield chunk;
  }
  yield Buffer.alloc(2 * blockBytes);
}

/** Passes an archive on, and tells a digest of each entry that has passed; of an entry whose name or content stands elsewhere it is null. */
export async function* indexedArchive(
  archive: AsyncIterable<Uint8Array>,
  tell: (path: string, digest: string | null) => void,
): AsyncGenerator<Uint8Array> {
  for await (const piece of piecesOf(archive)) {
    const hash = createHash(keyHash).update(saidOf(piece, false));
    yield headerWith(piece, piece);
    for await (const chunk of piece.body) {
      hash.update(chunk);
      yield chunk;
    }
    const isWhole = ["0", "\0", "2", "5"].includes(piece.kind);
    tell(piece.path, isWhole ? hash.digest("hex") : null);
  }
  yield Buffer.alloc(2 * blockBytes);
}

/** A digest of all that the archive says but times, and but owners unless they count. */
export async function archiveKey(
  archive: AsyncIterable<Uint8Array>,
  ownersCount: boolean,
  isWanted: (path: string) => boolean,
): Promise<string> {
  const hash = createHash(keyHash);
  for await (const piece of piecesOf(archive)) {
    const wanted = isWanted(piece.path);
    if (wanted) hash.update(`${piece.path} ${saidOf(piece, ownersCount)}`);
    for await (const chunk of piece.body) if (wanted) hash.update(chunk);
  }
  return hash.digest("hex");
}

/** All that an entry says beside its name and its times. */
function saidOf({ block, records, kind, mode, uid, gid }: Piece, ownersCount: boolean): string {
  const more = [...records].filter(([name]) => !/^([acm]time|uid|gid|path)$/.test(name)).sort();
  const link = block.toString("latin1", 157, 257);
  const size = block.toString("latin1", 124, 136);
  return JSON.stringify([kind, mode, ownersCount ? [uid, gid] : [], link, size, more]);
}

async function* piecesOf(archive: AsyncIterable<Uint8Array>): AsyncGenerator<Piece> {
  const bytes = new Bytes(archive);
  try {
    let records = new Map<string, string>();
    let before: readonly Buffer[] = [];
    const slices = new TimeSlices();
    for (;;) {
      // A connection delivers megabytes in one turn of the event loop, which can be thousands of entries.
      if (slices.isOver()) await slices.next();
      const block = await bytes.take(blockBytes);
      // Blocks of zeros are the end.
      if (block === null || block[0] === 0) return;
      const kind = block.toString("latin1", 156, 157);
      const size = Number(records.get("size") ?? octal(block, 124, 12));
      const padded = Math.ceil(size / blockBytes) * blockBytes;
      if (kind === "x") {
        if (size > recordsBytesMax) throw broken("an entry has too many records");
        const body = (await bytes.take(padded)) ?? Buffer.alloc(0);
        records = readRecords(body.subarray(0, size));
        before = [block, body];
        continue;
      }
      const prefix = text(block, 345, 155);
      const name = text(block, 0, 100);
      const path = records.get("path");
      yield {
        path: path === undefined ? `${prefix && `${prefix}/`}${name}` : utf8(path),
        kind,
        mode: octal(block, 100, 8),
        uid: Number(records.get("uid") ?? octal(block, 108, 8)),
        gid: Number(records.get("gid") ?? octal(block, 116, 8)),
        block,
        before,
        records,
        body: bytes.body(size),
      };
      records = new Map();
      before = [];
    }
  } finally {
    await bytes.close();
  }
}

function headerWith(piece: Piece, { uid, gid, mode }: TarChange): Buffer {
  const { block, before: given, records } = piece;
  const isSame = uid === piece.uid && gid === piece.gid && mode === piece.mode;
  if (isSame) return Buffer.concat([...given, block]);
  const more = new Map(records);
  const header = Buffer.from(block);
  const write = (value: number, at: number) =>
    header.write(`${value.toString(8).padStart(7, "0")}\0`, at, "latin1");
  write(mode, 100);
  for (const [name, id, at] of [["uid", uid, 108] as const, ["gid", gid, 116] as const]) {
    more.delete(name);
    if (id > idMax) more.set(name, String(id));
    write(Math.min(id, idMax), at);
  }
  const before = more.size === 0 ? [] : recordBlocks(header, more);
  return Buffer.concat([...before, withChecksum(header)]);
}

/** The header and body of the records of an entry, whose own header lends its form. */
export function recordBlocks(
  like: Buffer,
  records: ReadonlyMap<string, string>,
): readonly Buffer[] {
  const body = Buffer.from([...records].map(recordOf).join(""), "latin1");
  const header = Buffer.from(like);
  header.fill(0, 0, 100);
  header.fill(0, 157, 257);
  header.fill(0, 345, 500);
  header.write("PaxHeaders", 0, "latin1");
  header.write(`${body.byteLength.toString(8).padStart(11, "0")}\0`, 124, "latin1");
  header.write("x", 156, "latin1");
  const padding = Buffer.alloc((blockBytes - (body.byteLength % blockBytes)) % blockBytes);
  return [withChecksum(header), body, padding];
}

/** `LENGTH KEY=VALUE\n`; the length counts itself. */
function recordOf([name, value]: readonly [string, string]): string {
  const rest = ` ${name}=${value}\n`;
  let length = rest.length;
  while (String(length).length + rest.length !== length)
    length = String(length).length + rest.length;
  return `${length}${rest}`;
}

/** The checksum counts its own field as blanks. */
export function withChecksum(header: Buffer): Buffer {
  header.fill(" ", 148, 156);
  const sum = header.reduce((total, byte) => total + byte, 0);
  header.write(`${sum.toString(8).padStart(6, "0")}\0 `, 148, "latin1");
  return header;
}

function readRecords(bytes: Buffer): Map<string, string> {
  const records = new Map<string, string>();
  for (let at = 0; at < bytes.byteLength; ) {
    const length = Number.parseInt(bytes.toString("latin1", at, at + 8), 10);
    if (!(length > 0)) throw broken("a record has no length");
    const record = bytes.toString("latin1", at, at + length - 1);
    const equals = record.indexOf("=");
    records.set(record.slice(record.indexOf(" ") + 1, equals), record.slice(equals + 1));
    at += length;
  }
  return records;
}

function text(block: Buffer, at: number, length: number): string {
  const end = block.subarray(at, at + length).indexOf(0);
  return block.toString("utf8", at, at + (end < 0 ? length : end));
}

function utf8(latin1: string): string {
  return Buffer.from(latin1, "latin1").toString("utf8");
}

function octal(block: Buffer, at: number, length: number): number {
  return Number.parseInt(text(block, at, length).trim() || "0", 8);
}

function broken(why: string): Error {
  return failure("invalid", `reading an archive: ${why}`);
}

/** Bytes that come in chunks, as many as are wanted. */
class Bytes {
  readonly #chunks: AsyncIterator<Uint8Array>;
  #held: Buffer = Buffer.alloc(0);

  constructor(source: AsyncIterable<Uint8Array>) {
    this.#chunks = source[Symbol.asyncIterator]();
  }

  /** Exactly so many; null at the end. */
  async take(length: number): Promise<Buffer | null> {
    if (length > 0 && this.#held.byteLength >= length) {
      const part = this.#held.subarray(0, length);
      this.#held = this.#held.subarray(length);
      return part;
    }
    const parts: Buffer[] = [];
    for await (const part of this.pass(length, true)) parts.push(part);
    return parts.length === 0 && length > 0 ? null : Buffer.concat(parts);
  }

  /** An entry's body with its padding. Docker's command leaves out the last one, when it adds a Dockerfile to a context. */
  async *body(size: number): AsyncGenerator<Buffer> {
    yield* this.pass(size);
    const padding = (blockBytes - (size % blockBytes)) % blockBytes;
    if (padding > 0) yield (await this.take(padding)) ?? Buffer.alloc(padding);
  }

  async *pass(length: number, mayEnd = false): AsyncGenerator<Buffer> {
    for (let left = length; left > 0; ) {
      if (this.#held.byteLength === 0) {
        const next = await this.#chunks.next();
        if (next.done === true) {
          if (mayEnd && left === length) return;
          throw broken("it ends in an entry");
        }
        this.#held = Buffer.from(next.value.buffer, next.value.byteOffset, next.value.byteLength);
      }
      const part = this.#held.subarray(0, left);
      this.#held = this.#held.subarray(part.byteLength);
      left -= part.byteLength;
      if (part.byteLength > 0) yield part;
    }
  }

  async close(): Promise<void> {
    await this.#chunks.return?.();
  }
}
