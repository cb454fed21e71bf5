/** gRPC over connections that clients hand to us: we serve on one kind, and call on the other (grpc/doc/PROTOCOL-HTTP2.md). */

import {
  type ClientHttp2Session,
  type ClientHttp2Stream,
  connect,
  type IncomingHttpHeaders,
  type OutgoingHttpHeaders,
  performServerHandshake,
  type ServerHttp2Session,
  type ServerHttp2Stream,
} from "node:http2";
import { Socket } from "node:net";
import { Duplex } from "node:stream";
import { abbreviate } from "../../lib/abbreviate.ts";
import { type ErrorCode, ShoalError } from "../../lib/errors.ts";
import { clientMessage } from "../../lib/go-errors.ts";
import { type DecodedOf, decode, type EncodableOf, encode, type MessageName } from "./protobuf.ts";

/** Longest message that is taken, in bytes (grpc's limit in BuildKit's clients). */
const messageBytesMax: number = 16 * 1024 * 1024;
/** Bytes of files that may be on their way at once. */
const windowBytes: number = 8 * 1024 * 1024;
/** Longest headers of a call, in bytes: the patterns of an ignore file travel in them. */
const headerBytesMax: number = 4 * 1024 * 1024;
/** Longest error message, in characters. Errors travel in trailers, of which some clients take only 64 KiB. */
const errorLengthMax = 4_096;
/** Most bytes of an error's details, such as the Dockerfile that clients quote. Larger details are left out. */
const detailBytesMax: number = 28 * 1024;
const prefixBytes = 5;

const codes = {
  ok: 0,
  canceled: 1,
  unknown: 2,
  unimplemented: 12,
} as const;
const codeOf: Partial<Record<ErrorCode, number>> = {
  invalid: 3,
  "not-found": 5,
  "not-implemented": codes.unimplemented,
  unavailable: 14,
};

/** Details of a failure as their receivers know them; `type` names what `value` is. */
export interface RpcDetail {
  readonly type: string;
  readonly value: Uint8Array;
}
/** A failure as it came from the other side, or goes there. */
export class RpcError extends Error {
  readonly code: number;
  readonly details: readonly RpcDetail[];
  constructor(code: number, message: string, details: readonly RpcDetail[] = []) {
    super(message);
    this.code = code;
    this.details = details;
  }
}

/** A call that a client made. */
export interface Call {
  readonly headers: IncomingHttpHeaders;
  /** Aborted when the client goes. */
  readonly signal: AbortSignal;
  readonly messages: AsyncIterable<Buffer>;
  /** Waits while the client reads slower than we write. */
  send(message: Uint8Array): Promise<void>;
}
/** Methods by their path, `/package.Service/Method`. */
export type Methods = ReadonlyMap<string, (call: Call) => Promise<void>>;

/** A method with one message each way. */
export function unary<Request extends MessageName, Response extends MessageName>(
  request: Request,
  response: Response,
  answer: (asked: DecodedOf<Request>, call: Call) => Promise<EncodableOf<Response>>,
): (call: Call) => Promise<void> {
  return async (call) => {
    const asked = decode(request, await firstOf(call.messages));
    await call.send(encode(response, await answer(asked, call)));
  };
}

/** The first message; an empty one where none comes. */
export async function firstOf(messages: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  for await (const message of messages) return message;
  return new Uint8Array();
}

