/**
 * A fake engine for CLI tests. It serves canned responses on a Unix socket and records the
 * requests.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { createServer, type Server } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { PassThrough, Writable } from "node:stream";
import { runShoal } from "../program.ts";

export interface RecordedRequest {
  readonly method: string;
  /** The path and query string, without the API version prefix. */
  readonly path: string;
  readonly body: unknown;
}
export type FixtureResponse =
  | { readonly status?: number; readonly json: unknown }
  | { readonly status?: number; readonly raw: Buffer; readonly type: string };
/**
 * Responses keyed by `METHOD /path`, without the query. A function receives the query and the body.
 */
export type Routes = Readonly<
  Record<string, FixtureResponse | ((query: URLSearchParams, body: unknown) => FixtureResponse)>
>;

export class FixtureEngine {
  readonly host: string;
  /** All requests except pings, in order. */
  readonly requests: readonly RecordedRequest[];
  /** The path and the decoded `X-Registry-Auth` header of each request that had one. */
  readonly registryAuth: [string, unknown][] = [];
  readonly #directory: string;
  readonly #server: Server;

  private constructor(directory: string, server: Server, requests: readonly RecordedRequest[]) {
    this.requests = requests;
    this.#directory = directory;
    this.#server = server;
    this.host = `unix://${join(directory, "engine.sock")}`;
  }

  static async open(routes: Routes): Promise<FixtureEngine> {
    const directory = mkdtempSync(join(tmpdir(), "shoal-cli-"));
    const requests: RecordedRequest[] = [];
    const server = createServer((request, response) => {
      const chunks: Buffer[] = [];
      request.on("data", (chunk: Buffer) => chunks.push(chunk));
      request.on("end", () => {
        const path = (request.url ?? "").replace(/^\/v1\.\d+/, "");
        const url = new URL(path, "http://engine");
        const text = Buffer.concat(chunks).toString("utf8");
        const isJson = request.headers["content-type"] === "application/json";
        const body: unknown = isJson && text !== "" ? JSON.parse(text) : text;
        const method = request.method ?? "";
        if (url.pathname === "/_ping") {
          response.writeHead(200, {
            "api-version": "1.50",
            ostype: "linux",
            swarm: "active/manager",
          });
          response.end(method === "HEAD" ? "" : "OK");
          return;
        }
        requests.push({ method, path, body });
        const auth = Buffer.from(String(request.headers["x-registry-auth"] ?? ""), "base64url");
        if (auth.length > 0) engine.registryAuth.push([path, JSON.parse(auth.toString())]);
        const route = routes[`${method} ${url.pathname}`];
        const reply: FixtureResponse =
          route === undefined
            ? { status: 404, json: { message: `page not found: ${method} ${url.pathname}` } }
            : typeof route === "function"
              ? route(url.searchParams, body)
              : route;
        if ("raw" in reply) {
          response.writeHead(reply.status ?? 200, { "content-type": reply.type });
          response.end(reply.raw);
          return;
        }
        response.writeHead(reply.status ?? 200, { "content-type": "application/json" });
        response.end(reply.json === undefined ? "" : `${JSON.stringify(reply.json)}\n`);
      });
    });
    const engine = new FixtureEngine(directory, server, requests);
    await new Promise<void>((resolve) =>
      server.listen(engine.host.slice("unix://".length), resolve),
    );
    return engine;
  }

  /** Runs the CLI against this engine. */
  async run(...args: string[]): Promise<CliResult> {
    return await runCli(args, { DOCKER_HOST: this.host });
  }

  async close(): Promise<void> {
    this.#server.closeAllConnections();
    await new Promise((resolve) => this.#server.close(resolve));
    rmSync(this.#directory, { recursive: true, force: true });
  }
}

export interface CliResult {
  readonly code: number;
  readonly out: string;
  readonly err: string;
}

/** Runs the CLI with the given arguments and environment. On a terminal, `input` is what the user types. */
export async function runCli(
  args: readonly string[],
  env: Readonly<Record<string, string>>,
  input: string = "",
  signal: AbortSignal = new AbortController().signal,
  isTTY = false,
): Promise<CliResult> {
  const out = collector();
  const err = collector();
  const stdin = new PassThrough();
  stdin.end(input);
  if (isTTY) for (const stream of [stdin, err.stream]) Object.assign(stream, { isTTY });
  const terminal = {
    out: out.stream,
    err: err.stream,
    input: () => stdin,
    env,
    now: () => Date.now(),
  };
  const code = await runShoal(args, terminal, signal);
  return { code, out: out.text(), err: err.text() };
}

function collector(): { stream: Writable; text: () => string } {
  const chunks: Buffer[] = [];
  const stream = new Writable({
    write(chunk: Buffer, _encoding, done) {
      chunks.push(Buffer.from(chunk));
      done();
    },
  });
  return { stream, text: () => Buffer.concat(chunks).toString("utf8") };
}
