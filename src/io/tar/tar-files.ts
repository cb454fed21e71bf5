/** Files as an archive that the native core unpacks (POSIX pax). */
import type { BuildFile } from "../../backend/builds.ts";
import { failure } from "../../lib/errors.ts";
import { recordBlocks, withChecksum } from "./tar-entries.ts";
import { tarEnd } from "./tar-entry.ts";
import { blockBytes, paddingBytes } from "./tar-reader.ts";

/** Longest name that a header has room for, in bytes. */
const nameBytesMax = 100;
/** Numbers from here on do not fit into a header's field. */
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

/** The files in their order; sockets are left out. */
export async function* fileArchive(files: AsyncIterable<BuildFile>): AsyncGenerator<Uint8Array> {
  for await (const file of files) {
    const kind = kinds.get(file.mode & 0o170000);
    if (kind === undefined) continue;
    const isLinked = kind === "0" && file.link !== "";
    const size = kind === "0" && !isLinked ? file.sizeBytes : 0;
    yield headerOf(file, isLinked ? "1" : kind, size);
    let left = size;
    if (size > 0) {
      for await (const chunk of file.content()) {
        // A file that grows is taken as long as it was when it was listed.
        const part = chunk.subarray(0, left);
        left -= part.byteLength;
        if (part.byteLength > 0) yield part;
      }
    }
    if (left > 0) throw failure("invalid", `${file.path} became shorter while it was read`);
    yield Buffer.alloc(paddingBytes(size));
  }
  yield tarEnd();
}

function headerOf(file: BuildFile, kind: string, size: number): Uint8Array {
  const block = Buffer.alloc(blockBytes);
  const records = new Map<string, string>();
  const text = (name: string, value: string, at: number) => {
    if (Buffer.byteLength(value) <= nameBytesMax) block.write(value, at);
    else records.set(name, Buffer.from(value).toString("latin1"));
  };
  const number = (name: string, value: number, at: number, digits: number, most: number) => {
    if (value >= most) records.set(name, String(value));
    block.write(`${(value < most ? value : 0).toString(8).padStart(digits, "0")}\0`, at);
  };
  text("path", kind === "5" ? `${file.path}/` : file.path, 0);
  number("mode", file.mode & 0o7777, 100, 7, idMax);
  number("uid", file.uid, 108, 7, idMax);
  number("gid", file.gid, 116, 7, idMax);
  number("size", size, 124, 11, sizeMax);
  number("mtime", Math.max(0, Math.floor(file.modifiedMs / 1_000)), 136, 11, sizeMax);
  block.write(kind, 156);
  text("linkpath", file.link, 157);
  block.write("ustar\x0000", 257);
  number("", file.device[0], 329, 7, idMax);
  number("", file.device[1], 337, 7, idMax);
  const before = records.size === 0 ? [] : recordBlocks(block, records);
  return Buffer.concat([...before, withChecksum(block)]);
}
