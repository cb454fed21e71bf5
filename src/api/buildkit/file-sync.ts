/**
 * Transfers directories between a client and a build with the tonistiigi/fsutil protocol. The
 * sender lists its files, and the receiver requests the ones that it needs.
 */

import type { BuildFile } from "../../backend/builds.ts";
import { failure } from "../../lib/errors.ts";
import { toGoMode, toLinuxMode } from "./file-mode.ts";
import type { OpenCall } from "./grpc.ts";
import { type Decoded, decode, type Encodable, encode } from "./protobuf.ts";

const packetTypes = { status: 0, request: 1, data: 2, end: 3, error: 4 } as const;
/** The maximum total size of the files that are prefetched. */
const prefetchBytesMax: number = 4 * 1024 * 1024;
/** The maximum number of files that are prefetched. */
const prefetchFilesMax = 256;
/** The maximum number of file bytes per packet. */
const packetBytesMax: number = 64 * 1024;
const nsPerMs = 1_000_000;

type FileStatus = Decoded<"FileStatus">;
interface IncomingFile {
  readonly chunks: Uint8Array[];
  isComplete: boolean;
}

/**
 * Yields the files in the order in which the peer sends them. The caller must read the content of a
 * file before it advances to the next one.
 */
export async function* receiveFiles(call: OpenCall): AsyncGenerator<BuildFile> {
  const receiver = new Receiver(call);
  const reading = receiver.read();
  // Prevents an unhandled rejection. The error is thrown when the next file is awaited.
  reading.catch(() => {});
  for (let id = 0; ; id++) {
    const status = await receiver.status(id);
    if (status === null) break;
    yield {
      path: status.path,
      mode: toLinuxMode(status.mode),
      uid: status.uid,
      gid: status.gid,
      sizeBytes: hasContent(status) ? status.size : 0,
      modifiedMs: Math.floor(status.modifiedNs / nsPerMs),
      link: status.link,
      device: [status.deviceMajor, status.deviceMinor],
      content: () => receiver.content(id, status),
    };
    receiver.release(id);
  }
  await call.send(encode("FilePacket", { type: packetTypes.end }));
  await reading;
}

/** Returns whether the entry is a regular file. A hard link to an earlier file has no content. */
function hasContent({ mode, link }: Pick<FileStatus, "mode" | "link">): boolean {
  return (toLinuxMode(mode) & 0o170000) === 0o100000 && link === "";
}

/** Decoding replaces the bytes that are not UTF-8, which would give the file another name. */
function requireUtf8(status: FileStatus, message: Uint8Array): FileStatus {
  const isChanged = (text: string) =>
    text.includes("\uFFFD") && !Buffer.from(message).includes(text);
  if (!isChanged(status.path) && !isChanged(status.link)) return status;
  const part = isChanged(status.path) ? "name" : "target";
  throw failure(
    "invalid",
    `reading the build context: the ${part} of ${status.path} is not UTF-8; rename it, or add it to .dockerignore`,
  );
}

class Receiver {
  readonly #call: OpenCall;
  readonly #files: FileStatus[] = [];
  #isListComplete = false;
  #failure: Error | null = null;
  readonly #incoming = new Map<number, IncomingFile>();
  /** The ID of the first file that has not been requested yet. */
  #nextToRequest = 0;
  #requestedBytes = 0;
  #bufferedBytes = 0;
  /** The ID of the file that the consumer is reading. */
  #currentId = 0;
  #waiters: (() => void)[] = [];

  constructor(call: OpenCall) {
    this.#call = call;
  }

