/** Streams a tar archive one entry at a time (POSIX ustar). */
import { failure } from "../../lib/errors.ts";
import { withChecksum } from "./tar-entries.ts";
import { blockBytes, paddingBytes } from "./tar-reader.ts";

/** The smallest size that does not fit into eleven octal digits. */
const octalSizeMax: number = 8 ** 11;

/**
 * Yields the entry for a file of `size` bytes. `name` must not exceed 100 bytes. The default time
 * of 0 makes the output reproducible.
 */
export async function* tarFile(
  name: string,
  size: number,
  body: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  modifiedMs = 0,
): AsyncGenerator<Uint8Array> {
  yield buildHeader(name, size, modifiedMs);
  let written = 0;
  for await (const chunk of body) {
    written += chunk.byteLength;
    if (written > size) break;
    yield chunk;
  }
  if (written !== size) {
    throw failure(
      "internal",
      `writing ${name} to an archive: its size differs from the expected ${size} bytes`,
    );
  }
  yield Buffer.alloc(paddingBytes(size));
}

/** Returns the end marker of an archive. */
export function tarEnd(): Uint8Array {
  return Buffer.alloc(2 * blockBytes);
}

function buildHeader(name: string, size: number, modifiedMs: number): Uint8Array {
  const block = Buffer.alloc(blockBytes);
  block.write(name, 0, 100);
  block.write("0000644\0", 100);
  block.write("0000000\0", 108);
  block.write("0000000\0", 116);
  if (size < octalSizeMax) {
    block.write(`${size.toString(8).padStart(11, "0")}\0`, 124);
  } else {
    block.writeUInt8(0x80, 124);
    block.writeBigUInt64BE(BigInt(size), 128);
  }
  const seconds = Math.min(Math.max(Math.floor(modifiedMs / 1000), 0), octalSizeMax - 1);
  block.write(`${seconds.toString(8).padStart(11, "0")}\0`, 136);
  block.write("0", 156);
  block.write("ustar\x0000", 257);
  return withChecksum(block);
}
