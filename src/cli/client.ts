/**
 * A minimal Engine API client built on node:http. Its error messages follow those of the Docker
 * CLI.
 */

import { Agent as HttpAgent, request as httpRequest, type IncomingMessage } from "node:http";
import { Agent as HttpsAgent, request as httpsRequest } from "node:https";
import type { Socket } from "node:net";
import type { Duplex, Readable } from "node:stream";
import { command, say } from "../lib/advice.ts";
import { type ErrorCode, failure, ShoalError } from "../lib/errors.ts";
import { shoalVersion } from "../lib/version.ts";
import { type DiagnosisJson, readAdvice } from "../model/diagnosis.ts";
import type { Endpoint } from "./host.ts";
import { escapeLine } from "./output/escape.ts";
import { createSshAgent } from "./ssh-agent.ts";
import { type SharedLogin, shareLogin } from "./ssh-sharing.ts";
import { UnreachableError } from "./unreachable-error.ts";

/** The newest API version that this client supports, which is the same as in Docker 28.2.2. */
const apiVersion = "1.50";
/** The maximum size of a JSON response. */
const responseBytesMax = 256 * 1024 * 1024;
/** The time for the first response, which may include an SSH login and the start of the daemon. */
const firstResponseMsMax = 90_000;
/** The idle time after which a stream probes for a daemon whose host has lost power. */
const streamKeepAliveMs = 15_000;

export interface RequestOptions {
  readonly query?: Readonly<Record<string, string | null | undefined>>;
  /** The request body, which is serialized as JSON. */
  readonly body?: unknown;
  /** A raw request body. It takes precedence over `body`. */
  readonly stream?: Readable;
  readonly headers?: Readonly<Record<string, string>>;
  readonly signal?: AbortSignal;
}

/** What Shoal adds to Docker's error response. */
interface ErrorFields {
  readonly code?: ErrorCode;
  readonly diagnosis?: DiagnosisJson;
}

/** An error response from the daemon, with its HTTP status. */
export class DaemonError extends ShoalError {
  readonly status: number;
  constructor(status: number, message: string, { code, diagnosis }: ErrorFields = {}) {
    const text = `Error response from daemon: ${escapeLine(message)}`;
    super(code ?? errorCodeForStatus(status), readAdvice(text, diagnosis));
    this.status = status;
  }
}

export class EngineClient {
  readonly endpoint: Endpoint;
  readonly #agent: HttpAgent | HttpsAgent;
  #version: Promise<string> | null = null;
  #hasAnswered = false;
  #login: SharedLogin | null = null;

  constructor(endpoint: Endpoint, agent?: HttpAgent) {
    this.endpoint = endpoint;
    const tls = endpoint.kind === "tcp" ? endpoint.tls : null;
    this.#agent =
      agent ??
      (endpoint.kind === "ssh"
        ? createSshAgent(endpoint, () => this.#login?.options ?? [])
        : null) ??
      (tls === null
        ? new HttpAgent({ keepAlive: true })
        : new HttpsAgent({
            keepAlive: true,
            rejectUnauthorized: tls.verify,
            ...(tls.ca === "" ? {} : { ca: tls.ca }),
            ...(tls.cert === null ? {} : { cert: tls.cert }),
            ...(tls.key === null ? {} : { key: tls.key }),
          }));
  }

  /** True while ssh may ask for a passphrase or about a host key. */
  get isLoggingIn(): boolean {
    return this.endpoint.kind === "ssh" && !this.#hasAnswered;
  }

  /** Closes the client's connections. */
  close(): void {
    this.#agent.destroy();
    this.#login?.close();
    this.#login = null;
  }

  /** Makes the later connections to an `ssh://` endpoint share one login. Call it before the first request. */
  shareLogin(): void {
    if (this.endpoint.kind === "ssh") this.#login ??= shareLogin(this.endpoint);
  }

  /** Opens another connection while a stream holds one, so that the next request need not wait for it. */
  #prepareConnection(): void {
    if (this.#login === null || Object.keys(this.#agent.freeSockets).length > 0) return;
    // The next request reports the error, if it lasts.
    this.#send("HEAD", "/_ping", {}).then(
      (response) => response.resume(),
      () => {},
    );
  }

