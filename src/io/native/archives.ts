/**
 * Streams archives to and from the native core. Each archive uses a dedicated connection whose last
 * frame is the result (native/crates/core/src/layers.rs).
 */
import type { Duplex } from "node:stream";
import { errorMessage, failure } from "../../lib/errors.ts";
import {
  type NativePacked,
  type NativeReply,
  type NativeUnpacked,
  nativeFrameBytesMax,
} from "../../wire/native.ts";
import { type NativeArguments, NativeError } from "../../wire/native-core.ts";
import type { NativeClient } from "./client.ts";

/** The size of the length prefix of each chunk and frame. */
const lengthBytes = 4;
/** The largest chunk that the core sends. */
const chunkBytesMax: number = 256 * 1024;

/** An archive that the core is writing. */
export interface ArchiveStream {
  /**
   * The archive's bytes. Stopping early cancels the core's work. Iteration throws if the core
   * reports an error.
   */
  readonly archive: AsyncIterable<Buffer>;
  /** Returns the digests and sizes, or null until the archive has been read completely. */
  result(): NativePacked | null;
}

/**
 * Asks the core to archive an upper directory as a layer (`diff`), or a stack of layers as one root
 * (`export`). Rejects before the first byte if the directories cannot be opened.
 */
export async function packArchive<C extends "diff" | "export">(
  client: Pick<NativeClient, "stream">,
  call: C,
  fields: NativeArguments<C>,
): Promise<ArchiveStream> {
  const { stream } = await client.stream(call, fields);
  let result: NativePacked | null = null;
  async function* archive(): AsyncGenerator<Buffer> {
    const reader = new ByteReader(stream);
    try {
      for (;;) {
        const length = await reader.readLength(chunkBytesMax, call);
        if (length === 0) break;
        yield await reader.readBytes(length, call);
      }
      result = await readResultFrame<NativePacked>(reader, call);
    } finally {
      stream.destroy();
    }
  }
  return { archive: archive(), result: () => result };
}

/**
 * Unpacks a layer as it streams in. If the core reports an error, stops reading `archive` and
 * rejects with that error.
 */
export async function unpackStream(
  client: Pick<NativeClient, "stream">,
  fields: Omit<NativeArguments<"unpack">, "archive">,
  archive: AsyncIterable<Uint8Array>,
): Promise<NativeUnpacked> {
  const { stream } = await client.stream("unpack", { archive: null, ...fields });
  const reader = new ByteReader(stream);
  const response = readResultFrame<NativeUnpacked>(reader, "unpack");
  let hasResponse = false;
  const markResponded = () => {
    hasResponse = true;
  };
  const done = response.then(markResponded, markResponded);
  try {
    for await (const chunk of archive) {
      if (hasResponse) break;
      if (!stream.write(chunk)) await Promise.race([waitForDrain(stream), done]);
    }
    if (!hasResponse) stream.end();
    return await response;
  } finally {
    // This also stops the pending read of the response. `done` has already attached a handler to
    // it.
    stream.destroy();
  }
}

async function readResultFrame<T>(reader: ByteReader, call: string): Promise<T> {
  const length = await reader.readLength(nativeFrameBytesMax, call);
  const reply = JSON.parse((await reader.readBytes(length, call)).toString("utf8")) as NativeReply;
  if (!reply.ok) throw new NativeError(`asking the native core to ${call}`, reply);
  return reply.value as T;
}

function waitForDrain(stream: Duplex): Promise<void> {
  return new Promise((resolve) => {
    const done = () => {
      stream.off("drain", done).off("close", done);
      resolve();
    };
    stream.on("drain", done).on("close", done);
  });
}

/** Reads exact numbers of bytes from a connection. */
class ByteReader {
  readonly #chunks: AsyncIterator<Buffer>;
  #buffered: Buffer = Buffer.alloc(0);

  constructor(stream: Duplex) {
    // The iterator passes errors to the reader. Without this listener, they would also crash the
    // process.
    stream.on("error", () => {});
    this.#chunks = stream[Symbol.asyncIterator]() as AsyncIterator<Buffer>;
  }

  async readBytes(count: number, call: string): Promise<Buffer> {
    const parts: Buffer[] = [];
    let remainingBytes = count;
    while (remainingBytes > 0) {
      if (this.#buffered.byteLength === 0) this.#buffered = await this.#next(call);
      const part = this.#buffered.subarray(0, remainingBytes);
      parts.push(part);
      this.#buffered = this.#buffered.subarray(part.byteLength);
      remainingBytes -= part.byteLength;
    }
    const [firstPart] = parts;
    return parts.length === 1 && firstPart !== undefined ? firstPart : Buffer.concat(parts);
  }

  async readLength(lengthMax: number, call: string): Promise<number> {
    const readLength = (await this.readBytes(lengthBytes, call)).readUInt32BE(0);
    if (readLength <= lengthMax) return readLength;
    throw failure(
      "internal",
      `reading from the native core (${call}): a frame of ${readLength} bytes is too large`,
    );
  }

  async #next(call: string): Promise<Buffer> {
    try {
      const next = await this.#chunks.next();
      if (next.done !== true) return next.value;
    } catch (error) {
      throw failure(
        "unavailable",
        `reading from the native core (${call}): ${errorMessage(error)}`,
      );
    }
    throw failure(
      "unavailable",
      `reading from the native core (${call}): it exited before responding and is being restarted automatically`,
    );
  }
}
