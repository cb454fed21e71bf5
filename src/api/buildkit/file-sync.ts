/** Directories that travel between a client and a build (tonistiigi/fsutil): the sender lists its files, the receiver asks for those it wants. */

import type { BuildFile } from "../../backend/builds.ts";
import { failure } from "../../lib/errors.ts";
import { fileModeOf, goModeOf } from "./file-mode.ts";
import type { OpenCall } from "./grpc.ts";
import { type DecodedOf, decode, type EncodableOf, encode } from "./protobuf.ts";

const packet = { status: 0, request: 1, data: 2, end: 3, error: 4 } as const;
/** Bytes of files that are asked for before their turn. */
const aheadBytes: number = 4 * 1024 * 1024;
/** Files that are asked for before their turn. */
const aheadFilesMax = 256;
/** Bytes of a file in one packet. */
const packetBytesMax: number = 64 * 1024;
const nsPerMs = 1_000_000;

type Status = DecodedOf<"FileStatus">;
interface Arriving {
  readonly chunks: Uint8Array[];
  isWhole: boolean;
}

/** The files that the other side sends, in its order; the content of each is to be read before the next file. */
export async function* receivedFiles(call: OpenCall): AsyncGenerator<BuildFile> {
  const receiver = new Receiver(call);
  const reading = receiver.read();
  // Its failure is thrown where the next file is waited for.
  reading.catch(() => {});
  for (let id = 0; ; id++) {
    const status = await receiver.status(id);
    if (status === null) break;
    yield {
      path: status.path,
      mode: fileModeOf(status.mode),
      uid: status.uid,
      gid: status.gid,
      sizeBytes: hasContent(status) ? status.size : 0,
      modifiedMs: Math.floor(status.modifiedNs / nsPerMs),
      link: status.link,
      device: [status.deviceMajor, status.deviceMinor],
      content: () => receiver.content(id, status),
    };
    receiver.pass(id);
  }
  await call.send(encode("FilePacket", { type: packet.end }));
  await reading;
}

/** Links to a file that was sent before come without content. */
function hasContent({ mode, link }: Pick<Status, "mode" | "link">): boolean {
  return (fileModeOf(mode) & 0o170000) === 0o100000 && link === "";
}

class Receiver {
  readonly #call: OpenCall;
  readonly #files: Status[] = [];
  #isListed = false;
  #failure: Error | null = null;
  readonly #arriving = new Map<number, Arriving>();
  /** The first file that has not been asked for. */
  #next = 0;
  #askedBytes = 0;
  #heldBytes = 0;
  /** The file whose turn it is. */
  #turn = 0;
  #wake: (() => void)[] = [];

  constructor(call: OpenCall) {
    this.#call = call;
  }

  async read(): Promise<void> {
    try {
      for await (const message of this.#call.messages) {
        const { type, status, id, data } = decode("FilePacket", message);
        if (type === packet.status) {
          if (status === null) this.#isListed = true;
          else this.#files.push(status);
        } else if (type === packet.data) {
          this.#take(id, data);
        } else if (type === packet.error) {
          throw failure("invalid", `reading the client's files: ${Buffer.from(data)}`);
        } else if (type === packet.end) {
          this.#call.end();
        }
        this.#changed();
        // Only while there is something to take: what is waited for may be behind it.
        while (this.#heldBytes > 2 * aheadBytes && this.#arriving.get(this.#turn)?.chunks.length) {
          await this.#change();
        }
      }
    } catch (error) {
      this.#failure = error as Error;
      throw error;
    } finally {
      this.#failure ??= failure("unavailable", "reading the client's files: the client has gone");
      this.#changed();
    }
  }

  #take(id: number, data: Uint8Array): void {
    const file = this.#arriving.get(id);
    if (file === undefined) {
      // An empty file is passed without being read, and its last packet comes later.
      if (id < this.#next) return;
      throw failure("invalid", `file ${id} was not asked for`);
    }
    if (data.byteLength === 0) file.isWhole = true;
    else file.chunks.push(data);
    this.#heldBytes += data.byteLength;
  }

  /** The next file; null: that was the last. */
  async status(id: number): Promise<Status | null> {
    this.#turn = id;
    while (this.#files.length <= id && !this.#isListed) await this.#change();
    await this.#askAhead(id);
    return this.#files[id] ?? null;
  }

  async *content(id: number, status: Status): AsyncGenerator<Uint8Array> {
    if (!hasContent(status)) return;
    for (;;) {
      const file = this.#arriving.get(id);
      if (file === undefined) return;
      const chunk = file.chunks.shift();
      if (chunk !== undefined) {
        this.#heldBytes -= chunk.byteLength;
        this.#changed();
        yield chunk;
      } else if (file.isWhole) return;
      else await this.#change();
    }
  }

  pass(id: number): void {
    const file = this.#arriving.get(id);
    if (file === undefined) return;
    this.#arriving.delete(id);
    this.#askedBytes -= this.#files[id]?.size ?? 0;
    for (const { byteLength } of file.chunks) this.#heldBytes -= byteLength;
  }

  async #askAhead(turn: number): Promise<void> {
    for (; this.#next < this.#files.length; this.#next++) {
      const id = this.#next;
      const status = this.#files[id];
      if (status === undefined || !hasContent(status)) continue;
      const isFull = this.#askedBytes + status.size > aheadBytes || id > turn + aheadFilesMax;
      if (isFull && id > turn) return;
      this.#askedBytes += status.size;
      this.#arriving.set(id, { chunks: [], isWhole: false });
      await this.#call.send(encode("FilePacket", { type: packet.request, id }));
    }
  }

  #changed(): void {
    for (const wake of this.#wake.splice(0)) wake();
  }

  async #change(): Promise<void> {
    if (this.#failure !== null) throw this.#failure;
    await new Promise<void>((resolve) => this.#wake.push(resolve));
  }
}

/** Sends `files`, whose contents the other side asks for in its own order. */
export async function sendFiles(call: OpenCall, files: AsyncIterable<BuildFile>): Promise<void> {
  const sent: BuildFile[] = [];
  const send = (value: EncodableOf<"FilePacket">) => call.send(encode("FilePacket", value));
  const list = async () => {
    for await (const file of files) {
      sent.push(file);
      await send({
        type: packet.status,
        status: {
          path: file.path,
          mode: goModeOf(file.mode),
          uid: file.uid,
          gid: file.gid,
          size: file.sizeBytes,
          modifiedNs: file.modifiedMs * nsPerMs,
          link: file.link,
          deviceMajor: file.device[0],
          deviceMinor: file.device[1],
        },
      });
    }
    await send({ type: packet.status });
  };
  const serve = async () => {
    for await (const message of call.messages) {
      const { type, id, data } = decode("FilePacket", message);
      if (type === packet.error) {
        throw failure("invalid", `the client could not write the files: ${Buffer.from(data)}`);
      }
      if (type === packet.end) {
        await send({ type: packet.end });
        call.end();
      } else if (type === packet.request) {
        for await (const chunk of sent[id]?.content() ?? []) {
          for (let at = 0; at < chunk.byteLength; at += packetBytesMax) {
            const part = chunk.subarray(at, at + packetBytesMax);
            await send({ type: packet.data, id, data: part });
          }
        }
        await send({ type: packet.data, id });
      }
    }
  };
  await Promise.all([list(), serve()]);
}
