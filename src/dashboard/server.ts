/**
 * The dashboard's HTTP server. It handles sign-in and serves the page, a stream of cluster changes,
 * and the subset of the Engine API that the page uses.
 */

import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { createServer as createTlsServer } from "node:https";
import type { Duplex } from "node:stream";
import type { Backend } from "../backend/backend.ts";
import type { Action, Caller, Operation, Principal, Resource } from "../backend/requests.ts";
import type { SwarmBackend } from "../backend/swarm.ts";
import type { SystemBackend } from "../backend/system.ts";
import type { LoginServer } from "../features/login/node/login-server.ts";
import { after, type Clock } from "../lib/clock.ts";
import { errorMessage, failure, httpStatusForCode, ShoalError } from "../lib/errors.ts";
import { getHost, joinAddress } from "../lib/host-port.ts";
import type { Log } from "../lib/log.ts";
import type { Cluster } from "../model/cluster.ts";
import { type NodeQueries, SwarmActivity } from "./activity.ts";
import { DownloadTickets } from "./download-tickets.ts";
import { Feed } from "./feed.ts";
import {
  keepAliveIntervalMs,
  linkRefreshIntervalMs,
  signInBytesMax,
  stackBytesMax,
  unsentBytesMax,
  viewersMax,
} from "./limits.ts";
import { gzipHeader, Message } from "./message.ts";
import { OpenResponses } from "./open-responses.ts";
import { OutageProbe } from "./outage.ts";
import { shellProtocol, tokenHeader } from "./page/session.ts";
import { servePageFile } from "./page-files.ts";
import { requireSameOrigin } from "./request-origin.ts";
import { connectShell, parseShellUrl } from "./shell.ts";
import {
  type Credentials,
  createSessionId,
  getSessionFingerprint,
  type Session,
  type SignInStore,
  SignIns,
  sessionLifetimeMs,
} from "./sign-in.ts";
import { createListenerSite, createRoutedSite, type Site } from "./site.ts";

interface Admission {
  readonly backend: Backend;
  readonly principal: Principal | null;
}
export interface DashboardOptions {
  readonly host: string;
  readonly port: number;
  /** The PEM certificate and key, or null for plain HTTP. */
  readonly tls: { readonly cert: string; readonly key: string } | null;
  /** What the server needs before a caller is known. All other data comes from `engineApi`. */
  readonly node: Pick<SystemBackend, "swarm"> & Pick<SwarmBackend, "recoveryPreview">;
  readonly signIns: SignInStore;
  /** Serves the logins with OpenID Connect. */
  readonly logins?: Pick<LoginServer, "handleInfo" | "handleBrowser">;
  /** Applies the connection limit to the server before it listens. */
  readonly limitConnections: (server: Server) => void;
  /** The Engine API's entry point, which applies the access rules to every signed-in request. */
  readonly engineApi: {
    handle(request: IncomingMessage, response: ServerResponse, caller: Caller): void;
    serveConnection(connection: Duplex, caller: Caller): void;
    /** Returns the backend as the caller sees it, and closes `response` when its rights change. */
    admit(caller: Caller, operation: Operation, response: ServerResponse): Promise<Admission>;
  };
  /** Completes a WebSocket handshake, and returns a stream of the message payloads. */
  readonly acceptWebSocket: (request: IncomingMessage, socket: Duplex) => Duplex;
  readonly nodes: NodeQueries;
  /** Runs `parseStackRequest` (stack-plan.ts) off the event loop. Aborting `signal` cancels it. */
  readonly planStack: (body: string, signal: AbortSignal) => Promise<string>;
  /** The directories that are searched, in order, for the page's files. */
  readonly folders: readonly string[];
  readonly clock: Clock;
  readonly log: Log;
}
export interface Dashboard {
  /**
   * Returns a single-use sign-in link for the user with this certificate, or else for an admin.
   * Throws if this node is not a manager. It needs a quorum, unless `cluster` supplies the key.
   */
  link(fingerprint?: string, cluster?: Cluster): Promise<string>;
  close(): Promise<void>;
}
export interface RoutedDashboard extends Dashboard {
  serveConnection(connection: Duplex): void;
}
export type HandlerOptions = Omit<DashboardOptions, "host" | "port" | "tls">;

