/** Connects a client's connection to the standard streams of a container or exec process. */
import { pipeline, Transform, type Writable } from "node:stream";
import { finished } from "node:stream/promises";
import type { ProcessStream } from "../backend/containers.ts";
import { detachFilter } from "./detach-keys.ts";
import { frame } from "./logs.ts";
import type { ClientStream } from "./upgrades.ts";
import { compareVersions } from "./version.ts";

/**
 * Returns the content type of process output. Clients before API 1.42 support only the raw type.
 */
export function streamContentType(terminal: boolean, version: string): string {
  return terminal || compareVersions(version, "1.42") < 0
    ? "application/vnd.docker.raw-stream"
    : "application/vnd.docker.multiplexed-stream";
}

function createFramingStream(): Transform {
  return new Transform({
    transform: (chunk: Buffer, _encoding, done) => done(null, frame(1, chunk)),
  });
}

/**
 * Returns a stream that strips Docker's frame headers and writes the payloads to `output`, for
 * clients that want stdout and stderr merged.
 */
export function withoutFrames(output: Writable): Writable {
  const headerBytes = 8;
  let header = Buffer.alloc(0);
  let remaining = 0;
  const reader = new Transform({
    transform(chunk: Buffer, _encoding, done) {
      for (let offset = 0; offset < chunk.byteLength;) {
        if (remaining === 0) {
          const piece = chunk.subarray(offset, offset + headerBytes - header.byteLength);
          header = Buffer.concat([header, piece]);
          offset += piece.byteLength;
          if (header.byteLength < headerBytes) break;
          remaining = header.readUInt32BE(4);
          header = Buffer.alloc(0);
          continue;
        }
        const piece = chunk.subarray(offset, offset + remaining);
        this.push(piece);
        remaining -= piece.byteLength;
        offset += piece.byteLength;
      }
      done();
    },
  });
  pipeline(reader, output, () => {});
  return reader;
}

/**
 * Copies data in both directions until the process's output ends or the client disconnects. Returns
 * true if the client typed the detach keys. EOF from the client closes only the process's stdin. If
 * `framed` is true, terminal output is wrapped in Docker's frames.
 */
export async function connectStreams(
  { terminal, stream, waitUntilExitRecorded }: ProcessStream,
  { input, output, offloadCopy }: ClientStream,
  detachKeys: Uint8Array,
  framed = false,
): Promise<boolean> {
  let hasDetached = false;
  const disconnect = () => stream.destroy();
  output.on("close", disconnect);
  if (input !== null) {
    const filter = terminal ? detachFilter(detachKeys) : null;
    let isStdinClosed = false;
    input.on("data", (chunk: Buffer) => {
      if (isStdinClosed) return;
      const { passed, detached } = filter?.(chunk) ?? { passed: chunk, detached: false };
      if (passed.byteLength > 0 && !stream.write(passed)) {
        input.pause();
        stream.once("drain", () => input.resume());
      }
      if (detached) {
        hasDetached = true;
        disconnect();
      }
    });
    // The input of a terminal stays here, where the detach keys are detected.
    if (filter === null) {
      // A write would destroy the stream, and with it the output that the client has yet to read.
      offloadCopy?.(input, stream, () => {
        isStdinClosed = true;
      });
    }
    // Empty input can end while the process is still starting.
    if (input.readableEnded) stream.end();
    else input.on("end", () => stream.end());
  }
  if (output.destroyed) disconnect();
  const source = framed ? pipeline(stream, createFramingStream(), () => {}) : stream;
  source.pipe(output, { end: false });
  offloadCopy?.(source, output, () => output.destroy());
  const isComplete = await finished(source, { writable: false }).then(
    () => true,
    // The client disconnected or detached.
    () => false,
  );
  // Wait until the exit is recorded, because clients inspect the container for its exit code as
  // soon as the stream ends.
  if (isComplete) await waitUntilExitRecorded?.();
  output.off("close", disconnect);
  output.end();
  input?.resume();
  return hasDetached;
}

/** Resolves when `output` can accept more data or is closed. */
export function waitForDrain(output: Writable): Promise<void> {
  return new Promise((resolve) => {
    if (output.destroyed) return resolve();
    const done = () => {
      output.off("drain", done).off("close", done);
      resolve();
    };
    output.on("drain", done).on("close", done);
  });
}
