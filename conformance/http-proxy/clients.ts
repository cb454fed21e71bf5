/** Sends the request of a case with a real client library, and reports what the client has learned. */
import { once } from "node:events";
import * as http from "node:http";
import * as http2 from "node:http2";
import { type AddressInfo, createServer, type Socket } from "node:net";
import type { Readable, Writable } from "node:stream";
import * as grpc from "@grpc/grpc-js";
import { WebSocket } from "ws";
import { connectTcp, startTls } from "./connect.ts";
import { grpcPath } from "./generate.ts";
import { type Target, user } from "./layout.ts";
import { identity, type Visit, visitHeader } from "./tasks.ts";

/** Only a request that hangs takes this long. */
const requestMsMax = 20_000;
/** curl repeats a request five times. */
const attemptsMax = 6;

export interface Reply {
  /** `refused` promises that the request was not processed. */
  readonly end: "complete" | "broken" | "refused" | "left" | "hung";
  /** For gRPC, it is 200 for OK, 404 for NOT_FOUND, or the HTTP status that the error names. */
  readonly status: number | null;
  readonly bytes: number;
  readonly location?: string | undefined;
}

export interface Exchange {
  /** The reply to the request that has opened a reused connection. */
  readonly opening: Reply | null;
  /** One for each attempt. */
  readonly replies: readonly Reply[];
  readonly ms: number;
}

interface Request {
  readonly method: string;
  readonly path: string;
  readonly headers: Record<string, string>;
  readonly bodyBytes: number;
  /** Null for the opening request. */
  readonly visit: Visit | null;
}

interface Connection {
  send(request: Request, progress: Progress): void;
  close(): void;
}

/** Collects a reply. Only its first end counts. */
class Progress {
  status: number | null = null;
  bytes = 0;
  location: string | undefined;
  finish: (end: Reply["end"]) => void = () => {};
  readonly reply = new Promise<Reply>((resolve) => {
    const timer = setTimeout(() => this.finish("hung"), requestMsMax);
    this.finish = (end) => {
      clearTimeout(timer);
      resolve({ end, status: this.status, bytes: this.bytes, location: this.location });
    };
  });
}

export async function runClient(visit: Visit, target: Target): Promise<Exchange> {
  const { plan } = visit;
  const start = performance.now();
  const sockets: Socket[] = [];
  const connections: Connection[] = [];
  const dial = (protocol: string | null) => {
    const socket = connectTcp(plan, target);
    const outer = protocol !== null && plan.front.isTls ? startTls(socket, plan, protocol) : socket;
    sockets.push(outer, socket);
    return outer;
  };
  const open = async () => {
    const connection = await openers[plan.client](plan.authority, dial);
    connections.push(connection);
    return connection;
  };
  const send = (connection: Connection, request: Request) => {
    const progress = new Progress();
    connection.send(request, progress);
    return progress.reply;
  };
  try {
    let connection = await open();
    const stated = Object.fromEntries(plan.front.stated);
    const first = { method: "GET", path: "/", headers: stated, bodyBytes: 0, visit: null };
    const opening = plan.isReused ? await send(connection, first) : null;
    const replies: Reply[] = [];
    for (;;) {
      const reply = await send(connection, describeRequest(visit, replies.length));
      if (replies.push(reply) === attemptsMax || reply.end !== "refused") break;
      connection = await open();
    }
    return { opening, replies, ms: performance.now() - start };
  } finally {
    for (const connection of connections) connection.close();
    for (const socket of sockets) socket.destroy();
  }
}

function describeRequest(visit: Visit, attempt: number): Request {
  const { method, path, body, password, front, headers, client } = visit.plan;
  const hasLength = client !== "grpc" && body.hasLength && method.startsWith("P");
  return {
    method,
    path,
    bodyBytes: body.bytes,
    visit,
    headers: {
      ...Object.fromEntries([...headers, ...front.stated]),
      ...(hasLength && { "content-length": String(body.bytes) }),
      ...(password !== null && { authorization: `Basic ${btoa(`${user.name}:${password}`)}` }),
      [visitHeader]: `${visit.id}/${attempt}`,
    },
  };
}

function allowLeaving({ visit }: Request, progress: Progress, cancel: () => void): void {
  if (visit === null) return;
  visit.leave = () => {
    progress.finish("left");
    cancel();
  };
}

function upload({ bodyBytes, visit }: Request, stream: Writable): void {
  const isPartial = visit?.plan.behavior === "left-upload";
  if (bodyBytes > 0) stream.write(Buffer.alloc(isPartial ? bodyBytes / 2 : bodyBytes));
  if (!isPartial) stream.end();
}

function download({ visit }: Request, stream: Readable, progress: Progress): void {
  stream.on("data", (chunk: Buffer) => {
    progress.bytes += chunk.length;
    if (visit?.plan.behavior === "left-body" && progress.status === 200) visit.leave();
  });
}

function readResponse(request: Request, response: http.IncomingMessage, progress: Progress): void {
  progress.status = response.statusCode ?? null;
  progress.location = response.headers.location;
  download(request, response, progress);
  response.on("error", () => progress.finish("broken"));
  response.once("end", () => progress.finish("complete"));
}

/** `dial` takes the protocol for ALPN, or null if the client starts TLS by itself. */
type Opener = (
  authority: string,
  dial: (protocol: string | null) => Socket,
) => Connection | Promise<Connection>;

