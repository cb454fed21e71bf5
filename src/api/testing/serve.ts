/**
 * Runs an API server for tests on a real Unix socket in a temporary directory, and sends raw
 * requests to it.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { ServerBackend } from "../../backend/backend.ts";
import { acceptWebSocket } from "../../io/connections/web-socket.ts";
import { silentLog } from "../../lib/log.ts";
import { createApiServer } from "../server.ts";
import { fakeBackend } from "./fake-backend.ts";
import { aFakeState, type FakeState, now } from "./fake-state.ts";

export interface TestServer {
  readonly state: FakeState;
  readonly socketPath: string;
  readonly directory: string;
  /** Sends a raw request and returns the raw response. */
  raw(request: string): Promise<string>;
  /** Sends a request and returns the parsed response. */
  call(method: string, path: string, body?: unknown): Promise<TestResponse>;
  close(): Promise<void>;
}
export interface TestResponse {
  readonly status: number;
  readonly headers: ReadonlyMap<string, string>;
  readonly text: string;
  json(): unknown;
}

/** Starts the server. `close` stops it and removes its directory. */
export async function serve(
  state: FakeState = aFakeState(),
  adapt: (backend: ServerBackend) => ServerBackend = (backend) => backend,
): Promise<TestServer> {
  const directory = mkdtempSync(join(tmpdir(), "shoal-api-"));
  const socketPath = join(directory, "api.sock");
  const server = createApiServer({
    backend: adapt(fakeBackend(state)),
    log: silentLog,
    acceptWebSocket,
    clock: { now: () => now },
  });
  await server.listen({ path: socketPath, mode: 0o660 });
  const raw = (request: string) => exchange(socketPath, request);
  return {
    state,
    socketPath,
    directory,
    raw,
    async call(method, path, body) {
      const payload =
        body === undefined ? "" : typeof body === "string" ? body : JSON.stringify(body);
      const type = body === undefined ? "" : "Content-Type: application/json\r\n";
      return parseResponse(
        await raw(
          `${method} ${path} HTTP/1.1\r\nHost: api.moby.localhost\r\nConnection: close\r\n${type}Content-Length: ${Buffer.byteLength(payload)}\r\n\r\n${payload}`,
        ),
      );
    },
    async close() {
      await server.close();
      rmSync(directory, { recursive: true, force: true });
    },
  };
}

function exchange(path: string, request: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    const socket = connect({ path }, () => socket.write(request));
    socket.on("data", (chunk: Buffer) => chunks.push(chunk));
    socket.on("error", reject);
    socket.on("close", () => resolve(Buffer.concat(chunks).toString("latin1")));
  });
}

/** Parses a raw HTTP response, and decodes a chunked body. */
export function parseResponse(bytes: string): TestResponse {
  const end = bytes.indexOf("\r\n\r\n");
  const [first = "", ...lines] = bytes.slice(0, end).split("\r\n");
  const headers = new Map(
    lines.map((line) => {
      const offset = line.indexOf(":");
      return [line.slice(0, offset).toLowerCase(), line.slice(offset + 1).trim()];
    }),
  );
  const chunked = headers.get("transfer-encoding") === "chunked";
  const body = bytes.slice(end + 4);
  const text = chunked ? unchunk(body) : body;
  return { status: Number(first.split(" ")[1]), headers, text, json: () => JSON.parse(text) };
}

function unchunk(body: string): string {
  let text = "";
  for (let offset = 0; offset < body.length;) {
    const lineEnd = body.indexOf("\r\n", offset);
    const length = Number.parseInt(body.slice(offset, lineEnd), 16);
    if (!(length > 0)) break;
    text += body.slice(lineEnd + 2, lineEnd + 2 + length);
    offset = lineEnd + 2 + length + 2;
  }
  return text;
}
