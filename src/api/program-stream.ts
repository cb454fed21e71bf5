/** Joins a client's connection with a program's streams. */
import { pipeline, Transform, type Writable } from "node:stream";
import { finished } from "node:stream/promises";
import type { ProgramStream } from "../backend/containers.ts";
import { detachFilter } from "./detach-keys.ts";
import { frame } from "./logs.ts";
import type { ClientStream } from "./upgrades.ts";
import { compareVersions } from "./version.ts";

/** The content type of a program's output; older clients know only the raw one. */
export function streamContentType(terminal: boolean, version: string): string {
  return terminal || compareVersions(version, "1.42") < 0
    ? "application/vnd.docker.raw-stream"
    : "application/vnd.docker.multiplexed-stream";
}

function framer(): Transform {
  return new Transform({
    transform: (chunk: Buffer, _encoding, done) => done(null, frame(1, chunk)),
  });
}

/** Takes docker's frames and gives `output` what is in them, for clients to whom both streams are one. */
export function withoutFrames(output: Writable): Writable {
  const headerBytes = 8;
  let header = Buffer.alloc(0);
  let left = 0;
  const reader = new Transform({
    transform(chunk: Buffer, _encoding, done) {
      for (let at = 0; at < chunk.byteLength; ) {
        if (left === 0) {
          const piece = chunk.subarray(at, at + headerBytes - header.byteLength);
          header = Buffer.concat([header, piece]);
          at += piece.byteLength;
          if (header.byteLength < headerBytes) break;
          left = header.readUInt32BE(4);
          header = Buffer.alloc(0);
          continue;
        }
        const piece = chunk.subarray(at, at + left);
        this.push(piece);
        left -= piece.byteLength;
        at += piece.byteLength;
      }
      done();
    },
  });
  pipeline(reader, output, () => {});
  return reader;
}

/** Carries bytes both ways until the program's output ends or the client goes; true when it left by its detach keys. The end of the client's input is the end of the program's, and no more than that. `framed`: output of a terminal is given docker's frames. */
export async function joinProgram(
  { terminal, stream, untilRecorded }: ProgramStream,
  { input, output }: ClientStream,
  detachKeys: Uint8Array,
  framed = false,
): Promise<boolean> {
  let left = false;
  const leave = () => stream.destroy();
  output.on("close", leave);
  if (input !== null) {
    const filter = terminal ? detachFilter(detachKeys) : null;
    input.on("data", (chunk: Buffer) => {
      const { passed, detached } = filter?.(chunk) ?? { passed: chunk, detached: false };
      if (passed.byteLength > 0 && !stream.write(passed)) {
        input.pause();
        stream.once("drain", () => input.resume());
      }
      if (detached) {
        left = true;
        leave();
      }
    });
    // Empty input can end while the program is still being started.
    if (input.readableEnded) stream.end();
    else input.on("end", () => stream.end());
  }
  if (output.destroyed) leave();
  const source = framed ? pipeline(stream, framer(), () => {}) : stream;
  source.pipe(output, { end: false });
  const isComplete = await finished(source, { writable: false }).then(
    () => true,
    // The client disconnected or detached.
    () => false,
  );
  // Clients inspect the container as soon as the stream ends, and must find its exit code.
  if (isComplete) await untilRecorded?.();
  output.off("close", leave);
  output.end();
  input?.resume();
  return left;
}

/** Resolves when `output` takes more data, or is closed. */
export function untilDrained(output: Writable): Promise<void> {
  return new Promise((resolve) => {
    if (output.destroyed) return resolve();
    const done = () => {
      output.off("drain", done).off("close", done);
      resolve();
    };
    output.on("drain", done).on("close", done);
  });
}
