/**
 * Batches small writes to a response. A system call and an HTTP chunk per log line would cost more
 * than reading the line.
 */
import type { OpenStream } from "./reply.ts";

const batchBytesMax: number = 64 * 1024;

export class WriteBatch {
  readonly #stream: Pick<OpenStream, "write">;
  #chunks: Uint8Array[] = [];
  #bytes = 0;
  #timer: NodeJS.Immediate | null = null;
  #writing: Promise<void> | null = null;

  constructor(stream: Pick<OpenStream, "write">) {
    this.#stream = stream;
  }

  /** True when the caller must await `flush` before it adds more. */
  get isBlocked(): boolean {
    return this.#bytes >= batchBytesMax || this.#writing !== null;
  }

  /** Queues a chunk, which is written no later than the next event loop iteration. */
  add(chunk: Uint8Array): void {
    this.#chunks.push(chunk);
    this.#bytes += chunk.byteLength;
    this.#timer ??= setImmediate(() => void this.flush());
  }

  /** Writes the queued chunks, and waits until the client can accept more. */
  async flush(): Promise<void> {
    if (this.#timer !== null) clearImmediate(this.#timer);
    this.#timer = null;
    if (this.#chunks.length > 0) {
      const batch = Buffer.concat(this.#chunks, this.#bytes);
      [this.#chunks, this.#bytes] = [[], 0];
      // A write fails only if the connection fails, which also aborts the stream's signal.
      this.#writing = this.#stream.write(batch).catch(() => {});
    }
    const writing = this.#writing;
    await writing;
    if (this.#writing === writing) this.#writing = null;
  }
}
