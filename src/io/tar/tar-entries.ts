/** The entries of a tar while it comes: to be hashed by what they say, or changed. */

import { createHash } from "node:crypto";
import { blockBytes, computeChecksum, paddingBytes, readTar, type TarEntry } from "./tar-reader.ts";

/** Largest id that a header has room for. */
const idMax = 0o7777777;

export interface TarChange {
  readonly uid: number;
  readonly gid: number;
  readonly mode: number;
}
/** Keys of files stay on this node and its builds; without SHA instructions this is twice as fast as SHA-256. */
const keyHash = "blake2b512";

/** The archive with other owners and modes, without the entries for which `change` gives null. */
export async function* changedArchive(
  archive: AsyncIterable<Uint8Array>,
  change: (entry: TarEntry) => TarChange | null,
): AsyncGenerator<Uint8Array> {
  for await (const entry of readTar(archive)) {
    const changed = change(entry);
    if (changed === null) continue;
    yield headerWith(entry, changed);
    yield* paddedBody(entry);
  }
  yield Buffer.alloc(2 * blockBytes);
}

/** Passes an archive on, and tells a digest of each entry that has passed; of an entry whose name or content stands elsewhere it is null. */
export async function* indexedArchive(
  archive: AsyncIterable<Uint8Array>,
  tell: (path: string, digest: string | null) => void,
): AsyncGenerator<Uint8Array> {
  for await (const entry of readTar(archive)) {
    const hash = createHash(keyHash).update(saidOf(entry, false));
    yield headerWith(entry, entry);
    for await (const chunk of paddedBody(entry)) {
      hash.update(chunk);
      yield chunk;
    }
    const isWhole = ["0", "\0", "2", "5"].includes(entry.kind);
    tell(entry.path, isWhole ? hash.digest("hex") : null);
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
  for await (const entry of readTar(archive)) {
    if (!isWanted(entry.path)) continue;
    hash.update(`${entry.path} ${saidOf(entry, ownersCount)}`);
    for await (const chunk of paddedBody(entry)) hash.update(chunk);
  }
  return hash.digest("hex");
}

/** All that an entry says beside its name and its times. */
function saidOf(
  { header: block, records, kind, mode, uid, gid }: TarEntry,
  ownersCount: boolean,
): string {
  const more = [...records].filter(([name]) => !/^([acm]time|uid|gid|path)$/.test(name)).sort();
  const link = block.toString("latin1", 157, 257);
  const size = block.toString("latin1", 124, 136);
  return JSON.stringify([kind, mode, ownersCount ? [uid, gid] : [], link, size, more]);
}

async function* paddedBody({ body, size }: TarEntry): AsyncGenerator<Buffer> {
  yield* body;
  if (paddingBytes(size) > 0) yield Buffer.alloc(paddingBytes(size));
}

function headerWith(entry: TarEntry, { uid, gid, mode }: TarChange): Buffer {
  const { header: block, extensions: given, records } = entry;
  const isSame = uid === entry.uid && gid === entry.gid && mode === entry.mode;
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
  const padding = Buffer.alloc(paddingBytes(body.byteLength));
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

/** Writes the checksum into the header, and returns the header. */
export function withChecksum(header: Buffer): Buffer {
  const sum = computeChecksum(header);
  header.write(`${sum.toString(8).padStart(6, "0")}\0 `, 148, "latin1");
  return header;
}
