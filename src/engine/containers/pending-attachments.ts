/**
 * Holds the streams of clients that attach before a container runs, and connects them once its
 * process exists.
 */
import { Duplex } from "node:stream";
import type { AttachRequest, ProcessStream, WrappedStream } from "../../backend/containers.ts";

interface Attachment {
  readonly request: AttachRequest;
  readonly stream: WaitingStream;
}

export class PendingAttachments {
  readonly #waiting = new Map<string, readonly Attachment[]>();

  /**
   * Returns a stream that stays pending until `open` is called. The attachment is removed if the
   * client disconnects first.
   */
  add(containerId: string, terminal: boolean, request: AttachRequest): ProcessStream {
    const stream = new WaitingStream();
    this.#waiting.set(containerId, [...this.#getPending(containerId), { request, stream }]);
    stream.once("close", () => this.#remove(containerId, stream));
    return { terminal, stream };
  }

  /** Connects every pending client to the streams of the container's process. */
  async open(
    containerId: string,
    attach: (request: AttachRequest) => Promise<Duplex>,
  ): Promise<void> {
    for (const { request, stream } of this.#getPending(containerId)) {
      const target = await attach(request);
      this.#remove(containerId, stream);
      stream.connect(target);
    }
  }

  /** Closes the output of every pending client, because the container will not start. */
  closeAll(containerId: string): void {
    for (const { stream } of this.#getPending(containerId)) {
      this.#remove(containerId, stream);
      stream.push(null);
    }
  }

  #getPending(containerId: string): readonly Attachment[] {
    return this.#waiting.get(containerId) ?? [];
  }

  #remove(containerId: string, stream: WaitingStream): void {
    const remaining = this.#getPending(containerId).filter(
      (attachment) => attachment.stream !== stream,
    );
    if (remaining.length > 0) this.#waiting.set(containerId, remaining);
    else this.#waiting.delete(containerId);
  }
}

/** A stream that is connected to its target later. Writes are held until then. */
class WaitingStream extends Duplex implements WrappedStream {
  #target: Duplex | null = null;
  /** The write or end call that is waiting for the target. */
  #pendingOperation: ((target: Duplex) => void) | null = null;

  get wrapped(): Duplex | null {
    return this.#target;
  }

  connect(target: Duplex): void {
    if (this.destroyed) return void target.destroy();
    this.#target = target;
    let ended = false;
    const end = () => {
      if (!ended) this.push(null);
      ended = true;
    };
    target.on("data", (chunk: Buffer) => {
      if (!this.push(chunk)) target.pause();
    });
    target.on("end", end);
    target.on("close", end);
    // The close event that follows an error ends the stream.
    target.on("error", () => {});
    this.#pendingOperation?.(target);
    this.#pendingOperation = null;
    target.resume();
  }

  override _read(): void {
    this.#target?.resume();
  }

  override _write(chunk: Buffer, _encoding: BufferEncoding, done: () => void): void {
    // Write errors are ignored, because the client must still be able to read the output of a
    // process that has exited.
    this.#runWhenConnected((target) => target.write(chunk, () => done()));
  }

  override _final(done: () => void): void {
    this.#runWhenConnected((target) => target.end(() => done()));
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#target?.destroy();
    done(error);
  }

  #runWhenConnected(operation: (target: Duplex) => void): void {
    if (this.#target === null) this.#pendingOperation = operation;
    else operation(this.#target);
  }
}
