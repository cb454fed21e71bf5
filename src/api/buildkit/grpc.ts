/**
 * A gRPC server and client that run over connections opened by build clients. See
 * grpc/doc/PROTOCOL-HTTP2.md.
 */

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
import { type Decoded, decode, type Encodable, encode, type MessageName } from "./protobuf.ts";

/** The maximum size of a received message. BuildKit clients use the same gRPC limit. */
const messageBytesMax: number = 16 * 1024 * 1024;
/** The HTTP/2 flow control window, which limits the file data in flight. */
const windowBytes: number = 8 * 1024 * 1024;
/**
 * The maximum header size of a call. It is large because the headers carry the patterns of the
 * ignore file.
 */
const headerBytesMax: number = 4 * 1024 * 1024;
/**
 * @limit Builds: Error message for a BuildKit client, in characters. Longer messages are truncated
 * in the middle.
 *
 * Errors are sent in trailers, which some clients limit to 64 KiB.
 */
const errorLengthMax = 4_096;
/**
 * The maximum size of an error's details, such as the Dockerfile that clients quote. Larger details
 * are omitted.
 */
const detailBytesMax: number = 28 * 1024;
const prefixBytes = 5;

const codes = {
  ok: 0,
  canceled: 1,
  unknown: 2,
  unimplemented: 12,
} as const;
const grpcCodes: Partial<Record<ErrorCode, number>> = {
  invalid: 3,
  "not-found": 5,
  "not-implemented": codes.unimplemented,
  unavailable: 14,
};

/** A structured error detail. `type` identifies the encoding of `value`. */
export interface RpcDetail {
  readonly type: string;
  readonly value: Uint8Array;
}
/** A gRPC error that was received from the peer or will be sent to it. */
export class RpcError extends Error {
  readonly code: number;
  readonly details: readonly RpcDetail[];
  constructor(code: number, message: string, details: readonly RpcDetail[] = []) {
    super(message);
    this.code = code;
    this.details = details;
  }
}

/** An incoming call from a client. */
export interface Call {
  readonly headers: IncomingHttpHeaders;
  /** Aborted when the call's stream closes. */
  readonly signal: AbortSignal;
  readonly messages: AsyncIterable<Buffer>;
  /** Sends a message, and waits if the client applies backpressure. */
  send(message: Uint8Array): Promise<void>;
}
/** Method handlers, keyed by path (`/package.Service/Method`). */
export type Methods = ReadonlyMap<string, (call: Call) => Promise<void>>;

/** Creates the handler for a unary method, which has one request and one response. */
export function unary<Request extends MessageName, Response extends MessageName>(
  request: Request,
  response: Response,
  handler: (decodedRequest: Decoded<Request>, call: Call) => Promise<Encodable<Response>>,
): (call: Call) => Promise<void> {
  return async (call) => {
    const decodedRequest = decode(request, await readFirstMessage(call.messages));
    await call.send(encode(response, await handler(decodedRequest, call)));
  };
}

/** Returns the first message, or an empty message if the stream has none. */
export async function readFirstMessage(messages: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  for await (const message of messages) return message;
  return new Uint8Array();
}

