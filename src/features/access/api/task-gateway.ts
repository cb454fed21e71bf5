/**
 * Serves the socket of one task on the task's node. The gateway grants nothing: a manager
 * authorizes every request, including those that return data of this node.
 */

import { once } from "node:events";
import {
  Agent,
  type IncomingMessage,
  request as openRequest,
  type RequestOptions,
  type Server,
  type ServerResponse,
} from "node:http";
import type { Duplex, Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { setTimeout as delay } from "node:timers/promises";
import { setTakeovers } from "../../../api/api-request.ts";
import { toErrorBody } from "../../../api/error-body.ts";
import { parseQuery } from "../../../api/request.ts";
import { RequestPacer } from "../../../api/request-pacer.ts";
import { getTakeover, type RouteTable } from "../../../api/route-table.ts";
import { forwardableHeaders, tunnelRequest } from "../../../api/task-container-proxy.ts";
import { returnBodyToSocket } from "../../../api/upgrade-body.ts";
import { errorMessage, failure, httpStatusForCode, ShoalError } from "../../../lib/errors.ts";

/**
 * @limit Connections: Requests per second on the socket of one task. Further requests are delayed.
 * A request that would wait for more than a second gets status 503.
 */
const taskRequestsPerSecondMax = 50;
/** The time that a manager has to start its response to a read, before the next manager is tried. */
const responseTimeoutMs = 6_000;
/** The time after which a request gets status 503, however many managers remain to be tried. */
const managerSearchMsMax = 8_000;

/** Opens a connection whose requests the receiver attributes to the task. */
type Connect = () => Promise<Duplex>;

export interface TaskGatewayOptions {
  readonly routes: Pick<RouteTable, "match">;
  /** True if the task has `shoal.api=discover`, which shows it the containers of its own node. */
  readonly isDiscovery: boolean;
  /** Calls `send` for one manager after another, for as long as it rejects with "unavailable". */
  readonly askManagers: <T>(send: (address: string, connect: Connect) => Promise<T>) => Promise<T>;
  /** Connects to this node's API, with the rights of discovery. */
  readonly connectLocally: () => Duplex;
}

export class TaskGateway {
  readonly #options: TaskGatewayOptions;
  readonly #pacer = new RequestPacer(taskRequestsPerSecondMax);
  /** The connection pools by manager address. Proxies send several requests for each service. */
  readonly #pools = new Map<string, Agent>();
  readonly #upgradedSockets = new Set<Duplex>();

  constructor(options: TaskGatewayOptions) {
    this.#options = options;
  }

  attach(server: Server): void {
    setTakeovers(server, (method, url) => getTakeover(this.#options.routes.match(method, url)));
    server.on("request", (request, response) => {
      this.#handle(request, response).catch((error: unknown) => {
        if (response.headersSent) return void response.destroy();
        const { status, body } = toErrorResponse(error);
        response.writeHead(status, { "content-type": "application/json" }).end(body);
      });
    });
    server.on("upgrade", (request: IncomingMessage, socket: Duplex, head: Buffer) => {
      this.#upgradedSockets.add(socket);
      socket.on("close", () => this.#upgradedSockets.delete(socket));
      socket.on("error", () => socket.destroy());
      if (head.byteLength > 0) socket.unshift(head);
      returnBodyToSocket(request, socket, () => void this.#tunnel(request, socket));
    });
  }

  /** Closes the connections that the HTTP server does not track. */
  close(): void {
    for (const socket of this.#upgradedSockets) socket.destroy();
    for (const pool of this.#pools.values()) pool.destroy();
  }

  async #handle(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { routes, isDiscovery, connectLocally } = this.#options;
    const disconnect = new AbortController();
    response.once("close", () => response.writableFinished || disconnect.abort());
    const { signal } = disconnect;
    await this.#pace();
    const { method = "GET", url: path = "/" } = request;
    const source = routes.match(method, path)?.route.discovery ?? null;
    if (source === null) return relay(await this.#forward(request, signal), response);
    const read = { method, path, signal, headers: { accept: request.headers.accept ?? "*/*" } };
    if (!isDiscovery || source === "manager") return relay(await this.#read(read), response);
    const remote = await this.#read(source === "both" ? read : { path: "/_ping", signal });
    if (remote.statusCode !== 200) return relay(remote, response);
    if (source === "node") remote.resume();
    const outgoing = openRequest({ ...read, createConnection: connectLocally });
    const local = await receive(outgoing.end());
    if (source === "node") return relay(local, response);
    response.writeHead(200, forwardableHeaders(remote.headers)).flushHeaders();
    const copies = [remote, local].map((events) => copyLines(events, response, signal));
    // Without `until`, a stream ends only when its daemon stops, and the client has to reconnect.
    await (parseQuery(path).get("until") === "" ? Promise.race(copies) : Promise.all(copies));
    response.end();
    disconnect.abort();
  }

  /** Sends a read to the first manager that has a quorum. */
  #read(options: RequestOptions & { readonly signal: AbortSignal }): Promise<IncomingMessage> {
    return this.#askManagers(async (address, connect) => {
      const agent = this.#pools.get(address) ?? createPool(connect);
      this.#pools.set(address, agent);
      for (;;) {
        const outgoing = openRequest({ ...options, agent });
        const timeout = new Error(`no response within ${responseTimeoutMs} ms`);
        const timer = setTimeout(() => outgoing.destroy(timeout), responseTimeoutMs);
        try {
          const incoming = await receive(outgoing.end());
          if (incoming.statusCode !== 503) return incoming;
          throw new Error(await readErrorMessage(incoming));
        } catch (error) {
          options.signal.throwIfAborted();
          // The manager may have closed an idle connection just as it was reused.
          const { code } = error as NodeJS.ErrnoException;
          if (outgoing.reusedSocket && (code === "ECONNRESET" || code === "EPIPE")) continue;
          for (const socket of Object.values(agent.freeSockets).flat()) socket?.destroy();
          throw failure("unavailable", errorMessage(error), error);
        } finally {
          clearTimeout(timer);
        }
      }
    });
  }

  /** Forwards any other request on its own connection. It is never repeated, because it may have had an effect. */
  async #forward(request: IncomingMessage, signal: AbortSignal): Promise<IncomingMessage> {
    const connection = await this.#connect();
    const { "transfer-encoding": encoding } = request.headers;
    const outgoing = openRequest({
      method: request.method,
      path: request.url,
      headers: {
        ...forwardableHeaders(request.headers),
        // Without this header, the manager could read the body of a GET request as further requests.
        ...(encoding !== undefined && { "transfer-encoding": "chunked" }),
        connection: "close",
      },
      createConnection: () => connection,
      signal,
    });
    // A client that lost its connection must not leave the manager's connection open.
    if (signal.aborted) connection.destroy();
    outgoing.once("close", () => connection.destroy());
    return await receive(request.pipe(outgoing)).catch((error: unknown) => {
      const message = `the connection to the manager was lost: ${errorMessage(error)}`;
      throw failure("unavailable", message, error);
    });
  }

  /** The manager closes the connection if it declines the upgrade, so a tunnel carries only one request. */
  async #tunnel(request: IncomingMessage, socket: Duplex): Promise<void> {
    try {
      await this.#pace();
      const connection = await this.#connect();
      if (socket.destroyed) return void connection.destroy();
      tunnelRequest(request, socket, connection);
    } catch (error) {
      const { status, body } = toErrorResponse(error);
      socket.resume();
      socket.end(
        `HTTP/1.1 ${status} Refused\r\nContent-Type: application/json\r\nContent-Length: ${Buffer.byteLength(body)}\r\nConnection: close\r\n\r\n${body}`,
      );
    }
  }

  #connect(): Promise<Duplex> {
    return this.#askManagers((_address, connect) => connect());
  }

  async #askManagers<T extends Readable>(
    send: (address: string, connect: Connect) => Promise<T>,
  ): Promise<T> {
    const search = this.#options.askManagers(send);
    let timer: NodeJS.Timeout | undefined;
    const deadline = new Promise<never>((_resolve, reject) => {
      const timeout = new Error(`no response within ${managerSearchMsMax} ms`);
      timer = setTimeout(reject, managerSearchMsMax, timeout);
    });
    try {
      return await Promise.race([search, deadline]).finally(() => clearTimeout(timer));
    } catch (error) {
      // The search continues, so that the next request starts with a manager that responds.
      search.then(
        (late) => late.destroy(),
        () => {},
      );
      const message = `no manager is available to serve the task's socket: ${errorMessage(error)}`;
      throw failure("unavailable", message, error);
    }
  }

  async #pace(): Promise<void> {
    const delayMs = this.#pacer.reserve(performance.now());
    if (delayMs === null) {
      throw failure(
        "unavailable",
        `too many requests: a task may send ${taskRequestsPerSecondMax} requests per second; try again later`,
      );
    }
    if (delayMs > 0) await delay(delayMs);
  }
}

