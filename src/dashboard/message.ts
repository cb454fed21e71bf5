/** A piece of the stream to browsers, which is compressed once for all of them. */

import { promisify } from "node:util";
import { constants, deflateRaw, deflateRawSync } from "node:zlib";

/** Quick rather than small: the whole of a large cluster is a megabyte. */
const options = { level: 3, finishFlush: constants.Z_SYNC_FLUSH };
/** An empty gzip header, as RFC 1952 has it: the start of a compressed stream, before its pieces. */
export const gzipHead: Buffer = Buffer.from([0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 255]);

export class Message {
  readonly text: string;
  #packed: Buffer | null = null;

  constructor(text: string) {
    this.text = text;
  }

  /** Returns a message that was compressed off the event loop. */
  static async compressed(text: string): Promise<Message> {
    const message = new Message(text);
    message.#packed = await promisify(deflateRaw)(text, options);
    return message;
  }

  /**
   * Whole deflate blocks that refer to nothing before them and end at a byte: behind `gzipHead` and any other such
   * pieces they are one gzip stream.
   */
  get packed(): Buffer {
    this.#packed ??= deflateRawSync(this.text, options);
    return this.#packed;
  }
}