/** Serves `methods` on a connection until the client disconnects. */
export function serveCalls(connection: Duplex, methods: Methods): ServerHttp2Session {
  const session = performServerHandshake(connection, {
    settings: { initialWindowSize: windowBytes, maxHeaderListSize: headerBytesMax },
    maxSendHeaderBlockLength: headerBytesMax,
  });
  // Clients drop the connection when they finish. Pending calls detect this when their streams
  // close.
  session.on("error", () => {});
  closeOnClientEnd(connection);
  session.on("stream", (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => {
    handleCall(stream, headers, methods).catch((error: Error) => stream.destroy(error));
  });
  return session;
}

/**
 * Closes the connection when the client closes its side. HTTP server sockets otherwise stay
 * half-open.
 */
function closeOnClientEnd(connection: Duplex): void {
  if (!(connection instanceof Socket)) return;
  connection.once("end", () => connection.destroy());
  // The HTTP/2 session consumes the data directly, but the socket must be flowing to emit "end".
  connection.resume();
}

async function handleCall(
  stream: ServerHttp2Stream,
  headers: IncomingHttpHeaders,
  methods: Methods,
): Promise<void> {
  const abortController = new AbortController();
  stream.on("error", () => {});
  stream.on("close", () => abortController.abort());
  let status: OutgoingHttpHeaders = { "grpc-status": String(codes.ok) };
  stream.on("wantTrailers", () => stream.sendTrailers(status));
  stream.respond({ ":status": 200, "content-type": "application/grpc" }, { waitForTrailers: true });
  try {
    const path = String(headers[":path"]);
    const method = methods.get(path);
    if (method === undefined) throw new RpcError(codes.unimplemented, `unknown method ${path}`);
    await method({
      headers,
      signal: abortController.signal,
      messages: readMessages(stream),
      send: (message) => write(stream, message),
    });
  } catch (error) {
    status = toStatusTrailers(error);
  }
  if (!stream.destroyed) stream.end();
}

function toStatusTrailers(error: unknown): OutgoingHttpHeaders {
  const { code, message: fullMessage, details: allDetails } = toRpcError(error);
  // The round trip through UTF-8 replaces lone surrogates, which encodeURIComponent refuses.
  const message = Buffer.from(abbreviate(fullMessage, errorLengthMax)).toString();
  const detailBytes = allDetails.reduce((sum, { value }) => sum + value.byteLength, 0);
  const details = detailBytes > detailBytesMax ? [] : allDetails;
  return {
    "grpc-status": String(code),
    "grpc-message": encodeURIComponent(message),
    "grpc-status-details-bin": encode("RpcStatus", { code, message, details }).toString("base64"),
  };
}

/** Converts any error to the RpcError that is sent to the peer. */
export function toRpcError(error: unknown): RpcError {
  if (error instanceof RpcError) return error;
  // Clients prefix the message with the code name for all other codes, so report those as UNKNOWN.
  const isNotFound = error instanceof ShoalError && error.code === "not-found";
  return new RpcError(
    isNotFound ? (grpcCodes[error.code] ?? codes.unknown) : codes.unknown,
    clientMessage(error),
  );
}

/** An outgoing call. */
export interface OpenCall {
  send(message: Uint8Array): Promise<void>;
  /** Signals that no more messages will be sent. */
  end(): void;
  /**
   * The response messages. Throws an RpcError if the call fails. Ending the iteration early cancels
   * the call.
   */
  readonly messages: AsyncIterable<Buffer>;
}

/** Calls gRPC methods that a build client serves over a connection that it opened. */
export class RpcClient {
  readonly #session: ClientHttp2Session;

  constructor(connection: Duplex) {
    this.#session = connect("http://localhost", {
      createConnection: () => connection,
      settings: { initialWindowSize: windowBytes },
      maxSendHeaderBlockLength: headerBytesMax,
    });
    this.#session.on("error", () => {});
    closeOnClientEnd(connection);
    this.#session.on("connect", () => this.#session.setLocalWindowSize(windowBytes));
  }

  onClose(listener: () => void): void {
    this.#session.once("close", listener);
  }

  close(): void {
    this.#session.destroy();
  }

  open(path: string, headers: OutgoingHttpHeaders = {}): OpenCall {
    if (this.#session.destroyed || this.#session.closed) throw disconnectedError(path);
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
      messages: readResponses(stream, path),
    };
  }

  /** Calls a unary method. */
  async callUnary<Request extends MessageName, Response extends MessageName>(
    path: string,
    [request, value]: readonly [Request, Encodable<Request>],
    response: Response,
    headers: OutgoingHttpHeaders = {},
  ): Promise<Decoded<Response>> {
    const call = this.open(path, headers);
    await call.send(encode(request, value));
    call.end();
    let lastMessage: Uint8Array = new Uint8Array();
    // Read to the end of the stream, because the status follows the message.
    for await (const message of call.messages) lastMessage = message;
    return decode(response, lastMessage);
  }
}

