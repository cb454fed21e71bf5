/** Sends Engine API requests to a Unix socket. */
import { type IncomingMessage, request } from "node:http";
import type { Readable } from "node:stream";
import { errorMessage, failure } from "../../../lib/errors.ts";
import { responseBytesMax } from "../limits.ts";

export interface SocketRequest {
  readonly method: string;
  /** The path has no version prefix, so that each engine returns all the fields that it has. */
  readonly path: string;
  readonly json?: unknown;
  readonly archive?: Readable;
  readonly timeoutMs: number;
  /** The time for which no data may flow in either direction. */
  readonly idleMs?: number;
}

/** Resolves when the response begins. The timeouts also cover the response's body. */
export function send(socketPath: string, options: SocketRequest): Promise<IncomingMessage> {
  const { method, path, json, archive, timeoutMs, idleMs = timeoutMs } = options;
  const headers = { "content-type": archive ? "application/x-tar" : "application/json" };
  return new Promise((resolve, reject) => {
    let response: IncomingMessage | null = null;
    const outgoing = request({ socketPath, method, path, headers, agent: false }, (incoming) => {
      response = incoming;
      resolve(incoming);
    });
    const fail = (error: Error): void => {
      reject(error);
      (response ?? outgoing).destroy(error);
    };
    const abort = (reason: string) => fail(failure("unavailable", `${socketPath}: ${reason}`));
    const timer = setTimeout(abort, timeoutMs, `no complete response in ${timeoutMs / 1000} s`);
    if (idleMs < timeoutMs) {
      outgoing.setTimeout(idleMs, () => abort(`no data for ${idleMs / 1000} s`));
    }
    outgoing.once("close", () => clearTimeout(timer));
    outgoing.on("error", (error) =>
      reject(failure("unavailable", `${socketPath}: ${errorMessage(error)}`, error)),
    );
    if (archive === undefined) outgoing.end(json === undefined ? undefined : JSON.stringify(json));
    else archive.on("error", fail).pipe(outgoing);
  });
}

export async function readBody(response: IncomingMessage): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of response as AsyncIterable<Buffer>) {
    bytes += chunk.length;
    if (bytes > responseBytesMax) {
      throw failure("internal", `the engine's response exceeds ${responseBytesMax} bytes`);
    }
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

/** Reads a stream of progress messages and returns their text. Throws if one reports an error. */
export async function readProgress(response: IncomingMessage): Promise<string> {
  const lines = (await readBody(response)).toString().split("\n");
  const messages = lines.filter((line) => line.trim() !== "").map((line) => JSON.parse(line));
  const error = messages.map(({ error, message }) => error ?? message).find(Boolean);
  if (error !== undefined) throw failure("internal", String(error));
  return messages.map(({ stream, status }) => stream ?? status ?? "").join("\n");
}
