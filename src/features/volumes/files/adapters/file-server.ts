/** Answers the managers' requests for files, within the limits on their number and their time. */
import { once } from "node:events";
import type { ServerResponse } from "node:http";
import { abortable } from "../../../../lib/abortable.ts";
import { errorMessage, failure } from "../../../../lib/errors.ts";
import { Semaphore } from "../../../../lib/semaphore.ts";
import type { FileOrigin, VolumeFilesRequest } from "../../../../wire/volume-files.ts";
import {
  downloadMsMax,
  fileIdleMsMax,
  fileQueueMsMax,
  fileReadsMax,
} from "../../model/volume-files.ts";
import { type FileSink, type FileSource, PathError } from "../file-source.ts";

/** If it rejects after the response has begun, the caller must destroy the response. */
export type FileServer = (request: VolumeFilesRequest, response: ServerResponse) => Promise<void>;

export function createFileServer(
  openSource: (origin: FileOrigin) => Promise<FileSource>,
  { idleMs = fileIdleMsMax, queueMs = fileQueueMsMax }: { idleMs?: number; queueMs?: number } = {},
): FileServer {
  // Long downloads do not keep anybody from listing directories.
  const slots = { list: new Semaphore(fileReadsMax), read: new Semaphore(fileReadsMax) };
  return async ({ operation, origin, path, length }, response) => {
    const abort = new AbortController();
    const { signal } = abort;
    const stop = (reason: string) => abort.abort(failure("unavailable", reason));
    response.once("close", () => stop("the request was canceled"));
    const release = await slots[operation].acquire(AbortSignal.timeout(queueMs)).catch(() => {
      const reason = `the node is busy with ${fileReadsMax} other requests for files; try again`;
      throw failure("unavailable", reason);
    });
    const idle = setTimeout(stop, idleMs, `there was no progress for ${idleMs / 1_000} seconds`);
    const deadline = setTimeout(stop, downloadMsMax, "the download has taken too long");
    const sink = new ResponseSink(response, length, signal, () => idle.refresh());
    try {
      const source = await abortable(openSource(origin), signal);
      if (operation === "read") {
        await source.read(path, sink, signal);
      } else {
        const json = Buffer.from(`${JSON.stringify(await source.list(path, signal))}\n`);
        sink.start(json.length);
        await sink.write(json);
      }
      sink.finish();
    } catch (error) {
      // The source is interrupted once the requested part of a file has been sent.
      if (response.writableEnded) return;
      if (signal.aborted) throw signal.reason;
      // The reason can no longer reach the client, and the listener logs internal errors.
      if (response.headersSent)
        throw failure("internal", `sending ${JSON.stringify(path)}: ${errorMessage(error)}`);
      throw error instanceof PathError
        ? error
        : failure("failed-precondition", errorMessage(error));
    } finally {
      clearTimeout(idle);
      clearTimeout(deadline);
      release();
    }
  };
}

/** Holds back the end of a file until its source has succeeded, so that a failure never looks complete. */
class ResponseSink implements FileSink {
  readonly #response: ServerResponse;
  readonly #lengthMax: number;
  readonly #signal: AbortSignal;
  readonly #onProgress: () => void;
  #sizeBytes = 0;
  #receivedBytes = 0;
  #lastChunk: Buffer | undefined;

  constructor(
    response: ServerResponse,
    lengthMax: number | null,
    signal: AbortSignal,
    onProgress: () => void,
  ) {
    this.#response = response;
    this.#lengthMax = lengthMax ?? Infinity;
    this.#signal = signal;
    this.#onProgress = onProgress;
  }

  start(sizeBytes: number): void {
    this.#sizeBytes = sizeBytes;
    this.#response.setHeader("content-length", Math.min(sizeBytes, this.#lengthMax));
  }

  async write(chunk: Buffer): Promise<void> {
    const response = this.#response;
    if (chunk.length === 0 || response.writableEnded) return;
    this.#onProgress();
    const wantedBytes = this.#lengthMax - this.#receivedBytes;
    this.#receivedBytes += chunk.length;
    if (this.#receivedBytes > this.#sizeBytes) throw this.#sizeError();
    if (this.#lengthMax < this.#sizeBytes && chunk.length >= wantedBytes) {
      response.end(chunk.subarray(0, wantedBytes));
    } else if (this.#receivedBytes === this.#sizeBytes) {
      this.#lastChunk = chunk;
    } else if (!response.write(chunk)) {
      await once(response, "drain", { signal: this.#signal });
    }
  }

  finish(): void {
    if (this.#response.writableEnded) return;
    if (this.#receivedBytes !== this.#sizeBytes) throw this.#sizeError();
    this.#response.end(this.#lastChunk);
  }

  #sizeError(): Error {
    return failure("internal", `the content does not have the expected ${this.#sizeBytes} bytes`);
  }
}