/** Serves `methods` on a connection until its client goes. */
export function serveCalls(connection: Duplex, methods: Methods): ServerHttp2Session {
  const session = performServerHandshake(connection, {
    settings: { initialWindowSize: windowBytes, maxHeaderListSize: headerBytesMax },
    maxSendHeaderBlockLength: headerBytesMax,
  });
  // A client that is done cuts its connection; whoever waits for it sees the end of its call.
  session.on("error", () => {});
  endWithClient(connection);
  session.on("stream", (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => {
    answer(stream, headers, methods).catch((error: Error) => stream.destroy(error));
  });
  return session;
}

/** Closes a connection whose client has: sockets of an HTTP server stay half open. */
function endWithClient(connection: Duplex): void {
  if (!(connection instanceof Socket)) return;
  connection.once("end", () => connection.destroy());
  // Its bytes go to the session and not through here, but its end does.
  connection.resume();
}

async function answer(
  stream: ServerHttp2Stream,
  headers: IncomingHttpHeaders,
  methods: Methods,
): Promise<void> {
  const ended = new AbortController();
  stream.on("error", () => {});
  stream.on("close", () => ended.abort());
  let status: OutgoingHttpHeaders = { "grpc-status": String(codes.ok) };
  stream.on("wantTrailers", () => stream.sendTrailers(status));
  stream.respond({ ":status": 200, "content-type": "application/grpc" }, { waitForTrailers: true });
  try {
    const path = String(headers[":path"]);
    const method = methods.get(path);
    if (method === undefined) throw new RpcError(codes.unimplemented, `unknown method ${path}`);
    await method({
      headers,
      signal: ended.signal,
      messages: messagesOf(stream),
      send: (message) => write(stream, message),
    });
  } catch (error) {
    status = statusOf(error);
  }
  if (!stream.destroyed) stream.end();
}

function statusOf(error: unknown): OutgoingHttpHeaders {
  const { code, message: whole, details: all } = rpcErrorOf(error);
  // The round trip through UTF-8 replaces lone surrogates, which encodeURIComponent refuses.
  const message = Buffer.from(abbreviate(whole, errorLengthMax)).toString();
  const detailBytes = all.reduce((sum, { value }) => sum + value.byteLength, 0);
  const details = detailBytes > detailBytesMax ? [] : all;
  return {
    "grpc-status": String(code),
    "grpc-message": encodeURIComponent(message),
    "grpc-status-details-bin": encode("RpcStatus", { code, message, details }).toString("base64"),
  };
}

/** Any failure as the other side is told of it. */
export function rpcErrorOf(error: unknown): RpcError {
  if (error instanceof RpcError) return error;
  // Clients write the name of every other code before the text.
  const known = error instanceof ShoalError && error.code === "not-found";
  return new RpcError(
    known ? (codeOf[error.code] ?? codes.unknown) : codes.unknown,
    clientMessage(error),
  );
}

/** A call that we make. */
export interface OpenCall {
  send(message: Uint8Array): Promise<void>;
  /** Says that no more messages follow. */
  end(): void;
  /** Ends with the call; throws its RpcError. Leaving earlier ends the call. */
  readonly messages: AsyncIterable<Buffer>;
}

/** Calls methods of a client on its own connection. */
export class RpcClient {
  readonly #session: ClientHttp2Session;

  constructor(connection: Duplex) {
    this.#session = connect("http://localhost", {
      createConnection: () => connection,
      settings: { initialWindowSize: windowBytes },
      maxSendHeaderBlockLength: headerBytesMax,
    });
    this.#session.on("error", () => {});
    endWithClient(connection);
    this.#session.on("connect", () => this.#session.setLocalWindowSize(windowBytes));
  }

  onClose(listener: () => void): void {
    this.#session.once("close", listener);
  }

  close(): void {
    this.#session.destroy();
  }

  open(path: string, headers: OutgoingHttpHeaders = {}): OpenCall {
    if (this.#session.destroyed || this.#session.closed) throw gone(path);
    const stream = this.#session.request({
      ":method": "POST",
      ":path": path,
      "content-type": "application/grpc",
      te: "trailers",
      ...headers,
    });
    stream.on("error", () => {});
    return {
      send: (message) => write(stream, message),
      end: () => void stream.end(),
      messages: answersOf(stream, path),
    };
  }

  /** Calls a method with one message each way. */
  async ask<Request extends MessageName, Response extends MessageName>(
    path: string,
    [request, value]: readonly [Request, EncodableOf<Request>],
    response: Response,
    headers: OutgoingHttpHeaders = {},
  ): Promise<DecodedOf<Response>> {
    const call = this.open(path, headers);
    await call.send(encode(request, value));
    call.end();
    let answered: Uint8Array = new Uint8Array();
    // To the end: the status comes after the message.
    for await (const message of call.messages) answered = message;
    return decode(response, answered);
  }
}

