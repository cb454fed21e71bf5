/** A message in the event stream. It is compressed once and shared by all browsers. */

import { promisify } from "node:util";
import { constants, deflateRaw, deflateRawSync } from "node:zlib";

/** Favor speed over size, because the overview of a large cluster is about a megabyte. */
const options = { level: 3, finishFlush: constants.Z_SYNC_FLUSH };
/** A minimal gzip header (RFC 1952), which is sent before the first compressed message. */
export const gzipHeader: Buffer = Buffer.from([0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 255]);

export class Message {
  /** The text, in the order in which it is sent. */
  readonly chunks: readonly (string | Buffer)[];
  #deflated: readonly Buffer[] | null = null;

  constructor(...chunks: readonly (string | Buffer)[]) {
    this.chunks = chunks;
  }

  /** Returns a message that was compressed off the event loop. */
  static async compressed(chunks: readonly Buffer[]): Promise<Message> {
    const message = new Message(...chunks);
    const deflated: Buffer[] = [];
    for (const chunk of chunks) deflated.push(await promisify(deflateRaw)(chunk, options));
    message.#deflated = deflated;
    return message;
  }

  /**
   * Returns self-contained, byte-aligned deflate blocks. `gzipHeader` followed by any sequence of
   * such blocks forms a gzip stream.
   */
  get deflated(): readonly Buffer[] {
    this.#deflated ??= this.chunks.map((chunk) => deflateRawSync(chunk, options));
    return this.#deflated;
  }
}
