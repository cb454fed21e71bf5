/** Packs files into an archive for the native core to unpack (POSIX pax). */
import type { BuildFile } from "../../backend/builds.ts";
import { failure } from "../../lib/errors.ts";
import { buildPaxBlocks, withChecksum } from "./tar-entries.ts";
import { tarEnd } from "./tar-entry.ts";
import { blockBytes, paddingBytes } from "./tar-reader.ts";

/** The longest name that fits in a header. */
const nameBytesMax = 100;
/** The smallest values that do not fit into the size and ID fields of a header. */
const sizeMax: number = 8 ** 11;
const idMax: number = 8 ** 7;
const kinds: ReadonlyMap<number, string> = new Map([
  [0o100000, "0"],
  [0o120000, "2"],
  [0o020000, "3"],
  [0o060000, "4"],
  [0o040000, "5"],
  [0o010000, "6"],
]);

/** Yields an archive of the files in order. Sockets are skipped. */
export async function* fileArchive(files: AsyncIterable<BuildFile>): AsyncGenerator<Uint8Array> {
  for await (const file of files) yield* fileEntry(file);
  yield tarEnd();
}

/** Yields the blocks of one file. */
export async function* fileEntry(file: BuildFile): AsyncGenerator<Uint8Array> {
  const kind = kinds.get(file.mode & 0o170000);
  if (kind === undefined) return;
  const isHardLink = kind === "0" && file.link !== "";
  const size = kind === "0" && !isHardLink ? file.sizeBytes : 0;
  yield buildHeader(file, isHardLink ? "1" : kind, size);
  let remaining = size;
  if (size > 0) {
    for await (const chunk of file.content()) {
      // If a file has grown, include only the size that it had when it was listed.
      const part = chunk.subarray(0, remaining);
      remaining -= part.byteLength;
      if (part.byteLength > 0) yield part;
    }
  }
  if (remaining > 0) throw failure("invalid", `${file.path} became shorter while it was read`);
  yield Buffer.alloc(paddingBytes(size));
}

function buildHeader(file: BuildFile, kind: string, size: number): Uint8Array {
  const block = Buffer.alloc(blockBytes);
  const records = new Map<string, string>();
  const writeText = (name: string, value: string, offset: number) => {
    if (Buffer.byteLength(value) <= nameBytesMax) block.write(value, offset);
    else records.set(name, Buffer.from(value).toString("latin1"));
  };
  const writeNumber = (
    name: string,
    value: number,
    offset: number,
    digits: number,
    limit: number,
  ) => {
    if (value >= limit) records.set(name, String(value));
    block.write(`${(value < limit ? value : 0).toString(8).padStart(digits, "0")}\0`, offset);
  };
  writeText("path", kind === "5" ? `${file.path}/` : file.path, 0);
  writeNumber("mode", file.mode & 0o7777, 100, 7, idMax);
  writeNumber("uid", file.uid, 108, 7, idMax);
  writeNumber("gid", file.gid, 116, 7, idMax);
  writeNumber("size", size, 124, 11, sizeMax);
  writeNumber("mtime", Math.max(0, Math.floor(file.modifiedMs / 1_000)), 136, 11, sizeMax);
  block.write(kind, 156);
  writeText("linkpath", file.link, 157);
  block.write("ustar\x0000", 257);
  writeNumber("", file.device[0], 329, 7, idMax);
  writeNumber("", file.device[1], 337, 7, idMax);
  const extensionBlocks = records.size === 0 ? [] : buildPaxBlocks(block, records);
  return Buffer.concat([...extensionBlocks, withChecksum(block)]);
}