function createPool(connect: Connect): Agent {
  const createConnection = (_options: unknown, done: (error: unknown, socket?: Duplex) => void) => {
    connect().then(
      // The connection allows a half-close, so the agent would keep it after the manager has closed it.
      (socket) => done(null, socket.once("end", socket.destroy)),
      (error: unknown) => done(error),
    );
  };
  return Object.assign(new Agent({ keepAlive: true }), { createConnection });
}

/** Waits for the response. A later error of the connection is reported by the response's stream. */
function receive(outgoing: ReturnType<typeof openRequest>): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => outgoing.once("response", resolve).on("error", reject));
}

function relay(incoming: IncomingMessage, response: ServerResponse): void {
  response.writeHead(incoming.statusCode ?? 500, forwardableHeaders(incoming.headers));
  response.flushHeaders();
  // Abort the connection, so that a truncated response does not look complete.
  incoming.once("error", () => response.destroy()).pipe(response);
}

/** Writes only whole lines, so that two streams of events can share one response. */
async function copyLines(
  source: IncomingMessage,
  response: ServerResponse,
  signal: AbortSignal,
): Promise<void> {
  let pending = "";
  for await (const chunk of source.setEncoding("utf8")) {
    pending += chunk;
    const end = pending.lastIndexOf("\n") + 1;
    if (response.writableEnded) return;
    if (end > 0 && !response.write(pending.slice(0, end))) {
      await once(response, "drain", { signal });
    }
    pending = pending.slice(end);
  }
}

async function readErrorMessage(incoming: IncomingMessage): Promise<string> {
  // The response to a HEAD request has no body.
  const { message }: { readonly message?: string } = JSON.parse((await text(incoming)) || "{}");
  return message ?? "the manager is unavailable";
}

function toErrorResponse(error: unknown): { readonly status: number; readonly body: string } {
  const status = error instanceof ShoalError ? httpStatusForCode(error.code) : 500;
  return { status, body: `${JSON.stringify(toErrorBody(error))}\n` };
}