function gone(path: string): RpcError {
  return new RpcError(codes.canceled, `${path}: the client has gone`);
}

/** The messages of an answer; its status ends them. */
async function* answersOf(stream: ClientHttp2Stream, path: string): AsyncGenerator<Buffer> {
  let status: IncomingHttpHeaders | null = null;
  const hear = (headers: IncomingHttpHeaders) => {
    if (headers["grpc-status"] !== undefined) status = headers;
  };
  stream.on("response", hear);
  stream.on("trailers", hear);
  const closed = new Promise<void>((resolve) => stream.once("close", resolve));
  let isWhole = false;
  try {
    yield* messagesOf(stream);
    isWhole = true;
  } catch (error) {
    if (status === null) throw error;
  } finally {
    // A reader that leaves earlier ends the call.
    if (!isWhole) stream.close();
  }
  if (!stream.writableEnded) stream.end();
  await closed;
  // Assigned by a listener, which the compiler does not see.
  const said = status as IncomingHttpHeaders | null;
  if (said === null) throw gone(path);
  const code = Number(said["grpc-status"]);
  if (code === codes.ok) return;
  const more = Buffer.from(String(said["grpc-status-details-bin"] ?? ""), "base64");
  const { details } = decode("RpcStatus", more);
  throw new RpcError(code, decoded(String(said["grpc-message"] ?? "")), details);
}

function decoded(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/** Each message has a byte that says whether it is packed, and its length. */
async function* messagesOf(stream: Duplex): AsyncGenerator<Buffer> {
  let chunks: Buffer[] = [];
  let held = 0;
  let wanted = prefixBytes;
  // Not destroyed at its end: the status of an answer comes after it.
  const all: AsyncIterable<Buffer> = stream.iterator({ destroyOnReturn: false });
  for await (const chunk of all) {
    chunks.push(chunk);
    held += chunk.byteLength;
    while (held >= wanted) {
      const bytes = chunks.length === 1 && chunks[0] ? chunks[0] : Buffer.concat(chunks);
      const length = bytes.readUInt32BE(1);
      if (bytes[0] !== 0 || length > messageBytesMax) {
        throw new RpcError(codes.unknown, `a message of ${length} bytes cannot be read`);
      }
      const end = prefixBytes + length;
      if (held < end) {
        chunks = [bytes];
        wanted = end;
        break;
      }
      yield bytes.subarray(prefixBytes, end);
      const rest = bytes.subarray(end);
      chunks = rest.byteLength === 0 ? [] : [rest];
      held = rest.byteLength;
      wanted = prefixBytes;
    }
  }
}

function write(stream: Duplex, message: Uint8Array): Promise<void> {
  const prefix = Buffer.alloc(prefixBytes);
  prefix.writeUInt32BE(message.byteLength, 1);
  return new Promise((resolve) => {
    if (stream.destroyed || stream.writableEnded) return resolve();
    // A stream that ends never drains; its reader tells why it ended.
    const done = () => {
      stream.off("drain", done).off("close", done);
      resolve();
    };
    stream.write(prefix);
    if (stream.write(message)) return resolve();
    stream.on("drain", done).on("close", done);
  });
}

/** A connection inside a call: clients open one where they have no other way to us. */
export function connectionOf(
  call: Pick<Call, "messages" | "send">,
  end: () => void = () => {},
): Duplex {
  const chunks = bytesOf(call.messages);
  return new Duplex({
    read() {
      chunks.next().then(
        ({ done, value }) => this.push(done === true ? null : value),
        (error: Error) => this.destroy(error),
      );
    },
    write(chunk: Buffer, _encoding, done) {
      void call.send(encode("Data", { data: chunk })).then(() => done());
    },
    final(done) {
      end();
      done();
    },
  });
}

/** The bytes that messages carry; empty ones say nothing. */
export async function* bytesOf(messages: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  for await (const message of messages) {
    const { data } = decode("Data", message);
    if (data.byteLength > 0) yield data;
  }
}
