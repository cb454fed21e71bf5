/** The tasks' servers. They record each request, and treat it as its case prescribes. */
import * as http from "node:http";
import { createServer, type Server, type Socket } from "node:net";
import * as grpc from "@grpc/grpc-js";
import { WebSocketServer } from "ws";
import { type Behavior, type Case, grpcPath, type Header } from "./generate.ts";
import type { Pool } from "./layout.ts";

/** Has `VISIT/ATTEMPT`. A request without it gets an empty response. */
export const visitHeader = "x-visit";

export interface Arrival {
  readonly attempt: number;
  readonly pool: string;
  readonly method: string;
  readonly path: string;
  readonly headers: readonly Header[];
  /** Null until the task has read the whole body. */
  bodyBytes: number | null;
}

/** One case on its way through one proxy. */
export interface Visit {
  readonly id: string;
  readonly plan: Case;
  readonly arrivals: Arrival[];
  /** Makes the client leave. */
  leave: () => void;
  /** Ends the task's wait for a client that has left. The proxy need not notice that by itself. */
  release: () => void;
}

const head = "HTTP/1.1 200 OK\r\n";
const hint = "HTTP/1.1 103 Early Hints\r\nlink: </a>; rel=preload\r\n\r\n";
/** What a task sends before it closes the connection. */
const lastWords: Partial<Record<Behavior, string>> = {
  close: "",
  "close-early": "",
  flaky: "",
  "interim-close": hint,
  babble: "220 mail.test ESMTP\r\n\r\n",
  "half-header": `${head}content-le`,
  "bad-status": "HTTP/1.1 2x0 OK\r\ncontent-length: 0\r\n\r\n",
  "two-lengths": `${head}content-length: 2\r\ncontent-length: 4\r\n\r\nhalf`,
  "too-little": `${head}content-length: 10\r\n\r\nhalf`,
  "half-chunk": `${head}transfer-encoding: chunked\r\n\r\n4\r\nhalf\r\n`,
};

export const identity = (bytes: Buffer): Buffer => bytes;

/** Returns the size of the body that a client must get with a complete response. */
export function countResponseBytes({ method, response }: Case): number {
  return method === "HEAD" || [204, 304].includes(response.status) ? 0 : response.bytes;
}

export class Tasks {
  readonly visits: Map<string, Visit> = new Map();
  readonly #sockets = new Set<Socket>();
  readonly #webSockets = new WebSocketServer({ noServer: true });