/** The paths outside `/api` that need a session. Any other GET request is for a static file. */
const sessionPaths = ["/stream", "/events"];

/**
 * Starts the dashboard server. Throws ShoalError("unavailable") if it cannot listen on the address.
 */
export async function openDashboard(options: DashboardOptions): Promise<Dashboard> {
  const { host, port, tls, log } = options;
  const server = tls === null ? createServer() : createTlsServer(tls);
  const dashboard = attachDashboard(server, options, createListenerSite(host, port, tls !== null));
  await new Promise<void>((resolve, reject) => {
    server.once("listening", resolve);
    server.on("error", (error) => {
      if (server.listening) log.error({ error }, "the dashboard could not accept a connection");
      reject(
        failure(
          "unavailable",
          `cannot listen on ${joinAddress(host, port)} for the dashboard: ${errorMessage(error)}`,
          error,
        ),
      );
    });
    server.listen({ host, port });
  });
  return dashboard;
}

/** Creates a dashboard without a listener, for the connections that the HTTP proxies relay. */
export function createRoutedDashboard(
  options: HandlerOptions,
  getOrigin: () => string,
): RoutedDashboard {
  // The proxy closes idle connections. If the server did, a request could be under way.
  const server = createServer({ keepAliveTimeout: 0 });
  return {
    ...attachDashboard(server, options, createRoutedSite(getOrigin)),
    serveConnection: (connection) => void server.emit("connection", connection),
  };
}

function attachDashboard(server: Server, options: HandlerOptions, site: Site): Dashboard {
  const { log } = options;
  const handler = new DashboardHandler(options, site);
  server.on("request", (request, response) => {
    handler
      .handleRequest(request, response)
      .catch((error: unknown) => sendError(response, error, log));
  });
  server.on("upgrade", (request: IncomingMessage, socket: Duplex) => {
    // The code that reads or writes the socket notices a disconnect.
    socket.on("error", () => {});
    handler
      .handleUpgrade(request, socket)
      .catch((error: unknown) => refuseUpgrade(socket, error, log));
  });
  options.limitConnections(server);
  return {
    link: (fingerprint, cluster) => handler.link(fingerprint, cluster),
    async close() {
      handler.close();
      server.closeAllConnections();
      await new Promise((resolve) => server.close(resolve));
    },
  };
}

function sendError(response: ServerResponse, error: unknown, log: Log): void {
  const isShoalError = error instanceof ShoalError;
  if (!isShoalError) log.error({ error }, "unexpected error while handling a dashboard request");
  if (response.headersSent && !response.writableEnded) return void response.destroy();
  const status = isShoalError ? httpStatusForCode(error.code) : 500;
  sendJsonText(response, status, JSON.stringify({ message: errorMessage(error) }));
}

/** Does nothing if the response has already been sent or its client has disconnected. */
function sendJsonText(response: ServerResponse, status: number, text: string): void {
  if (response.writableEnded || response.destroyed) return;
  response.writeHead(status, { "content-type": "application/json", "cache-control": "no-store" });
  response.end(text);
}

function refuseUpgrade(socket: Duplex, error: unknown, log: Log): void {
  const isShoalError = error instanceof ShoalError;
  if (!isShoalError) log.error({ error }, "unexpected error while opening a dashboard shell");
  if (!socket.writable) return;
  const status = isShoalError ? httpStatusForCode(error.code) : 500;
  const head = `HTTP/1.1 ${status} \r\nConnection: close\r\nContent-Type: application/json`;
  socket.end(`${head}\r\n\r\n${JSON.stringify({ message: errorMessage(error) })}`, () =>
    socket.destroy(),
  );
}

class DashboardHandler {
  readonly #options: HandlerOptions;
  readonly #site: Site;
  readonly #signIns: SignIns;
  readonly #downloads: DownloadTickets;
  readonly #openResponses: OpenResponses;
  readonly #outages: OutageProbe;
  readonly #activity: SwarmActivity;
  #rootFeed: Feed | null = null;
  /** Each user sees other rows, so the browsers of one user share a feed of their own. */
  readonly #userFeeds = new WeakMap<Principal["user"], Feed>();
  readonly #viewers = new Set<ServerResponse>();

