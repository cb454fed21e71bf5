/**
 * The single entry point for API requests from all listeners and from the dashboard. It matches the
 * route and checks access. Then it forwards the request, upgrades its connection, or passes it to
 * Fastify.
 */
import { type IncomingMessage, type Server, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import type { Backend } from "../backend/backend.ts";
import type { Caller, Operation } from "../backend/requests.ts";
import { httpStatusForCode, ShoalError } from "../lib/errors.ts";
import { clientMessage } from "../lib/go-errors.ts";
import type { Log } from "../lib/log.ts";
import { type AccessRequest, authorize } from "./access.ts";
import type { RouteMatch, RouteTable } from "./route-table.ts";
import { TaskContainerProxy } from "./task-container-proxy.ts";
import { returnBodyToSocket } from "./upgrades.ts";
import { withoutVersion } from "./version.ts";

export interface EntryOptions {
  readonly routes: Pick<RouteTable, "match">;
  readonly backend: Pick<Backend, "containers" | "taskContainers">;
  /** Runs the route's handler on this node. */
  readonly dispatch: (request: IncomingMessage, response: ServerResponse) => void;
  readonly log: Log;
}

export class RequestEntry {
  readonly #options: EntryOptions;
  readonly #proxy: TaskContainerProxy;
  readonly #upgradedSockets = new Set<Duplex>();

  constructor(options: EntryOptions) {
    this.#options = options;
    this.#proxy = new TaskContainerProxy(options.backend.taskContainers);
  }

  /** Handles all requests of `server`. `identify` returns the caller of a connection. */
  attach(server: Server, identify: (socket: Socket) => Caller): void {
    server.on("request", (request, response) =>
      this.handle(request, response, identify(request.socket)),
    );
    server.on("upgrade", (request: IncomingMessage, socket: Duplex, head: Buffer) => {
      const caller = identify(request.socket);
      this.#upgradedSockets.add(socket);
      socket.on("close", () => this.#upgradedSockets.delete(socket));
      // The code that reads or writes the socket notices a disconnect.
      socket.on("error", () => {});
      if (head.byteLength > 0) socket.unshift(head);
      returnBodyToSocket(request, socket, () => {
        this.#handleUpgrade(request, socket, caller).catch((error: unknown) =>
          this.#sendError(createResponse(request, socket), error),
        );
      });
    });
  }

  handle(request: IncomingMessage, response: ServerResponse, caller: Caller): void {
    this.#handlePlain(request, response, caller).catch((error: unknown) =>
      this.#sendError(response, error),
    );
  }

  /** Checks an operation that has no API route, such as the dashboard's live view. */
  async authorizeOperation(caller: Caller, operation: Operation): Promise<void> {
    const description = `${operation.action} ${operation.resource}`;
    await this.#authorize({ caller, description, operation, reference: "" });
  }

  /** Destroys the upgraded connections, which the HTTP servers no longer track. */
  close(): void {
    for (const socket of this.#upgradedSockets) socket.destroy();
  }

  async #handlePlain(
    request: IncomingMessage,
    response: ServerResponse,
    caller: Caller,
  ): Promise<void> {
    const { match, node } = await this.#route(request, caller);
    if (match === null || node === null) return this.#options.dispatch(request, response);
    await this.#proxy.forward(request, response, node, match.route);
  }

  async #handleUpgrade(request: IncomingMessage, socket: Duplex, caller: Caller): Promise<void> {
    const { match, node } = await this.#route(request, caller);
    if (node !== null) return await this.#proxy.tunnel(request, socket, node);
    if (match?.route.upgrade?.(request, socket, match.params)) return;
    this.#options.dispatch(request, createResponse(request, socket));
  }

  /** Authorizes the request, and returns its route and the node to forward it to, if any. */
  async #route(request: IncomingMessage, caller: Caller) {
    const { routes } = this.#options;
    const match = routes.match(request.method, request.url);
    const path = withoutVersion(request.url ?? "/").split("?")[0];
    await this.#authorize({
      caller,
      description: `${request.method} ${path}`,
      operation: match?.route ?? null,
      reference: match === null ? "" : getReference(match),
    });
    // A request is forwarded at most once, so a request from a manager stays on this node.
    if (match?.route.forwarded !== true || caller.kind === "manager") return { match, node: null };
    const target = await this.#proxy.locate(match.route, getReference(match));
    if (target === null) return { match, node: null };
    // Only managers know the names of tasks, so the request continues with the container's ID.
    request.url = replaceReference(request.url ?? "/", target.id);
    return { match: routes.match(request.method, request.url), node: target.node };
  }

  /** Every request passes through this method before it has any effect. */
  async #authorize(request: AccessRequest): Promise<void> {
    await authorize(request, this.#options.backend);
  }

  #sendError(response: ServerResponse, error: unknown): void {
    const isExpected = error instanceof ShoalError;
    if (!isExpected) this.#options.log.error({ error }, "an API request failed unexpectedly");
    if (response.headersSent) return void response.destroy();
    response.statusCode = isExpected ? httpStatusForCode(error.code) : 500;
    response.setHeader("content-type", "application/json");
    response.end(`${JSON.stringify({ message: clientMessage(error) })}\n`);
  }
}

function getReference({ params }: RouteMatch): string {
  return params["id"] ?? params["name"] ?? params["*"] ?? "";
}

function replaceReference(url: string, reference: string): string {
  return url.replace(/\/(containers|exec)\/[^/?]+\//, `/$1/${encodeURIComponent(reference)}/`);
}

/** Creates a plain HTTP response on a connection whose upgrade is declined. */
function createResponse(request: IncomingMessage, socket: Duplex): ServerResponse {
  const response = new ServerResponse(request);
  response.shouldKeepAlive = false;
  response.assignSocket(socket as Socket);
  response.on("finish", () => socket.end());
  return response;
}