  createServer(pool: Pool): Server {
    const server = pool.isGrpc ? this.#createGrpcServer(pool) : this.#createHttpServer(pool);
    return server.on("connection", (socket: Socket) => {
      this.#sockets.add(socket);
      socket.on("error", () => {}).once("close", () => this.#sockets.delete(socket));
    });
  }

  closeConnections(): void {
    for (const socket of this.#sockets) socket.destroy();
  }

  #record(request: Omit<Arrival, "attempt" | "bodyBytes">) {
    const label = request.headers.find(([name]) => name.toLowerCase() === visitHeader)?.[1];
    const [id = "", attempt] = label?.split("/") ?? [];
    const visit = this.visits.get(id);
    if (visit === undefined) return null;
    const arrival: Arrival = { ...request, attempt: Number(attempt), bodyBytes: null };
    const isRepeated = visit.arrivals.push(arrival) > 1;
    const { behavior } = visit.plan;
    const isOver = isRepeated && (behavior === "flaky" || behavior.startsWith("left"));
    return { visit, arrival, behavior: isOver ? "answer" : behavior };
  }

  #createHttpServer(pool: Pool): Server {
    const record = ({ method = "", url: path = "", rawHeaders }: http.IncomingMessage) => {
      const headers = rawHeaders.flatMap((name, index): Header[] =>
        index % 2 === 0 ? [[name, rawHeaders[index + 1] ?? ""]] : [],
      );
      return this.#record({ pool: pool.name, method, path, headers });
    };
    const server = http.createServer({ keepAliveTimeout: 0 }, (request, response) => {
      const found = record(request);
      if (found === null) return void request.resume().once("end", () => response.end());
      const { visit, arrival, behavior } = found;
      const act = () => {
        if (!misbehave(visit, behavior, request.socket)) answer(visit.plan, behavior, response);
      };
      const isEarly = behavior.endsWith("early") || behavior === "left-upload";
      let bytes = 0;
      request.on("error", () => {});
      request.on("data", (chunk: Buffer) => {
        bytes += chunk.length;
      });
      request.once("end", () => {
        arrival.bodyBytes = bytes;
        if (!isEarly) act();
      });
      if (isEarly) act();
    });
    return server.on("upgrade", (request, socket, rest) => {
      const found = record(request);
      if (found === null) return void socket.destroy();
      found.arrival.bodyBytes = 0;
      socket.once("end", () => socket.end());
      if (misbehave(found.visit, found.behavior, socket as Socket)) return void socket.resume();
      this.#webSockets.handleUpgrade(request, socket, rest, (peer) => {
        peer.on("error", () => {}).send(Buffer.alloc(found.visit.plan.response.bytes));
      });
    });
  }

  #createGrpcServer(pool: Pool): Server {
    const sockets = new Set<Socket>();
    const handle = (call: grpc.ServerDuplexStream<Buffer, Buffer>) => {
      const headers = Object.entries(call.metadata.toJSON()).flatMap(([name, values]) =>
        values.map((value): Header => [name, String(value)]),
      );
      const found = this.#record({ pool: pool.name, method: "POST", path: grpcPath, headers });
      if (found === null) return void call.resume().once("end", () => call.end());
      const { visit, arrival, behavior } = found;
      const close = () => {
        for (const socket of sockets) socket.destroy();
      };
      if (behavior === "left") visit.release = () => call.end();
      if (behavior === "early") return void call.emit("error", { code: grpc.status.NOT_FOUND });
      call.once("data", (message: Buffer) => {
        arrival.bodyBytes = message.length;
        if (behavior === "answer") call.end();
        if (behavior === "left") visit.leave();
        if (behavior === "close") close();
        if (behavior === "too-little") call.write(Buffer.alloc(4), close);
        if (behavior === "reset") for (const socket of sockets) socket.resetAndDestroy();
      });
      if (behavior === "answer") call.write(Buffer.alloc(visit.plan.response.bytes));
    };
    const server = new grpc.Server({ "grpc.enable_channelz": 0 });
    server.register(grpcPath, handle, identity, identity, "bidi");
    const injector = server.createConnectionInjector(grpc.ServerCredentials.createInsecure());
    return createServer({ noDelay: true }, (socket) => {
      sockets.add(socket.once("close", () => sockets.delete(socket)));
      injector.injectConnection(socket);
    });
  }
}

/** Returns false if the behavior needs a regular response. */
function misbehave(visit: Visit, behavior: Behavior, socket: Socket): boolean {
  const words = lastWords[behavior];
  if (behavior.startsWith("left")) visit.release = () => socket.destroy();
  if (words !== undefined) socket.end(words);
  else if (behavior.startsWith("reset")) socket.resetAndDestroy();
  else if (behavior.endsWith("-body")) socket.write(`${head}content-length: 10\r\n\r\nhalf`);
  else if (behavior.startsWith("left")) visit.leave();
  else return behavior === "stall";
  return true;
}

function answer(plan: Case, behavior: Behavior, response: http.ServerResponse): void {
  const { status, hasLength } = plan.response;
  const body = Buffer.alloc(countResponseBytes(plan), "x");
  if (behavior === "too-much") {
    // The surplus looks like the response to the connection's next request.
    const length = status === 204 ? "" : `content-length: ${body.length}\r\n`;
    const surplus = "HTTP/1.1 418 Surplus\r\ncontent-length: 0\r\n\r\n";
    response.socket?.end(`HTTP/1.1 ${status} Fine\r\n${length}\r\n${body}${surplus}`);
    return;
  }
  if (behavior === "interim") response.socket?.write(hint);
  response.writeHead(status, hasLength && status !== 204 ? { "content-length": body.length } : {});
  response.end(body);
}
