/** Parses query parameters with Go's semantics, and JSON request bodies. */

import type { IncomingHttpHeaders } from "node:http";
import type { FastifyRequest } from "fastify";
import { failure } from "../lib/errors.ts";
import { checkJsonLimits } from "../lib/json-limits.ts";
import { parseBoolean } from "../model/network-options.ts";
import { jsonSyntaxError } from "./json-syntax.ts";
import { gatherPiecesMs, jsonBodyBytesMax, smallPieceBytes } from "./limits.ts";

/** Query parameters. As in Go, `get` returns the first value of a repeated parameter. */
export interface Query {
  get(name: string): string;
  all(name: string): readonly string[];
  has(name: string): boolean;
  /** Returns false for "", "0", "no", "false" and "none", like httputils.BoolValue in moby. */
  flag(name: string): boolean;
}

/** Returns the query parameters of a request. */
export function getQuery(request: FastifyRequest): Query {
  return parseQuery(request.url);
}

/** Parses the query string of `url`. */
export function parseQuery(url: string): Query {
  const queryIndex = url.indexOf("?");
  const parameters = new URLSearchParams(queryIndex < 0 ? "" : url.slice(queryIndex + 1));
  const get = (name: string) => parameters.get(name) ?? "";
  return {
    get,
    all: (name) => parameters.getAll(name),
    has: (name) => parameters.has(name),
    flag: (name) => !["", "0", "no", "false", "none"].includes(get(name).trim().toLowerCase()),
  };
}

/** Reads a parameter like Go's strconv.ParseBool, for which `f` is false. An empty value is false. */
export function strictFlag(query: Query, name: string): boolean {
  const text = query.get(name);
  const value = parseBoolean(text || "false");
  if (value === null) throw failure("invalid", `invalid value for ${name}: ${text}`);
  return value;
}

/** Reads a parameter like Go's strconv.Atoi. Returns null if it is empty. */
export function integerParameter(query: Query, name: string): number | null {
  const text = query.get(name);
  if (text === "") return null;
  if (/^[-+]?\d{1,9}$/.test(text)) return Number(text);
  throw failure("invalid", `strconv.Atoi: parsing "${text}": invalid syntax`);
}

/** Returns a path parameter. It is always present if the route declares it. */
export function pathParameter(request: FastifyRequest, name: string): string {
  const value = (request.params as Readonly<Record<string, string | undefined>>)[name];
  return value ?? "";
}

/**
 * Returns the object version that an update request specifies. Throws ShoalError("invalid") with
 * Docker's message.
 */
export function versionParameter(
  query: Query,
  noun: "swarm" | "node" | "service" | "secret" | "config" | "user" | "issuer",
): number {
  const raw = query.get("version");
  const version = Number(raw);
  if (/^\d+$/.test(raw) && Number.isSafeInteger(version)) return version;
  const reason = /^\d+$/.test(raw) ? "value out of range" : "invalid syntax";
  throw failure(
    "invalid",
    `invalid ${noun} version '${raw}': strconv.ParseUint: parsing "${raw}": ${reason}`,
  );
}

/** Returns the raw X-Registry-Auth header, or null if it is absent. */
export function getRegistryAuth(request: FastifyRequest): string | null {
  const value = request.headers["x-registry-auth"];
  return typeof value === "string" && value !== "" ? value : null;
}

/** Returns the request body as a stream of chunks. */
export function bodyStream(request: FastifyRequest): AsyncIterable<Uint8Array> {
  // Keep the connection open if a handler stops reading early, because the response must still
  // reach the client.
  return request.raw.iterator({ destroyOnReturn: false });
}

/**
 * Like `bodyStream`, but in fewer pieces. The Docker CLI sends each header, file and padding of an
 * archive as a chunk, and waking up for each would cost more than unpacking them.
 */
export async function* gatheredBodyStream(request: FastifyRequest): AsyncGenerator<Uint8Array> {
  const { raw } = request;
  const { socket } = raw;
  for await (const piece of bodyStream(request)) {
    yield piece;
    if (piece.byteLength >= smallPieceBytes || raw.complete || socket.isPaused()) continue;
    socket.pause();
    await new Promise((resolve) => setTimeout(resolve, gatherPiecesMs));
    socket.resume();
  }
}

/**
 * Returns the parsed JSON body, or null if there is none, like httputils.ReadJSON in moby. Throws
 * ShoalError("invalid"). `sizeAdvice` names the likely cause of a body that is too long.
 */
export function readJson(request: FastifyRequest, sizeAdvice?: string): Promise<unknown> {
  return readJsonBody(request.raw.headers, bodyStream(request), jsonBodyBytesMax, sizeAdvice);
}

/** Like `readJson`, but takes the headers and body directly. */
export async function readJsonBody(
  headers: IncomingHttpHeaders,
  body: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  bytesMax: number = jsonBodyBytesMax,
  sizeAdvice?: string,
): Promise<unknown> {
  const hasNoBody =
    headers["transfer-encoding"] === undefined && Number(headers["content-length"] ?? 0) === 0;
  const contentType = headers["content-type"] ?? "";
  if (!(hasNoBody && contentType === "")) requireJson(contentType);
  const text = await readText(body, bytesMax, sizeAdvice);
  if (text.trim() === "") {
    if (hasNoBody) return null;
    throw failure("invalid", "invalid JSON: got EOF while reading request body");
  }
  checkJsonLimits(text, "invalid JSON: the request body");
  try {
    return JSON.parse(text) as unknown;
  } catch (error) {
    throw failure("invalid", jsonSyntaxError(text), error);
  }
}

function requireJson(contentType: string): void {
  const type = contentType.split(";")[0]?.trim().toLowerCase() ?? "";
  if (type === "application/json") return;
  throw failure(
    "invalid",
    type === ""
      ? "malformed Content-Type header (): mime: no media type"
      : `unsupported Content-Type header (${contentType}): must be 'application/json'`,
  );
}

async function readText(
  body: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  bytesMax: number,
  advice: string | undefined,
): Promise<string> {
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of body) {
    bytes += chunk.length;
    if (bytes > bytesMax) {
      const reason = `the request body is longer than ${bytesMax} bytes`;
      throw failure("invalid", advice ? `${reason}; ${advice}` : `invalid JSON: ${reason}`);
    }
    chunks.push(chunk);
  }
  return Buffer.concat(chunks).toString("utf8");
}