  /** Returns the API version that both sides support. It is negotiated once, with HEAD /_ping. */
  async version(signal?: AbortSignal): Promise<string> {
    this.#version ??= this.#negotiate(signal).catch((error: unknown) => {
      // A daemon that is still starting is asked again by the next request.
      this.#version = null;
      throw error;
    });
    return await this.#version;
  }

  /**
   * Returns the parsed JSON response, or null if it is empty. Throws DaemonError for an error
   * response, or `unavailable` if the daemon is unreachable.
   */
  async json<T>(method: string, path: string, options: RequestOptions = {}): Promise<T> {
    return await readJson<T>(`${method} ${path}`, await this.stream(method, path, options));
  }

  /** Like `json`, but for paths without an API version prefix: /_ping and Shoal's own routes. */
  async unversionedJson<T>(method: string, path: string, options: RequestOptions = {}): Promise<T> {
    const response = await this.#checkStatus(await this.#send(method, path, options));
    return await readJson<T>(`${method} ${path}`, response);
  }

  /** Like `stream`, for a path without an API version prefix. */
  async unversionedStream(
    method: string,
    path: string,
    options: RequestOptions,
  ): Promise<IncomingMessage> {
    const response = await this.#checkStatus(await this.#send(method, path, options));
    this.#prepareConnection();
    return response;
  }

  /** Like `unversionedJson`, but returns the raw response body. */
  async unversionedBytes(method: string, path: string): Promise<Uint8Array> {
    const response = await this.#checkStatus(await this.#send(method, path, {}));
    const chunks: Buffer[] = [];
    for await (const chunk of response as AsyncIterable<Buffer>) chunks.push(chunk);
    return Buffer.concat(chunks);
  }

  /** Returns whether GET /_ping responds with status 200. */
  async ping(signal: AbortSignal): Promise<boolean> {
    const response = await this.#send("GET", "/_ping", { signal });
    response.resume();
    return response.statusCode === 200;
  }

  /** Returns the response as a stream. Throws the same errors as `json`. */
  async stream(
    method: string,
    path: string,
    options: RequestOptions = {},
  ): Promise<IncomingMessage> {
    const version = await this.version(options.signal);
    return await this.#checkStatus(await this.#send(method, `/v${version}${path}`, options));
  }

  /**
   * Sends a POST request whose connection becomes a stream in both directions, each of which can end by
   * itself. Throws the same errors as `json`.
   */
  async upgrade(path: string, options: RequestOptions = {}): Promise<Duplex> {
    const version = path.startsWith("/shoal/") ? "" : `/v${await this.version(options.signal)}`;
    const headers = { connection: "Upgrade", upgrade: "tcp" };
    const sent = this.#send("POST", `${version}${path}`, { ...options, headers });
    this.#prepareConnection();
    const response = await sent;
    if (response.statusCode === 101) return response.socket;
    (await this.#checkStatus(response)).destroy();
    throw failure("internal", `POST ${path}: the daemon did not upgrade the connection`);
  }

  async #checkStatus(response: IncomingMessage): Promise<IncomingMessage> {
    const status = response.statusCode ?? 0;
    if (status >= 200 && status < 400) return response;
    throw await readError(response, status);
  }

  async #negotiate(signal?: AbortSignal): Promise<string> {
    const deadline = new AbortController();
    const timer = setTimeout(() => deadline.abort(), firstResponseMsMax);
    const either = AbortSignal.any([deadline.signal, ...(signal === undefined ? [] : [signal])]);
    const response = await this.#send("HEAD", "/_ping", { signal: either })
      .catch((error: unknown) => {
        if (!deadline.signal.aborted) throw error;
        throw failure(
          "unavailable",
          say`The daemon at ${this.endpoint.host} did not respond within ${firstResponseMsMax / 1000} seconds. Log in to its host as root, and run ${command("doctor")}.`,
        );
      })
      .finally(() => clearTimeout(timer));
    // The connection is free for the next request only after this. A new one costs an SSH login.
    await new Promise((resolve) => response.resume().once("close", resolve));
    const serverVersion = response.headers["api-version"];
    return typeof serverVersion === "string" && compareVersions(serverVersion, apiVersion) < 0
      ? serverVersion
      : apiVersion;
  }

  #send(method: string, path: string, options: RequestOptions): Promise<IncomingMessage> {
    const endpoint = this.endpoint;
    const query = new URLSearchParams();
    for (const [key, value] of Object.entries(options.query ?? {})) {
      if (value !== null && value !== undefined) query.set(key, value);
    }
    query.sort();
    const text = options.body === undefined ? null : `${JSON.stringify(options.body)}\n`;
    const headers: Record<string, string> = {
      "user-agent": `Shoal-Client/${shoalVersion} (${process.platform})`,
      ...(endpoint.kind !== "tcp" ? { host: "api.moby.localhost" } : {}),
      ...(text === null
        ? method === "POST" && options.stream === undefined
          ? { "content-length": "0" }
          : {}
        : {
            "content-type": "application/json",
            "content-length": String(Buffer.byteLength(text)),
          }),
      ...options.headers,
    };
    const target =
      endpoint.kind !== "tcp"
        ? // Without an explicit server name, Node derives one with a regular expression that takes 10 ms to compile.
          { socketPath: endpoint.path, servername: "" }
        : { host: endpoint.address, port: endpoint.port };
    const send = endpoint.kind === "tcp" && endpoint.tls !== null ? httpsRequest : httpRequest;
    return new Promise((resolve, reject) => {
      const request = send(
        {
          ...target,
          method,
          path: query.size > 0 ? `${path}${path.includes("?") ? "&" : "?"}${query}` : path,
          headers,
          agent: this.#agent,
          ...(options.signal === undefined ? {} : { signal: options.signal }),
        },
        resolve,
      );
      request.once("response", () => {
        this.#hasAnswered = true;
      });
      request.once("upgrade", (response: IncomingMessage, socket: Socket, head: Buffer) => {
        socket.allowHalfOpen = true;
        socket.setNoDelay(true).setKeepAlive(true, streamKeepAliveMs);
        // The code that reads or writes the stream detects a disconnect.
        socket.on("error", () => {});
        if (head.byteLength > 0) socket.unshift(head);
        resolve(response);
      });
      request.once("error", (error: NodeJS.ErrnoException) => reject(this.#connectionError(error)));
      if (options.stream !== undefined) {
        options.stream.once("error", (error) => request.destroy(error));
        options.stream.pipe(request);
      } else {
        request.end(text ?? undefined);
      }
    });
  }

  #connectionError(error: NodeJS.ErrnoException): Error {
    const host = this.endpoint.host;
    switch (error.code) {
      case "ENOENT":
      case "ECONNREFUSED":
      case "ENOTSOCK":
      case "EHOSTUNREACH":
      case "ENETUNREACH":
        return new UnreachableError(
          host,
          `Cannot connect to the daemon at ${host}. Is shoald running? Use -H or SHOAL_HOST to choose another daemon.`,
          error,
        );
      case "EACCES":
        return failure(
          "forbidden",
          `permission denied while trying to connect to the daemon socket at ${host}: ${error.message}`,
          error,
        );
      case "UNABLE_TO_VERIFY_LEAF_SIGNATURE":
      case "UNABLE_TO_GET_ISSUER_CERT_LOCALLY":
      case "SELF_SIGNED_CERT_IN_CHAIN":
      case "CERT_SIGNATURE_FAILURE":
        return failure(
          "unavailable",
          `error during connect: ${host}: ${error.message}. The daemon's certificate is not signed by the authority that this client trusts. If the users' authority was rotated, ask an admin for a new context, and replace the old one with it. Otherwise, check the address and the client's CA certificate.`,
          error,
        );
      default: {
        const message = `error during connect: ${host}: ${error.message}`;
        const isUnreachable = error.code === "ETIMEDOUT" || error instanceof UnreachableError;
        return isUnreachable
          ? new UnreachableError(host, message, error)
          : failure("unavailable", message, error);
      }
    }
  }
}

