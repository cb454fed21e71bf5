/** Hashes or rewrites the entries of a tar archive as it streams. */

import { createHash } from "node:crypto";
import { blockBytes, computeChecksum, paddingBytes, readTar, type TarEntry } from "./tar-reader.ts";

/** The largest user or group ID that fits in a header. */
const idMax = 0o7777777;

export interface TarChange {
  readonly uid: number;
  readonly gid: number;
  readonly mode: number;
}
/** The hash for build cache keys. With the SHA instructions of current CPUs, it is the fastest. */
const cacheKeyHashAlgorithm = "sha256";

/**
 * Rewrites the owners and modes of the entries. Entries for which `change` returns null are
 * omitted.
 */
export async function* rewriteArchive(
  archive: AsyncIterable<Uint8Array>,
  change: (entry: TarEntry) => TarChange | null,
): AsyncGenerator<Uint8Array> {
  for await (const entry of readTar(archive)) {
    const changed = change(entry);
    if (changed === null) continue;
    yield rewriteHeader(entry, changed);
    yield* paddedBody(entry);
  }
  yield Buffer.alloc(2 * blockBytes);
}

/** Yields the blocks of an entry as they were read. */
export async function* serializeEntry(entry: TarEntry): AsyncGenerator<Uint8Array> {
  yield rewriteHeader(entry, entry);
  yield* paddedBody(entry);
}

/**
 * Passes an archive through and calls `onEntry` with the digest of each entry. The digest is null
 * unless the entry is a regular file, a symlink or a directory.
 */
export async function* digestEntries(
  archive: AsyncIterable<Uint8Array>,
  onEntry: (path: string, digest: string | null) => void,
): AsyncGenerator<Uint8Array> {
  for await (const entry of readTar(archive)) {
    const hash = createHash(cacheKeyHashAlgorithm).update(serializeMetadata(entry, false));
    yield rewriteHeader(entry, entry);
    for await (const chunk of paddedBody(entry)) {
      hash.update(chunk);
      yield chunk;
    }
    const isSelfContained = ["0", "\0", "2", "5"].includes(entry.kind);
    onEntry(entry.path, isSelfContained ? hash.digest("hex") : null);
  }
  yield Buffer.alloc(2 * blockBytes);
}

/** Returns a digest of the entries. It ignores times, and owners unless `includeOwners` is set. */
export async function computeArchiveDigest(
  archive: AsyncIterable<Uint8Array>,
  includeOwners: boolean,
): Promise<string> {
  const hash = createHash(cacheKeyHashAlgorithm);
  for await (const entry of readTar(archive)) {
    hash.update(`${entry.path} ${serializeMetadata(entry, includeOwners)}`);
    for await (const chunk of paddedBody(entry)) hash.update(chunk);
  }
  return hash.digest("hex");
}

/** Serializes an entry's metadata, except its name and times. */
function serializeMetadata(
  { header: block, records, kind, mode, uid, gid }: TarEntry,
  includeOwners: boolean,
): string {
  const paxRecords = [...records]
    .filter(([name]) => !/^([acm]time|uid|gid|path)$/.test(name))
    .sort();
  const link = block.toString("latin1", 157, 257);
  const size = block.toString("latin1", 124, 136);
  return JSON.stringify([kind, mode, includeOwners ? [uid, gid] : [], link, size, paxRecords]);
}

async function* paddedBody({ body, size }: TarEntry): AsyncGenerator<Buffer> {
  yield* body;
  if (paddingBytes(size) > 0) yield Buffer.alloc(paddingBytes(size));
}

function rewriteHeader(entry: TarEntry, { uid, gid, mode }: TarChange): Buffer {
  const { header: block, extensions: originalExtensions, records } = entry;
  const isSame = uid === entry.uid && gid === entry.gid && mode === entry.mode;
  if (isSame) return Buffer.concat([...originalExtensions, block]);
  const paxRecords = new Map(records);
  const header = Buffer.from(block);
  const writeOctal = (value: number, offset: number) =>
    header.write(`${value.toString(8).padStart(7, "0")}\0`, offset, "latin1");
  writeOctal(mode, 100);
  for (const [name, id, offset] of [["uid", uid, 108] as const, ["gid", gid, 116] as const]) {
    paxRecords.delete(name);
    if (id > idMax) paxRecords.set(name, String(id));
    writeOctal(Math.min(id, idMax), offset);
  }
  const extensionBlocks = paxRecords.size === 0 ? [] : buildPaxBlocks(header, paxRecords);
  return Buffer.concat([...extensionBlocks, withChecksum(header)]);
}

/**
 * Builds the pax header and body for an entry's records. `template` is the entry's own header,
 * which supplies the other fields.
 */
export function buildPaxBlocks(
  template: Buffer,
  records: ReadonlyMap<string, string>,
): readonly Buffer[] {
  const body = Buffer.from([...records].map(formatPaxRecord).join(""), "latin1");
  const header = Buffer.from(template);
  header.fill(0, 0, 100);
  header.fill(0, 157, 257);
  header.fill(0, 345, 500);
  header.write("PaxHeaders", 0, "latin1");
  header.write(`${body.byteLength.toString(8).padStart(11, "0")}\0`, 124, "latin1");
  header.write("x", 156, "latin1");
  const padding = Buffer.alloc(paddingBytes(body.byteLength));
  return [withChecksum(header), body, padding];
}

/** Formats a pax record as `LENGTH KEY=VALUE\n`. The length includes its own digits. */
function formatPaxRecord([name, value]: readonly [string, string]): string {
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
