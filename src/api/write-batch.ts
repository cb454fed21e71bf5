/** Joins small writes to a response: one system call and one HTTP chunk for each log line would cost more than reading it. */
import type { OpenStream } from "./reply.ts";

const batchBytesMax: number = 64 * 1024;

export class WriteBatch {
  readonly #stream: Pick<OpenStream, "write">;
  #pieces: Uint8Array[] = [];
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

  /** The piece is written at the next turn of the event loop at the latest. */
  add(piece: Uint8Array): void {
    this.#pieces.push(piece);
    this.#bytes += piece.byteLength;
    this.#timer ??= setImmediate(() => void this.flush());
  }

  /** Writes what was added, and waits until the client takes more. */
  async flush(): Promise<void> {
    if (this.#timer !== null) clearImmediate(this.#timer);
    this.#timer = null;
    if (this.#pieces.length > 0) {
      const batch = Buffer.concat(this.#pieces, this.#bytes);
      [this.#pieces, this.#bytes] = [[], 0];
      // A write fails only with the connection, which also aborts the stream's signal.
      this.#writing = this.#stream.write(batch).catch(() => {});
    }
    const writing = this.#writing;
    await writing;
    if (this.#writing === writing) this.#writing = null;
  }
}