/** Serializes the `filters` query parameter. Returns null if there are no filters. */
export function filterQuery(
  filters: Readonly<Record<string, Readonly<Record<string, true>>>> | null,
): string | null {
  return filters === null ? null : JSON.stringify(filters);
}

async function readJson<T>(requestName: string, response: IncomingMessage): Promise<T> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of response as AsyncIterable<Buffer>) {
    bytes += chunk.length;
    if (bytes > responseBytesMax) {
      throw failure("internal", `${requestName}: the response exceeds ${responseBytesMax} bytes`);
    }
    chunks.push(chunk);
  }
  const text = Buffer.concat(chunks).toString("utf8");
  return (text.trim() === "" ? null : JSON.parse(text)) as T;
}

async function readError(response: IncomingMessage, status: number): Promise<DaemonError> {
  const chunks: Buffer[] = [];
  for await (const chunk of response as AsyncIterable<Buffer>) chunks.push(chunk);
  const text = Buffer.concat(chunks).toString("utf8").trim();
  try {
    const body = JSON.parse(text) as { message?: unknown } & ErrorFields;
    if (typeof body.message === "string") {
      return new DaemonError(status, body.message.trim(), body);
    }
  } catch {
    // A non-JSON body comes from a proxy or another kind of server. Its text is still useful to the
    // user.
  }
  const silence = `request returned ${status} with no message; is it an Engine API?`;
  return new DaemonError(status, text === "" ? silence : text);
}

function errorCodeForStatus(status: number): ErrorCode {
  switch (status) {
    case 400:
      return "invalid";
    case 401:
      return "unauthorized";
    case 403:
      return "forbidden";
    case 404:
      return "not-found";
    case 409:
      return "conflict";
    case 501:
      return "not-implemented";
    case 503:
      return "unavailable";
    default:
      return "internal";
  }
}

function compareVersions(a: string, b: string): number {
  const [aMajor = 0, aMinor = 0] = a.split(".").map(Number);
  const [bMajor = 0, bMinor = 0] = b.split(".").map(Number);
  return aMajor - bMajor || aMinor - bMinor;
}
