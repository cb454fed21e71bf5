/**
 * The streaming tar reader. It understands ustar, pax and GNU long names, and exposes the raw
 * header blocks, so that an archive can be rewritten without losing any field.
 */
import { failure } from "../../lib/errors.ts";
import { TimeSlices } from "../../lib/time-slices.ts";

export const blockBytes = 512;
/** The maximum size of the pax records and GNU long names of one entry. */
const extensionBytesMax: number = 1024 * 1024;
/** The pax record that corresponds to each GNU extension header. */
const gnuRecords: Readonly<Record<string, string>> = { L: "path", K: "linkpath" };
/** Links, devices, directories and FIFOs have no content, regardless of their size field. */
const headerOnlyKinds = /^[1-6]$/;
const zeroBlock = Buffer.alloc(blockBytes);

export interface TarEntry {
  readonly path: string;
  /** The type flag: `0` is a file, `1` a hard link, `2` a symbolic link and `5` a directory. */
  readonly kind: string;
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  readonly size: number;
  readonly modifiedMs: number;
  readonly linkTarget: string;
  /** The entry's own header block. */
  readonly header: Buffer;
  /** The blocks of the extension headers that precede `header`. */
  readonly extensions: readonly Buffer[];
  /** The pax records, with their bytes decoded as Latin-1. */
  readonly records: ReadonlyMap<string, string>;
  /** The content, without padding. Unread content is skipped when the next entry is requested. */
  readonly body: AsyncIterable<Buffer>;
}

/**
 * Yields the entries of an archive. With `strict`, every checksum must match, and the archive must
 * have an end marker followed only by zeros.
 */
export async function* readTar(
  archive: AsyncIterable<Uint8Array>,
  { strict = false }: { readonly strict?: boolean } = {},
): AsyncGenerator<TarEntry> {
  const input = new ByteReader(archive);
  const slices = new TimeSlices();
  let records = new Map<string, string>();
  let extensions: Buffer[] = [];
  let extensionBytes = 0;
  try {
    for (;;) {
      // A connection can deliver thousands of entries at once, so yield to the event loop
      // periodically.
      if (slices.isExpired()) await slices.next();
      const header = await input.read(blockBytes);
      if (header === null || header.equals(zeroBlock)) break;
      if (strict && !hasValidChecksum(header)) {
        throw corruptArchiveError("invalid tar header checksum");
      }
      const kind = header.toString("latin1", 156, 157);
      const gnuRecord = gnuRecords[kind];
      if (kind === "x" || gnuRecord !== undefined) {
        const size = checkSize(readNumber(header, 124, 12));
        extensionBytes += blockBytes + size;
        if (extensionBytes > extensionBytesMax) {
          throw corruptArchiveError(
            `the extension headers of an entry exceed ${extensionBytesMax} bytes`,
          );
        }
        const body = await input.read(size + paddingBytes(size));
        if (body === null) throw truncatedArchiveError();
        if (gnuRecord === undefined) parseRecords(body.subarray(0, size), records);
        else records.set(gnuRecord, readText(body, 0, size, "latin1"));
        extensions.push(header, body);
        continue;
      }
      const fields = parseHeader(header, kind, records);
      const end = input.position + fields.size;
      yield { ...fields, header, extensions, records, body: input.stream(fields.size) };
      await input.skip(end - input.position);
      // The Docker CLI omits the last padding when it adds a Dockerfile to a build context.
      await input.read(paddingBytes(fields.size));
      records = new Map();
      extensions = [];
      extensionBytes = 0;
    }
    if (strict) await input.requireZeros(blockBytes);
  } finally {
    await input.close();
  }
}

export function isRegularFile({ kind, path }: TarEntry): boolean {
  // Archives from before POSIX mark a directory only by the slash at the end of its name.
  return ["0", "\0", "7"].includes(kind) && !path.endsWith("/");
}

/** Returns the number of zero bytes that fill the last block of `size` bytes of content. */
export function paddingBytes(size: number): number {
  return (blockBytes - (size % blockBytes)) % blockBytes;
}

export function hasValidChecksum(header: Buffer): boolean {
  return readNumber(header, 148, 8) === computeChecksum(header);
}

/** Returns the sum of the header's bytes, with the checksum field counted as spaces. */
export function computeChecksum(header: Buffer): number {
  let sum = 0;
  for (let index = 0; index < blockBytes; index++) {
    sum += index >= 148 && index < 156 ? 0x20 : (header[index] ?? 0);
  }
  return sum;
}