function disconnectedError(path: string): RpcError {
  return new RpcError(codes.canceled, `${path}: the client disconnected`);
}

/** Yields the response messages, then throws if the call's status is not OK. */
async function* readResponses(stream: ClientHttp2Stream, path: string): AsyncGenerator<Buffer> {
  let status: IncomingHttpHeaders | null = null;
  const captureStatus = (headers: IncomingHttpHeaders) => {
    if (headers["grpc-status"] !== undefined) status = headers;
  };
  stream.on("response", captureStatus);
  stream.on("trailers", captureStatus);
  const closed = new Promise<void>((resolve) => stream.once("close", resolve));
  let isComplete = false;
  try {
    yield* readMessages(stream);
    isComplete = true;
  } catch (error) {
    if (status === null) throw error;
  } finally {
    // Cancel the call if the consumer stopped reading early.
    if (!isComplete) stream.close();
  }
  if (!stream.writableEnded) stream.end();
  await closed;
  // The cast is needed because the compiler does not see the assignment in the listener.
  const finalStatus = status as IncomingHttpHeaders | null;
  if (finalStatus === null) throw disconnectedError(path);
  const code = Number(finalStatus["grpc-status"]);
  if (code === codes.ok) return;
  const encodedStatus = Buffer.from(String(finalStatus["grpc-status-details-bin"] ?? ""), "base64");
  const { details } = decode("RpcStatus", encodedStatus);
  throw new RpcError(code, tryDecodeUri(String(finalStatus["grpc-message"] ?? "")), details);
}

function tryDecodeUri(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/**
 * Splits a stream into messages. Each message is prefixed with a compression flag byte and a 4-byte
 * length.
 */
async function* readMessages(stream: Duplex): AsyncGenerator<Buffer> {
  let chunks: Buffer[] = [];
  let bufferedBytes = 0;
  let neededBytes = prefixBytes;
  // Keep the stream open after the last message, because the response status follows it.
  const source: AsyncIterable<Buffer> = stream.iterator({ destroyOnReturn: false });
  for await (const chunk of source) {
    chunks.push(chunk);
    bufferedBytes += chunk.byteLength;
    while (bufferedBytes >= neededBytes) {
      const bytes = chunks.length === 1 && chunks[0] ? chunks[0] : Buffer.concat(chunks);
      const length = bytes.readUInt32BE(1);
      if (bytes[0] !== 0 || length > messageBytesMax) {
        throw new RpcError(
          codes.unknown,
          `cannot read a message of ${length} bytes: it is compressed or too large`,
        );
      }
      const end = prefixBytes + length;
      if (bufferedBytes < end) {
        chunks = [bytes];
        neededBytes = end;
        break;
      }
      yield bytes.subarray(prefixBytes, end);
      const rest = bytes.subarray(end);
      chunks = rest.byteLength === 0 ? [] : [rest];
      bufferedBytes = rest.byteLength;
      neededBytes = prefixBytes;
    }
  }
}

function write(stream: Duplex, message: Uint8Array): Promise<void> {
  const prefix = Buffer.alloc(prefixBytes);
  prefix.writeUInt32BE(message.byteLength, 1);
  return new Promise((resolve) => {
    if (stream.destroyed || stream.writableEnded) return resolve();
    // A closed stream never drains, so also resolve on close. The reader reports the cause.
    const done = () => {
      stream.off("drain", done).off("close", done);
      resolve();
    };
    stream.write(prefix);
    if (stream.write(message)) return resolve();
    stream.on("drain", done).on("close", done);
  });
}

/**
 * Wraps a streaming call as a connection. Clients tunnel a session this way when they cannot open a
 * separate connection.
 */
export function tunnelConnection(
  call: Pick<Call, "messages" | "send">,
  end: () => void = () => {},
): Duplex {
  const chunks = readPayloads(call.messages);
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

/** Yields the payloads of `Data` messages and skips empty ones. */
export async function* readPayloads(
  messages: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array> {
  for await (const message of messages) {
    const { data } = decode("Data", message);
    if (data.byteLength > 0) yield data;
  }
}