  async read(): Promise<void> {
    try {
      for await (const message of this.#call.messages) {
        const { type, status, id, data } = decode("FilePacket", message);
        if (type === packetTypes.status) {
          if (status === null) this.#isListComplete = true;
          else this.#files.push(requireUtf8(status, message));
        } else if (type === packetTypes.data) {
          this.#bufferChunk(id, data);
        } else if (type === packetTypes.error) {
          throw failure("invalid", `reading the client's files: ${Buffer.from(data)}`);
        } else if (type === packetTypes.end) {
          this.#call.end();
        }
        this.#notify();
        // Apply backpressure only while the consumer has chunks to read. Otherwise the data that it
        // is waiting for may still be in the stream.
        while (
          this.#bufferedBytes > 2 * prefetchBytesMax &&
          this.#incoming.get(this.#currentId)?.chunks.length
        ) {
          await this.#waitForChange();
        }
      }
    } catch (error) {
      this.#failure = error as Error;
      throw error;
    } finally {
      this.#failure ??= failure(
        "unavailable",
        "reading the client's files: the client disconnected",
      );
      this.#notify();
    }
  }

  #bufferChunk(id: number, data: Uint8Array): void {
    const file = this.#incoming.get(id);
    if (file === undefined) {
      // An empty file is released without being read, so its final packet can arrive afterwards.
      if (id < this.#nextToRequest) return;
      throw failure("invalid", `received data for file ${id}, which was not requested`);
    }
    if (data.byteLength === 0) file.isComplete = true;
    else file.chunks.push(data);
    this.#bufferedBytes += data.byteLength;
  }

  /** Returns the metadata of the file `id`, or null if there are no more files. */
  async status(id: number): Promise<FileStatus | null> {
    this.#currentId = id;
    while (this.#files.length <= id && !this.#isListComplete) await this.#waitForChange();
    await this.#prefetch(id);
    return this.#files[id] ?? null;
  }

  async *content(id: number, status: FileStatus): AsyncGenerator<Uint8Array> {
    if (!hasContent(status)) return;
    for (;;) {
      const file = this.#incoming.get(id);
      if (file === undefined) return;
      const chunk = file.chunks.shift();
      if (chunk !== undefined) {
        this.#bufferedBytes -= chunk.byteLength;
        this.#notify();
        yield chunk;
      } else if (file.isComplete) return;
      else await this.#waitForChange();
    }
  }

  release(id: number): void {
    const file = this.#incoming.get(id);
    if (file === undefined) return;
    this.#incoming.delete(id);
    this.#requestedBytes -= this.#files[id]?.size ?? 0;
    for (const { byteLength } of file.chunks) this.#bufferedBytes -= byteLength;
  }

  async #prefetch(currentId: number): Promise<void> {
    for (; this.#nextToRequest < this.#files.length; this.#nextToRequest++) {
      const id = this.#nextToRequest;
      const status = this.#files[id];
      if (status === undefined || !hasContent(status)) continue;
      const isFull =
        this.#requestedBytes + status.size > prefetchBytesMax || id > currentId + prefetchFilesMax;
      if (isFull && id > currentId) return;
      this.#requestedBytes += status.size;
      this.#incoming.set(id, { chunks: [], isComplete: false });
      await this.#call.send(encode("FilePacket", { type: packetTypes.request, id }));
    }
  }

  #notify(): void {
    for (const wake of this.#waiters.splice(0)) wake();
  }

  async #waitForChange(): Promise<void> {
    if (this.#failure !== null) throw this.#failure;
    await new Promise<void>((resolve) => this.#waiters.push(resolve));
  }
}

/**
 * Sends the list of `files`, then sends their contents in the order in which the peer requests
 * them.
 */
export async function sendFiles(call: OpenCall, files: AsyncIterable<BuildFile>): Promise<void> {
  const sent: BuildFile[] = [];
  const send = (value: Encodable<"FilePacket">) => call.send(encode("FilePacket", value));
  const sendFileList = async () => {
    for await (const file of files) {
      sent.push(file);
      await send({
        type: packetTypes.status,
        status: {
          path: file.path,
          mode: toGoMode(file.mode),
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
    await send({ type: packetTypes.status });
  };
  const serveRequests = async () => {
    for await (const message of call.messages) {
      const { type, id, data } = decode("FilePacket", message);
      if (type === packetTypes.error) {
        throw failure("invalid", `the client could not write the files: ${Buffer.from(data)}`);
      }
      if (type === packetTypes.end) {
        await send({ type: packetTypes.end });
        call.end();
      } else if (type === packetTypes.request) {
        for await (const chunk of sent[id]?.content() ?? []) {
          for (let offset = 0; offset < chunk.byteLength; offset += packetBytesMax) {
            const part = chunk.subarray(offset, offset + packetBytesMax);
            await send({ type: packetTypes.data, id, data: part });
          }
        }
        await send({ type: packetTypes.data, id });
      }
    }
  };
  await Promise.all([sendFileList(), serveRequests()]);
}