function parseHeader(header: Buffer, kind: string, records: ReadonlyMap<string, string>) {
  const numberField = (name: string, offset: number, length: number) =>
    Number(records.get(name) ?? readNumber(header, offset, length));
  const textRecord = (name: string) => {
    const value = records.get(name);
    return value === undefined ? undefined : Buffer.from(value, "latin1").toString("utf8");
  };
  // The GNU format stores times where ustar has its prefix field.
  const isUstar = header.toString("latin1", 257, 263) === "ustar\0";
  const prefix = isUstar ? readText(header, 345, 155) : "";
  return {
    path: textRecord("path") ?? `${prefix && `${prefix}/`}${readText(header, 0, 100)}`,
    kind,
    mode: readNumber(header, 100, 8),
    uid: numberField("uid", 108, 8),
    gid: numberField("gid", 116, 8),
    size: headerOnlyKinds.test(kind) ? 0 : checkSize(numberField("size", 124, 12)),
    modifiedMs: numberField("mtime", 136, 12) * 1_000,
    linkTarget: textRecord("linkpath") ?? readText(header, 157, 100),
  };
}

/** Adds the records, each of the form `LENGTH KEY=VALUE\n`, to `records`. */
function parseRecords(bytes: Buffer, records: Map<string, string>): void {
  for (let offset = 0; offset < bytes.byteLength;) {
    const length = Number.parseInt(bytes.toString("latin1", offset, offset + 8), 10);
    if (!(length > 0)) throw corruptArchiveError("a pax record has no length");
    const record = bytes.toString("latin1", offset, offset + length - 1);
    const equalsIndex = record.indexOf("=");
    records.set(record.slice(record.indexOf(" ") + 1, equalsIndex), record.slice(equalsIndex + 1));
    offset += length;
  }
}

function readText(
  block: Buffer,
  offset: number,
  length: number,
  encoding: BufferEncoding = "utf8",
) {
  const end = block.subarray(offset, offset + length).indexOf(0);
  return block.toString(encoding, offset, offset + (end < 0 ? length : end));
}

/** Reads an octal field, or the big-endian form that GNU tar marks with a first byte of 0x80. */
function readNumber(header: Buffer, offset: number, length: number): number {
  if (header[offset] === 0x80) {
    return header.subarray(offset + 1, offset + length).reduce((sum, byte) => sum * 256 + byte, 0);
  }
  return Number.parseInt(readText(header, offset, length).trim() || "0", 8);
}

function checkSize(size: number): number {
  if (Number.isSafeInteger(size) && size >= 0) return size;
  throw corruptArchiveError("an entry has an invalid size");
}

function corruptArchiveError(reason: string): Error {
  return failure("invalid", `the data is corrupt or not a tar archive: ${reason}`);
}

function truncatedArchiveError(): Error {
  return failure("invalid", "the tar archive is truncated");
}

/** Reads exact numbers of bytes from a stream of chunks. */
class ByteReader {
  /** The number of bytes that have been consumed. */
  position = 0;
  readonly #chunks: AsyncIterator<Uint8Array>;
  #buffered: Buffer = Buffer.alloc(0);

  constructor(source: AsyncIterable<Uint8Array>) {
    this.#chunks = source[Symbol.asyncIterator]();
  }

  /** Returns `length` bytes, or null if the stream has ended before the first of them. */
  async read(length: number): Promise<Buffer | null> {
    if (this.#buffered.byteLength >= length) return this.#consume(length);
    if (!(await this.#fill())) return null;
    const parts: Buffer[] = [];
    for await (const part of this.stream(length)) parts.push(part);
    return Buffer.concat(parts);
  }

  async *stream(length: number): AsyncGenerator<Buffer> {
    for (const end = this.position + length; this.position < end;) {
      if (!(await this.#fill())) throw truncatedArchiveError();
      yield this.#consume(end - this.position);
    }
  }

  async skip(length: number): Promise<void> {
    for (const end = this.position + length; this.position < end;) {
      if (!(await this.#fill())) throw truncatedArchiveError();
      this.#consume(end - this.position);
    }
  }

  /** Reads the rest of the stream, which must consist of at least `lengthMin` zero bytes. */
  async requireZeros(lengthMin: number): Promise<void> {
    const end = this.position + lengthMin;
    while (await this.#fill()) {
      const chunk = this.#consume(Number.POSITIVE_INFINITY);
      if (!chunk.equals(Buffer.alloc(chunk.byteLength)))
        throw corruptArchiveError("data follows the end marker");
    }
    if (this.position < end) throw truncatedArchiveError();
  }

  async close(): Promise<void> {
    await this.#chunks.return?.();
  }

  /** Buffers at least one byte. Returns false at the end of the stream. */
  async #fill(): Promise<boolean> {
    while (this.#buffered.byteLength === 0) {
      const next = await this.#chunks.next();
      if (next.done === true) return false;
      this.#buffered = Buffer.from(next.value.buffer, next.value.byteOffset, next.value.byteLength);
    }
    return true;
  }

  #consume(lengthMax: number): Buffer {
    const part = this.#buffered.subarray(0, lengthMax);
    this.#buffered = this.#buffered.subarray(part.byteLength);
    this.position += part.byteLength;
    return part;
  }
}