  constructor(options: HandlerOptions, site: Site) {
    this.#site = site;
    this.#options = options;
    this.#signIns = new SignIns(options.signIns, options.clock);
    this.#downloads = new DownloadTickets(options.clock);
    this.#openResponses = new OpenResponses(options.signIns, this.#signIns, options.clock);
    this.#outages = new OutageProbe(options.node, options.clock);
    this.#activity = new SwarmActivity(options.nodes, options.clock);
  }

  close(): void {
    this.#openResponses.close();
  }

  async link(fingerprint?: string, cluster?: Cluster): Promise<string> {
    const { node, signIns } = this.#options;
    const { nodeId, nodeAddress } = node.swarm();
    const audience = this.#site.getAudience(nodeId);
    const text = this.#signIns.link(
      cluster ?? (await signIns.read()),
      audience,
      createSessionId(fingerprint),
    );
    return `${this.#site.getOrigin(nodeAddress)}/#${text}`;
  }

  async handleRequest(request: IncomingMessage, response: ServerResponse): Promise<void> {
    this.#redeemTicket(request);
    const [path = "/"] = (request.url ?? "/").split("?");
    const method = request.method ?? "GET";
    response.setHeader("x-content-type-options", "nosniff");
    response.setHeader("referrer-policy", "no-referrer");
    this.#site.requireHost(request);
    if (this.#handleLogin(request, response)) return;
    if (method === "GET" && !path.startsWith("/api/") && !sessionPaths.includes(path)) {
      const origins = this.#otherManagers().map(({ origin }) => origin);
      return await servePageFile(path, response, this.#options.folders, origins);
    }
    requireSameOrigin(request, method);
    if (method === "POST" && path === "/sign-in") return await this.#signIn(request, response);
    const credentials = this.#readCredentials(request);
    const session = await this.#signIns.require(credentials).catch(async (error: unknown) => {
      const verify = (cluster: Cluster) => this.#signIns.verifySession(cluster, credentials)?.id;
      if (path === "/stream") await this.#reportOutage(error, verify, response);
      throw error;
    });
    if (method === "POST" && path === "/sign-out") return await this.#signOut(session, response);
    if (!this.#openResponses.add(response, session)) return;
    if (!path.startsWith("/api/")) return await this.#handlePageRequest(request, response, session);
    request.url = (request.url ?? "").slice("/api".length);
    this.#options.engineApi.handle(request, response, this.#createCaller(request, session));
  }

  /** Opens the WebSocket of a shell. The page has created its exec through the Engine API. */
  async handleUpgrade(request: IncomingMessage, socket: Duplex): Promise<void> {
    const { engineApi, acceptWebSocket } = this.#options;
    this.#site.requireHost(request);
    // The same-origin policy does not apply to WebSockets, so the Origin header is mandatory.
    requireSameOrigin(request, "UPGRADE");
    const execId = parseShellUrl(request.url ?? "");
    const [protocol, token = ""] = (request.headers["sec-websocket-protocol"] ?? "").split(/, */);
    if (execId === null || protocol !== shellProtocol) {
      throw failure("not-found", "the dashboard accepts WebSocket connections only for shells");
    }
    const session = await this.#signIns.require({ ...this.#readCredentials(request), token });
    if (!this.#openResponses.add(socket, session)) return;
    const caller = this.#createCaller(request, session);
    connectShell(acceptWebSocket(request, socket), execId, (connection) =>
      engineApi.serveConnection(connection, caller),
    );
  }

  /** Turns a request with a download ticket into the request that the ticket stands for. */
  #redeemTicket(request: IncomingMessage): void {
    const ticket = /^GET \/download\/(.+)/.exec(`${request.method} ${request.url}`)?.[1];
    const download = ticket === undefined ? null : this.#downloads.redeem(ticket);
    if (download === null) return;
    request.url = download.url;
    request.headers[tokenHeader] = download.token;
  }

  /** A manager's own port only refers to the route, whose name the providers redirect to. */
  #handleLogin(request: IncomingMessage, response: ServerResponse): boolean {
    const { logins } = this.#options;
    if (logins === undefined) return false;
    if (!this.#site.isRoute) return logins.handleInfo(request, response);
    const source = this.#site.getClientAddress(request);
    return logins.handleBrowser(request, response, source, (loginId) => this.link(loginId));
  }

  /** Handles the requests that have no route in the Engine API. Each passes the API's access check. */
  async #handlePageRequest(
    request: IncomingMessage,
    response: ServerResponse,
    session: Session,
  ): Promise<void> {
    const [path = "", query = ""] = (request.url ?? "").split("?");
    const admit = (action: Action, resource: Resource) =>
      this.#options.engineApi.admit(
        this.#createCaller(request, session),
        { action, resource },
        response,
      );
    switch (`${request.method} ${path}`) {
      case "POST /stack": {
        const closed = new AbortController();
        response.once("close", () => closed.abort());
        await admit("simulate", "stack");
        const body = await readLimitedBody(request, stackBytesMax);
        return sendJsonText(response, 200, await this.#options.planStack(body, closed.signal));
      }
      case "POST /download": {
        await admit("export", "volume");
        const url = new URLSearchParams(query).get("url") ?? "";
        return sendJsonText(
          response,
          200,
          JSON.stringify(this.#downloads.issue(session.token, url)),
        );
      }
      case "GET /stream": {
        const admission = await admit("watch", "swarm");
        if (response.writableEnded || response.destroyed) return;
        return this.#stream(request, response, session, this.#getFeed(admission));
      }
      case "GET /events": {
        const { backend, principal } = await admit("watch", "event");
        const isAdmin = principal === null || principal.user.spec.role === "admin";
        return sendJsonText(
          response,
          200,
          JSON.stringify(await this.#activity.readEvents(backend, isAdmin)),
        );
      }
      default:
        throw failure("not-found", `no such route: ${request.method} ${path}`);
    }
  }

  /**
   * Explains a lost quorum to a page that has just been loaded. Its session or link can be checked
   * only against this manager's own rows, so the response contains no cluster state.
   */
  async #reportOutage(
    error: unknown,
    findSessionId: (cluster: Cluster) => string | undefined,
    response: ServerResponse,
  ): Promise<void> {
    const cluster = this.#options.signIns.current();
    const id = cluster && findSessionId(cluster);
    if (!id || (error instanceof ShoalError && error.code === "unauthorized")) return;
    const described = await this.#outages.describe(error);
    // A user's certificate may have been revoked, so only an admin's session receives node names.
    const isAdmin = getSessionFingerprint({ id }) === undefined;
    const outage = isAdmin ? described : { ...described, silentManagers: [] };
    if (outage.hasNoLeader)
      sendJsonText(response, 503, JSON.stringify({ message: outage.message, outage }));
  }

  #createCaller(request: IncomingMessage, session: Session): Caller {
    const fingerprint = getSessionFingerprint(session);
    return {
      kind: "dashboard",
      signInId: session.id,
      address: this.#site.getClientAddress(request),
      ...(fingerprint !== undefined && { credential: { kind: "sign-in", fingerprint } }),
    };
  }

  #readCredentials({ headers }: IncomingMessage): Credentials {
    const prefix = `${this.#site.cookieName}=`;
    const cookie = (headers.cookie ?? "").split(/; */).find((entry) => entry.startsWith(prefix));
    return {
      cookie: cookie?.slice(prefix.length) ?? "",
      token: String(headers[tokenHeader] ?? ""),
    };
  }

  #setCookie(response: ServerResponse, value: string, seconds: number): void {
    const secure = this.#site.isSecure ? "; Secure" : "";
    response.setHeader(
      "set-cookie",
      `${this.#site.cookieName}=${value}; Path=/; HttpOnly; SameSite=Strict; Max-Age=${seconds}${secure}`,
    );
  }

  async #signIn(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { log } = this.#options;
    const link = await readLimitedBody(request, signInBytesMax);
    // An open page renews its session with an empty link.
    const session = await (link === ""
      ? this.#signIns.renew(this.#readCredentials(request))
      : this.#redeemLink(link, response));
    if (link !== "")
      log.info({ address: this.#site.getClientAddress(request) }, "dashboard sign-in");
    this.#setCookie(response, session.cookie, sessionLifetimeMs / 1000);
    response.writeHead(204, { [tokenHeader]: session.token, "cache-control": "no-store" }).end();
  }

  /**
   * Without a quorum, the other managers may have revoked the link, so it yields no session. It
   * stays unused, and the page shows the outage and tries again.
   */
  async #redeemLink(link: string, response: ServerResponse): Promise<Session> {
    const audience = this.#site.getAudience(this.#options.node.swarm().nodeId);
    return await this.#signIns.redeemLink(link, audience).catch(async (error: unknown) => {
      const verify = (cluster: Cluster) =>
        this.#signIns.verifyLink(cluster, link, audience)?.sessionId;
      await this.#reportOutage(error, verify, response);
      throw error;
    });
  }

  async #signOut(session: Session, response: ServerResponse): Promise<void> {
    await this.#signIns.signOut(session);
    this.#options.log.info(
      { address: this.#site.getClientAddress(response.req) },
      "dashboard sign-out",
    );
    this.#setCookie(response, "", 0);
    response.writeHead(204).end();
  }

  #otherManagers(): readonly { readonly nodeId: string; readonly origin: string }[] {
    const { getManagerOrigin } = this.#site;
    if (getManagerOrigin === null) return [];
    const { managers, nodeId } = this.#options.node.swarm();
    return managers
      .filter((manager) => manager.nodeId !== nodeId)
      .map((manager) => ({
        ...manager,
        origin: getManagerOrigin(getHost(manager.address)),
      }));
  }

  #createFeed(backend: Backend): Feed {
    const { clock, signIns } = this.#options;
    return new Feed({ backend, clock, outages: this.#outages, synchronize: () => signIns.read() });
  }

  #getFeed({ backend, principal }: Admission): Feed {
    if (principal === null) {
      this.#rootFeed ??= this.#createFeed(backend);
      return this.#rootFeed;
    }
    const feed = this.#userFeeds.get(principal.user) ?? this.#createFeed(backend);
    this.#userFeeds.set(principal.user, feed);
    return feed;
  }

  #stream(request: IncomingMessage, response: ServerResponse, session: Session, feed: Feed): void {
    if (this.#viewers.size >= viewersMax) {
      throw failure(
        "unavailable",
        `the limit of ${viewersMax} connected browsers is reached; close another dashboard tab`,
      );
    }
    const { clock } = this.#options;
    this.#viewers.add(response);
    const acceptsGzip = /\bgzip\b/.test(String(request.headers["accept-encoding"] ?? ""));
    response.writeHead(200, {
      "content-type": "text/event-stream",
      "cache-control": "no-store",
      ...(acceptsGzip && { "content-encoding": "gzip" }),
    });
    if (acceptsGzip) response.write(gzipHeader);
    const send = (message: Message) => {
      if (response.writableLength > unsentBytesMax) response.destroy();
      else
        for (const chunk of acceptsGzip ? message.deflated : message.chunks) response.write(chunk);
    };
    const repeatEvery = (ms: number, work: () => void) => {
      let cancel = () => {};
      const runAndReschedule = () => {
        work();
        cancel = clock.wakeAt(after(clock.now(), ms), runAndReschedule);
      };
      runAndReschedule();
      return () => cancel();
    };
    const sendLinks = () => {
      const message = { kind: "managers", links: this.#failoverLinks(session) };
      send(new Message(`data: ${JSON.stringify(message)}\n\n`));
    };
    const cleanups = [
      feed.watch(send),
      repeatEvery(keepAliveIntervalMs, () => send(new Message(": \n\n"))),
      repeatEvery(linkRefreshIntervalMs, sendLinks),
    ];
    response.once("close", () => {
      this.#viewers.delete(response);
      for (const cleanup of cleanups) cleanup();
    });
  }

  /** Returns sign-in links that the page uses to fail over to the other managers. */
  #failoverLinks(session: Session): readonly string[] {
    const cluster = this.#options.signIns.current();
    if (cluster === null || this.#signIns.verifySession(cluster, session) === null) return [];
    return this.#otherManagers().map(
      ({ nodeId, origin }) => `${origin}/#${this.#signIns.link(cluster, nodeId, session.id)}`,
    );
  }
}

async function readLimitedBody(request: IncomingMessage, bytesMax: number): Promise<string> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of request as AsyncIterable<Buffer>) {
    bytes += chunk.length;
    if (bytes > bytesMax) {
      throw failure("invalid", `the request body exceeds ${bytesMax} bytes`);
    }
    chunks.push(chunk);
  }
  return Buffer.concat(chunks).toString("utf8");
}
