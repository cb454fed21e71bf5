/** Clients that attach to a container before it runs: their streams wait, and lead to the program once there is one. */
import { Duplex } from "node:stream";
import type { AttachRequest, ProgramStream } from "../../backend/containers.ts";

interface Attachment {
  readonly request: AttachRequest;
  readonly stream: WaitingStream;
}

export class PendingAttachments {
  readonly #waiting = new Map<string, readonly Attachment[]>();

  /** A stream that is held until `open`. A client that leaves before is forgotten. */
  add(containerId: string, terminal: boolean, request: AttachRequest): ProgramStream {
    const stream = new WaitingStream();
    this.#waiting.set(containerId, [...this.#of(containerId), { request, stream }]);
    stream.once("close", () => this.#forget(containerId, stream));
    return { terminal, stream };
  }

  /** Connects all that wait with the program's own streams. */
  async open(
    containerId: string,
    attach: (request: AttachRequest) => Promise<Duplex>,
  ): Promise<void> {
    for (const { request, stream } of this.#of(containerId)) {
      const program = await attach(request);
      this.#forget(containerId, stream);
      stream.connect(program);
    }
  }

  /** There will be no program: the clients see the end of its output. */
  end(containerId: string): void {
    for (const { stream } of this.#of(containerId)) {
      this.#forget(containerId, stream);
      stream.push(null);
    }
  }

  #of(containerId: string): readonly Attachment[] {
    return this.#waiting.get(containerId) ?? [];
  }

  #forget(containerId: string, stream: WaitingStream): void {
    const left = this.#of(containerId).filter((attachment) => attachment.stream !== stream);
    if (left.length > 0) this.#waiting.set(containerId, left);
    else this.#waiting.delete(containerId);
  }
}

/** A stream whose other end comes later; what is written until then waits for it. */
class WaitingStream extends Duplex {
  #program: Duplex | null = null;
  /** The write, or the end, that waits. */
  #held: ((program: Duplex) => void) | null = null;

  connect(program: Duplex): void {
    if (this.destroyed) return void program.destroy();
    this.#program = program;
    let ended = false;
    const end = () => {
      if (!ended) this.push(null);
      ended = true;
    };
    program.on("data", (chunk: Buffer) => {
      if (!this.push(chunk)) program.pause();
    });
    program.on("end", end);
    program.on("close", end);
    // The close that follows tells it.
    program.on("error", () => {});
    this.#held?.(program);
    this.#held = null;
    program.resume();
  }

  override _read(): void {
    this.#program?.resume();
  }

  override _write(chunk: Buffer, _encoding: BufferEncoding, done: () => void): void {
    // A program that has ended reads no more, and its output is still to be taken.
    this.#pass((program) => program.write(chunk, () => done()));
  }

  override _final(done: () => void): void {
    this.#pass((program) => program.end(() => done()));
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#program?.destroy();
    done(error);
  }

  #pass(act: (program: Duplex) => void): void {
    if (this.#program === null) this.#held = act;
    else act(this.#program);
  }
}
