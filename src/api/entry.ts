/**
 * The single entry point for API requests from all listeners and from the dashboard. It matches the
 * route, checks access and records the audit entry. Then it forwards the request, upgrades its connection, or passes it to
 * Fastify.
 */

import { type IncomingMessage, type Server, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import type { OnCommit } from "../backend/access.ts";
import type { Backend, ServerBackend } from "../backend/backend.ts";
import type { ExecRequest } from "../backend/containers.ts";
import { type Caller, getCredential, type Operation, type Principal } from "../backend/requests.ts";
import { authorize } from "../features/access/api/access.ts";
import { UserContainers } from "../features/access/api/user-containers.ts";
import type { Clock } from "../lib/clock.ts";
import { httpStatusForCode, ShoalError } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import { setTakeovers } from "./api-request.ts";
import type { Intercept } from "./api-server.ts";
import { type AuditedRequest, AuditRecord } from "./audit-record.ts";
import { toErrorBody } from "./error-body.ts";
import { hasFormBody, moveFormToQuery } from "./form-body.ts";
import { setScope } from "./request-scope.ts";
import { getReference, getTakeover, type RouteTable } from "./route-table.ts";
import { TaskContainerProxy } from "./task-container-proxy.ts";
import { returnBodyToSocket } from "./upgrade-body.ts";
import { withoutVersion } from "./version.ts";

export interface EntryOptions {
  readonly routes: Pick<RouteTable, "match">;
  readonly backend: ServerBackend;
  readonly clock: Pick<Clock, "now">;
  /** Runs the route's handler on this node. */
  readonly dispatch: (request: IncomingMessage, response: ServerResponse) => void;
  readonly log: Log;
}

export class RequestEntry {
  readonly #options: EntryOptions;
  /** The backend for callers with full access. It lacks the parts that only the entry may use. */
  readonly #rootBackend: Backend;
  readonly #proxy: TaskContainerProxy;
  readonly #users: UserContainers;
  readonly #upgradedSockets = new Set<Duplex>();

  constructor(options: EntryOptions) {
    this.#options = options;
    const { access: _access, taskContainers, ...rootBackend } = options.backend;
    this.#rootBackend = rootBackend;
    this.#proxy = new TaskContainerProxy(taskContainers);
    this.#users = new UserContainers(options.backend, this.#proxy);
  }

  /** Handles all requests of `server`. `identifyConnection` returns the caller of a connection. */
  attach(
    server: Server,
    identifyConnection: (socket: Socket) => Caller,
    intercept: Intercept = () => false,
  ): void {
    // Parsing a client certificate takes longer than most requests, so do it once.
    const callers = new WeakMap<Socket, Caller>();
    const identify = (socket: Socket): Caller => {
      const caller = callers.get(socket) ?? identifyConnection(socket);
      callers.set(socket, caller);
      return caller;
    };
    setTakeovers(server, (method, url) => getTakeover(this.#options.routes.match(method, url)));
    server.on("request", (request, response) => {
      if (!intercept(request, response)) this.handle(request, response, identify(request.socket));
    });
    // Go ignores an empty Expect header, with which some clients turn off `100 Continue`.
    server.on("checkExpectation", (request, response) => {
      if (request.headers.expect === "") server.emit("request", request, response);
      else response.writeHead(417).end();
    });
    server.on("upgrade", (request: IncomingMessage, socket: Duplex, head: Buffer) => {
      const caller = identify(request.socket);
      this.#upgradedSockets.add(socket);
      socket.on("close", () => this.#upgradedSockets.delete(socket));
      // The code that reads or writes the socket notices a disconnect.
      socket.on("error", () => {});
      if (head.byteLength > 0) socket.unshift(head);
      returnBodyToSocket(request, socket, () => void this.#handleUpgrade(request, socket, caller));
    });
  }

  handle(request: IncomingMessage, response: ServerResponse, caller: Caller): void {
    const { audited, audit } = this.#begin(request, caller);
    audit.finishWith(response);
    this.#handlePlain(audited, audit, response).catch((error: unknown) => {
      audit.noteError(error);
      this.#sendError(response, error);
    });
  }

  /**
   * Checks an operation that has no API route, such as the dashboard's live view. `response` is
   * destroyed when the caller's rights change. Returns the backend as the caller sees it.
   */
  async authorizeOperation(
    caller: Caller,
    operation: Operation,
    response: ServerResponse,
  ): Promise<{ readonly backend: Backend; readonly principal: Principal | null }> {
    const principal = await this.#authenticate(caller);
    const description = `${operation.action} ${operation.resource}`;
    const { action } = operation;
    const role = action === "watch" ? "viewer" : action === "stats" ? "operator" : "deployer";
    const { backend } = this.#options;
    const access = { caller, principal, description, reference: "" };
    await authorize({ ...access, operation: { ...operation, role } }, backend);
    if (principal !== null) this.#closeOnRevocation(principal, response);
    return { backend: this.#scopeBackend(principal, null), principal };
  }

  /** Destroys the upgraded connections, which the HTTP servers no longer track. */
  close(): void {
    for (const socket of this.#upgradedSockets) socket.destroy();
  }

  #begin(request: IncomingMessage, caller: Caller) {
    const { routes, backend, clock } = this.#options;
    const match = routes.match(request.method, request.url);
    const path = withoutVersion(request.url ?? "/").split("?")[0] ?? "";
    const audited: AuditedRequest = { request, path, match, caller };
    return { audited, audit: new AuditRecord(audited, backend, clock) };
  }

  async #handlePlain(
    audited: AuditedRequest,
    audit: AuditRecord,
    response: ServerResponse,
  ): Promise<void> {
    const { request } = audited;
    const { match, node } = await this.#route(audited, audit, response);
    if (match !== null && node !== null) {
      return await this.#proxy.forward(request, response, node, match.route);
    }
    if (match?.route.isStream !== true && hasFormBody(request)) await moveFormToQuery(request);
    this.#options.dispatch(request, response);
  }

  async #handleUpgrade(request: IncomingMessage, socket: Duplex, caller: Caller): Promise<void> {
    const { audited, audit } = this.#begin(request, caller);
    const respond = () => {
      const response = createResponse(request, socket);
      audit.finishWith(response);
      return response;
    };
    try {
      const { match, node } = await this.#route(audited, audit, socket);
      if (node !== null) await this.#proxy.tunnel(request, socket, node);
      else if (!match?.route.upgrade?.(request, socket, match.params)) {
        return this.#options.dispatch(request, respond());
      }
      audit.finish("stream");
    } catch (error) {
      audit.noteError(error);
      this.#sendError(respond(), error);
    }
  }

  /**
   * Authorizes the request, and returns its route and the node to forward it to, if any. Every
   * request passes through this method before it has any effect.
   */
  async #route(audited: AuditedRequest, audit: AuditRecord, exchange: ServerResponse | Duplex) {
    const { request, path, match, caller } = audited;
    const { routes, backend } = this.#options;
    const principal = await this.#authenticate(caller);
    audit.principal = principal;
    const access = {
      caller,
      principal,
      description: `${request.method} ${path}`,
      operation: match?.route ?? null,
      reference: match === null ? "" : getReference(match),
    };
    await authorize(access, backend);
    if (caller.kind === "local-discovery") {
      const limited = { ...this.#rootBackend, ...backend.access.scopeLocalDiscovery() };
      setScope(request, { caller, principal, audit, backend: limited });
      return { match, node: null };
    }
    // An admin who revokes their own certificate still receives the response.
    if (principal !== null && match?.route.resource !== "user") {
      this.#closeOnRevocation(principal, exchange);
    }
    const onCommit = audit.isRequired ? audit.noteChanges.bind(audit) : null;
    const issueRegistryToken = principal && (() => backend.access.issueRegistryToken(principal));
    const scope = { caller, principal, audit, ...(issueRegistryToken && { issueRegistryToken }) };
    const scoped = this.#scopeBackend(principal, onCommit);
    setScope(request, { ...scope, backend: scoped });
    // A request is forwarded at most once, so a request from a manager stays on this node.
    if (caller.kind === "manager") return { match, node: null };
    if (match?.route.onNamedNode) {
      return { match, node: backend.taskContainers.findNode(match.params["node"] ?? "") };
    }
    if (match?.route.forwarded !== true) return { match, node: null };
    let { reference } = access;
    if (principal !== null && principal.user.spec.role !== "admin") {
      const { user } = principal;
      const id = this.#users.admit(request, match, user, !(exchange instanceof ServerResponse));
      if (match.route.resource === "container") audit.containerId = id;
      if (match.route.path === "/containers/:id/exec") {
        const createExec = (exec: ExecRequest) => this.#users.createExec(user, id, exec);
        setScope(request, { ...scope, backend: scoped, createExec });
        return { match, node: null };
      }
      reference = id;
    }
    const target = await this.#proxy.locate(match.route, reference);
    if (target !== null && match.route.resource === "container") audit.containerId = target.id;
    // Only managers know the names of tasks, so the request continues with the container's ID.
    if (target !== null) request.url = replaceReference(request.url ?? "/", target.id);
    return { match: routes.match(request.method, request.url), node: target?.node ?? null };
  }

  #scopeBackend(principal: Principal | null, onCommit: OnCommit | null): Backend {
    if (principal === null && onCommit === null) return this.#rootBackend;
    return { ...this.#rootBackend, ...this.#options.backend.access.scope(principal, onCommit) };
  }

  async #authenticate(caller: Caller): Promise<Principal | null> {
    const credential = getCredential(caller);
    return credential && (await this.#options.backend.access.authenticate(credential));
  }

  #closeOnRevocation(principal: Principal, exchange: ServerResponse | Duplex): void {
    if (exchange.destroyed) return;
    const unwatch = this.#options.backend.access.watch(principal, () => exchange.destroy());
    exchange.once("close", unwatch);
  }

  #sendError(response: ServerResponse, error: unknown): void {
    const isExpected = error instanceof ShoalError;
    if (!isExpected) this.#options.log.error({ error }, "an API request failed unexpectedly");
    if (response.headersSent) return void response.destroy();
    const body = `${JSON.stringify(toErrorBody(error))}\n`;
    response.writeHead(isExpected ? httpStatusForCode(error.code) : 500, {
      "content-type": "application/json",
      "content-length": Buffer.byteLength(body),
    });
    response.end(body);
  }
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
