/**
 * Frames on a connection between two nodes. A frame has the lengths of its two parts, a JSON message
 * and a binary body. A message with the field `error` reports a failure, and is the last one.
 */
import type { Duplex } from "node:stream";
import { waitForDrain } from "../../../io/cluster/drained.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";

const lengthsBytes = 8;
const frameBytesMax: number = 4 * 1024 * 1024;
/** A peer that is working sends a frame much more often. */
const receiveMsMax = 30_000;
/** The client of a search may be a pager, which stops reading. */
const sendMsMax = 600_000;

export class FrameChannel {
  readonly #stream: Duplex;
  readonly #chunks: AsyncIterator<Buffer>;
  #buffered: Buffer = Buffer.alloc(0);

  constructor(stream: Duplex) {
    // The next `receive` or `send` reports the failure.
    this.#stream = stream.on("error", () => {});
    this.#chunks = stream[Symbol.asyncIterator]();
  }

  send(message: object, body: Uint8Array = new Uint8Array()): Promise<void> {
    return this.sendJson(JSON.stringify(message), body);
  }

  /** Resolves when the connection can accept another frame. */
  async sendJson(json: string, body: Uint8Array = new Uint8Array()): Promise<void> {
    if (!this.#stream.writable) throw failure("unavailable", "the connection is closed");
    const [lengths, text] = [Buffer.alloc(lengthsBytes), Buffer.from(json)];
    lengths.writeUInt32BE(text.length, 0);
    lengths.writeUInt32BE(body.length, 4);
    if (this.#stream.write(Buffer.concat([lengths, text, body]))) return;
    await this.#within(sendMsMax, waitForDrain(this.#stream));
  }

  /** Throws if the connection ends, if the peer is silent, or if it reports a failure. */
  async receive<T>(timeoutMs: number = receiveMsMax): Promise<{ message: T; body: Buffer }> {
    const lengths = await this.#read(lengthsBytes, timeoutMs);
    const [textBytes, bodyBytes] = [lengths.readUInt32BE(0), lengths.readUInt32BE(4)];
    if (textBytes + bodyBytes > frameBytesMax) {
      throw failure("invalid", `a message is longer than ${frameBytesMax} bytes`);
    }
    const data = await this.#read(textBytes + bodyBytes, timeoutMs);
    const message = JSON.parse(data.toString("utf8", 0, textBytes)) as T & { error?: unknown };
    if (message.error !== undefined) throw failure("unavailable", String(message.error));
    return { message, body: data.subarray(textBytes) };
  }

  /** Runs the server's side, sends its failure to the peer, and ends the connection. */
  async serve(work: () => Promise<void>): Promise<void> {
    await work().catch((error: unknown) =>
      // If this fails as well, the peer sees that the connection has ended.
      this.send({ error: errorMessage(error) }).catch(() => {}),
    );
    // The peer closes first, because a reset could discard the last frame.
    this.#stream.end();
    await this.#within(sendMsMax, this.waitForEnd());
    this.close();
  }

  /** Discards what the peer sends, until it ends the connection. */
  async waitForEnd(): Promise<void> {
    for (let isOpen = true; isOpen;) {
      isOpen = await this.#chunks.next().then(
        ({ done }) => !done,
        () => false,
      );
    }
  }

  close(): void {
    this.#stream.destroy();
  }

  async #read(bytes: number, timeoutMs: number): Promise<Buffer> {
    const parts = [this.#buffered];
    for (let total = this.#buffered.length; total < bytes;) {
      const { done, value } = await this.#within(timeoutMs, this.#chunks.next());
      if (done) throw failure("unavailable", "the connection has ended");
      parts.push(value);
      total += value.length;
    }
    const data = parts.length === 1 ? this.#buffered : Buffer.concat(parts);
    this.#buffered = data.subarray(bytes);
    return data.subarray(0, bytes);
  }

  async #within<T>(timeoutMs: number, work: Promise<T>): Promise<T> {
    const expire = () => this.#stream.destroy(new Error(`no answer in ${timeoutMs / 1000} s`));
    const timer = setTimeout(expire, timeoutMs);
    return await work.finally(() => clearTimeout(timer));
  }
}