const openHttp1: Opener = (host, dial) => {
  const agent = new http.Agent({ keepAlive: true, maxSockets: 1 });
  agent.createConnection = () => dial("http/1.1");
  return {
    send(request, progress) {
      const { method, path, headers } = request;
      const outgoing = http.request({ agent, method, path, headers: { host, ...headers } });
      outgoing.on("error", () => progress.finish("broken"));
      outgoing.once("response", (response) => readResponse(request, response, progress));
      allowLeaving(request, progress, () => outgoing.destroy());
      upload(request, outgoing);
    },
    close: () => agent.destroy(),
  };
};

const openHttp2: Opener = (authority, dial) => {
  const session = http2.connect("https://127.0.0.1", { createConnection: () => dial("h2") });
  let lastStreamId = Number.POSITIVE_INFINITY;
  session.on("error", () => {});
  session.on("goaway", (_, id) => {
    lastStreamId = id;
  });
  return {
    send(request, progress) {
      if (session.closed || session.destroyed) return progress.finish("refused");
      const { method, path, headers, bodyBytes } = request;
      const pseudo = { ":authority": authority, ":method": method, ":path": path };
      const abort = new AbortController();
      const options = { endStream: bodyBytes === 0, signal: abort.signal };
      const stream = session.request({ ...pseudo, ...headers }, options);
      let length: string | undefined;
      stream.once("response", (reply) => {
        progress.status = reply[":status"] ?? null;
        progress.location = reply.location;
        length = method === "HEAD" ? undefined : reply["content-length"];
        watchSession(session, progress);
      });
      const finish = () => {
        const { NGHTTP2_REFUSED_STREAM } = http2.constants;
        const isRefused =
          stream.rstCode === NGHTTP2_REFUSED_STREAM || (stream.id ?? 0) > lastStreamId;
        const isWhole = length === undefined ? !stream.rstCode : Number(length) === progress.bytes;
        if (progress.status !== null) progress.finish(isWhole ? "complete" : "broken");
        else if (stream.closed) progress.finish(isRefused ? "refused" : "broken");
      };
      stream.on("error", () => {});
      stream.once("end", finish).once("close", finish);
      download(request, stream, progress);
      allowLeaving(request, progress, () => abort.abort());
      if (bodyBytes > 0) upload(request, stream);
    },
    close: () => session.destroy(),
  };
};

/**
 * If a stream ends before its `content-length`, nghttp2 gives up the session, and Node.js emits no
 * event. The only sign is that frames stay in the queue although the socket has nothing to write.
 */
function watchSession(session: http2.ClientHttp2Session, progress: Progress): void {
  const timer = setInterval(() => {
    if (session.destroyed || session.socket.writableLength > 0) return;
    if ((session.state.outboundQueueSize ?? 0) >= 3) progress.finish("broken");
    else session.ping(() => {});
  }, 50);
  void progress.reply.then(() => clearInterval(timer));
}

const openWebSocket: Opener = (host, dial) => ({
  send(request, progress) {
    const socket = new WebSocket("ws://127.0.0.1", {
      headers: { host, ...request.headers },
      createConnection: () => dial("http/1.1"),
      // The library would normalize a path in the URL.
      finishRequest: (outgoing) => Object.assign(outgoing, { path: request.path }).end(),
    });
    socket.on("error", () => progress.finish("broken"));
    socket.once("close", () => progress.finish("broken"));
    socket.once("unexpected-response", (_, response) => readResponse(request, response, progress));
    socket.once("message", (message: Buffer) => {
      Object.assign(progress, { status: 101, bytes: message.length }).finish("complete");
    });
    allowLeaving(request, progress, () => socket.terminate());
  },
  close() {},
});

/** The library cannot choose its source address or send a PROXY header, so a relay does both. */
const openGrpc: Opener = async (authority, dial) => {
  const relay = createServer({ noDelay: true }, (socket) => {
    const onward = dial(null).once("close", () => socket.destroy());
    socket.on("error", () => {});
    socket.pipe(onward).pipe(socket);
  });
  await once(relay.listen(0, "127.0.0.1"), "listening");
  const { port } = relay.address() as AddressInfo;
  const client = new grpc.Client(`ipv4:127.0.0.1:${port}`, credentials, {
    "grpc.ssl_target_name_override": authority.replace(/:.*/, ""),
    "grpc.default_authority": authority,
    "grpc.enable_http_proxy": 0,
    "grpc.enable_channelz": 0,
  });
  return {
    send(request, progress) {
      const metadata = new grpc.Metadata();
      for (const [name, value] of Object.entries(request.headers)) metadata.add(name, value);
      const call = client.makeBidiStreamRequest(grpcPath, identity, identity, metadata);
      call.on("error", () => {});
      download(request, call, progress);
      call.once("status", ({ code, details }: grpc.StatusObject) => {
        const named = /HTTP status code (\d+)/.exec(details)?.[1];
        const own = code === grpc.status.OK ? 200 : code === grpc.status.NOT_FOUND ? 404 : null;
        progress.status = named === undefined ? own : Number(named);
        const finish = () => progress.finish(progress.status === null ? "broken" : "complete");
        if (code === grpc.status.OK && !call.readableEnded) call.once("end", finish);
        else finish();
      });
      allowLeaving(request, progress, () => call.cancel());
      call.end(Buffer.alloc(request.bodyBytes));
    },
    close() {
      client.close();
      relay.close();
    },
  };
};

const credentials = grpc.credentials.createSsl(null, null, null, { rejectUnauthorized: false });
const openers = { http1: openHttp1, http2: openHttp2, websocket: openWebSocket, grpc: openGrpc };
