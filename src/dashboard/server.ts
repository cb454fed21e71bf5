/**
 * The dashboard's HTTP server. It handles sign-in and serves the page, a stream of cluster changes,
 * and the subset of the Engine API that the page uses.
 */
import { createHash } from "node:crypto";
import { readFile } from "node:fs/promises";
import {
  createServer,
  type IncomingMessage,
  type RequestListener,
  type Server,
  type ServerResponse,
} from "node:http";
import { createServer as createTlsServer } from "node:https";
import { hostname } from "node:os";
import { join } from "node:path";
import type { Backend } from "../backend/backend.ts";
import type { Caller, Operation, Principal } from "../backend/requests.ts";
import { after, type Clock } from "../lib/clock.ts";
import { errorMessage, failure, httpStatusForCode, ShoalError } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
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
import { tokenHeader } from "./page/session.ts";
import { requireAllowedHost, requireSameOrigin } from "./request-origin.ts";
import {
  type Credentials,
  createSessionId,
  getSessionFingerprint,
  type Session,
  type SignInStore,
  SignIns,
  sessionLifetimeMs,
} from "./sign-in.ts";

interface Admission {
  readonly backend: Backend;
  readonly principal: Principal | null;
}
export interface DashboardOptions {
  readonly host: string;
  readonly port: number;
  /** The PEM certificate and key, or null for plain HTTP. */
  readonly tls: { readonly cert: string; readonly key: string } | null;
  readonly backend: Backend;
  readonly signIns: SignInStore;
  /** Applies the connection limit to the server before it listens. */
  readonly limitConnections: (server: Server) => void;
  /** The Engine API's entry point, which applies the access rules to every signed-in request. */
  readonly engineApi: {
    handle(request: IncomingMessage, response: ServerResponse, caller: Caller): void;
    /** Returns the backend as the caller sees it, and closes `response` when its rights change. */
    admit(caller: Caller, operation: Operation, response: ServerResponse): Promise<Admission>;
  };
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
   * Throws if this node is not a manager.
   */
  link(fingerprint?: string): Promise<string>;
  close(): Promise<void>;
}

const contentTypes: Readonly<Record<string, string>> = {
  html: "text/html; charset=utf-8",
  css: "text/css; charset=utf-8",
  js: "text/javascript; charset=utf-8",
  mjs: "text/javascript; charset=utf-8",
  svg: "image/svg+xml",
};

/**
 * Starts the dashboard server. Throws ShoalError("unavailable") if it cannot listen on the address.
 */
export async function openDashboard(options: DashboardOptions): Promise<Dashboard> {
  const { host, port, tls, log } = options;
  const handler = new DashboardHandler(options);
  const handleRequest: RequestListener = (request, response) => {
    handler
      .handleRequest(request, response)
      .catch((error: unknown) => sendError(response, error, log));
  };
  const server = tls === null ? createServer(handleRequest) : createTlsServer(tls, handleRequest);
  options.limitConnections(server);
  await new Promise<void>((resolve, reject) => {
    server.once("listening", resolve);
    server.on("error", (error) => {
      if (server.listening) log.error({ error }, "the dashboard could not accept a connection");
      reject(
        failure(
          "unavailable",
          `cannot listen on ${host}:${port} for the dashboard: ${errorMessage(error)}`,
          error,
        ),
      );
    });
    server.listen({ host, port });
  });
  return {
    link: (fingerprint) => handler.link(fingerprint),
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
  if (response.headersSent) return void response.destroy();
  response.writeHead(isShoalError ? httpStatusForCode(error.code) : 500, {
    "content-type": "application/json",
  });
  response.end(JSON.stringify({ message: errorMessage(error) }));
}

class DashboardHandler {
  readonly #options: DashboardOptions;
  readonly #signIns: SignIns;
  readonly #openResponses: OpenResponses;
  readonly #feed: Feed;
  /** Each user sees other rows, so the browsers of one user share a feed of their own. */
  readonly #userFeeds = new WeakMap<Principal["user"], Feed>();
  readonly #viewers = new Set<ServerResponse>();

  constructor(options: DashboardOptions) {
    this.#options = options;
    this.#signIns = new SignIns(options.signIns, options.clock);
    this.#openResponses = new OpenResponses(options.signIns, this.#signIns, options.clock);
    this.#feed = new Feed(options.backend, options.clock);
  }

  close(): void {
    this.#openResponses.close();
    for (const viewer of this.#viewers) viewer.end();
  }

  async link(fingerprint?: string): Promise<string> {
    const { host, backend, signIns } = this.#options;
    const { nodeId, nodeAddress } = backend.system.swarm();
    const text = this.#signIns.link(await signIns.read(), nodeId, createSessionId(fingerprint));
    const linkHost = host === "0.0.0.0" || host === "::" ? nodeAddress || "127.0.0.1" : host;
    return `${this.#origin(linkHost)}/#${text}`;
  }

  async handleRequest(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const [path = "/"] = (request.url ?? "/").split("?");
    const method = request.method ?? "GET";
    response.setHeader("x-content-type-options", "nosniff");
    response.setHeader("referrer-policy", "no-referrer");
    // With TLS, the browser already verifies the host name against the certificate.
    if (this.#options.tls === null) requireAllowedHost(request, [this.#options.host, hostname()]);
    if (method === "GET" && !path.startsWith("/api/") && path !== "/stream") {
      return await this.#serveFile(path, response);
    }
    requireSameOrigin(request, method);
    if (method === "POST" && path === "/sign-in") return await this.#signIn(request, response);
    const session = await this.#signIns.require(this.#readCredentials(request));
    if (method === "POST" && path === "/sign-out") return await this.#signOut(session, response);
    if (!this.#openResponses.add(response, session)) return;
    const { engineApi } = this.#options;
    const address = request.socket.remoteAddress ?? "";
    const fingerprint = getSessionFingerprint(session);
    const caller: Caller = {
      kind: "dashboard",
      signInId: session.id,
      address,
      ...(fingerprint !== undefined && { credential: { kind: "sign-in", fingerprint } }),
    };
    if (method === "POST" && path === "/stack") {
      const closed = new AbortController();
      response.once("close", () => closed.abort());
      await engineApi.admit(caller, { action: "simulate", resource: "stack" }, response);
      const body = await readLimitedBody(request, stackBytesMax);
      const plan = await this.#options.planStack(body, closed.signal);
      if (response.writableEnded || response.destroyed) return;
      response.writeHead(200, { "content-type": "application/json" });
      return void response.end(plan);
    }
    if (method === "GET" && path === "/stream") {
      const operation = { action: "watch", resource: "swarm" } as const;
      const admission = await engineApi.admit(caller, operation, response);
      if (response.writableEnded || response.destroyed) return;
      return this.#stream(request, response, session, this.#getFeed(admission));
    }
    if (path.startsWith("/api/")) {
      request.url = (request.url ?? "").slice("/api".length);
      return engineApi.handle(request, response, caller);
    }
    throw failure("not-found", `no such route: ${method} ${path}`);
  }

  #origin(host: string): string {
    const { tls, port } = this.#options;
    return `${tls === null ? "http" : "https"}://${host.includes(":") ? `[${host}]` : host}:${port}`;
  }

  /** The name includes the port, because browsers share cookies across all ports of a host. */
  #cookieName(): string {
    return `shoal-${this.#options.port}`;
  }

  #readCredentials({ headers }: IncomingMessage): Credentials {
    const prefix = `${this.#cookieName()}=`;
    const cookie = (headers.cookie ?? "").split(/; */).find((entry) => entry.startsWith(prefix));
    return {
      cookie: cookie?.slice(prefix.length) ?? "",
      token: String(headers[tokenHeader] ?? ""),
    };
  }

  #setCookie(response: ServerResponse, value: string, seconds: number): void {
    const secure = this.#options.tls === null ? "" : "; Secure";
    response.setHeader(
      "set-cookie",
      `${this.#cookieName()}=${value}; Path=/; HttpOnly; SameSite=Strict; Max-Age=${seconds}${secure}`,
    );
  }

  async #signIn(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { backend, log } = this.#options;
    const link = await readLimitedBody(request, signInBytesMax);
    // An open page renews its session with an empty link.
    const session = await (link === ""
      ? this.#signIns.renew(this.#readCredentials(request))
      : this.#signIns.redeemLink(link, backend.system.swarm().nodeId));
    if (link !== "") log.info({ address: request.socket.remoteAddress }, "dashboard sign-in");
    this.#setCookie(response, session.cookie, sessionLifetimeMs / 1000);
    response.writeHead(204, { [tokenHeader]: session.token, "cache-control": "no-store" }).end();
  }

  async #signOut(session: Session, response: ServerResponse): Promise<void> {
    await this.#signIns.signOut(session);
    this.#options.log.info({ address: response.socket?.remoteAddress }, "dashboard sign-out");
    this.#setCookie(response, "", 0);
    response.writeHead(204).end();
  }

  async #serveFile(path: string, response: ServerResponse): Promise<void> {
    // In a source checkout, the page is not bundled and imports modules from src/deploy.
    const name = path === "/" ? "index.html" : path.replace(/^\/(deploy\/)?/, "");
    const type = contentTypes[name.split(".").at(-1) ?? ""];
    if (!/^[\w-]+(\.[\w-]+)+$/.test(name) || type === undefined) {
      throw failure("not-found", `the dashboard has no file ${path}`);
    }
    const content = await this.#readPageFile(name);
    response.writeHead(200, {
      "content-type": type,
      "cache-control": "no-cache",
      "content-security-policy": this.#contentSecurityPolicy(content),
    });
    response.end(content);
  }

  /**
   * Returns the Content Security Policy. The page may load only its own resources, and may connect
   * to other managers to check whether they are reachable.
   */
  #contentSecurityPolicy(content: Buffer): string {
    const [, importMap = ""] =
      /<script type="importmap">(.*?)<\/script>/s.exec(content.toString()) ?? [];
    const hash = createHash("sha256").update(importMap).digest("base64");
    const managers = this.#otherManagers().map(({ address }) => this.#origin(address));
    return [
      "default-src 'none'",
      `script-src 'self' 'sha256-${hash}'`,
      "style-src 'self' 'unsafe-inline'",
      "img-src 'self'",
      ["connect-src 'self'", ...managers].join(" "),
      "base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    ].join("; ");
  }

  async #readPageFile(name: string): Promise<Buffer> {
    for (const directory of this.#options.folders) {
      const content = await readFile(join(directory, name)).catch(() => null);
      if (content !== null) return content;
    }
    throw failure("not-found", `the dashboard has no file ${name}`);
  }

  #otherManagers(): readonly { readonly nodeId: string; readonly address: string }[] {
    const { managers, nodeId } = this.#options.backend.system.swarm();
    return managers
      .filter((manager) => manager.nodeId !== nodeId)
      .map((manager) => ({ ...manager, address: manager.address.replace(/:\d+$/, "") }));
  }

  #getFeed({ backend, principal }: Admission): Feed {
    if (principal === null) return this.#feed;
    const feed = this.#userFeeds.get(principal.user) ?? new Feed(backend, this.#options.clock);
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
      else response.write(acceptsGzip ? message.deflated : message.text);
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

  /**
   * Returns sign-in links that the page uses to fail over to the other managers. All managers are
   * assumed to use the same dashboard port.
   */
  #failoverLinks(session: Session): readonly string[] {
    const cluster = this.#options.signIns.current();
    if (cluster === null || this.#signIns.verifySession(cluster, session) === null) return [];
    return this.#otherManagers().map(
      ({ nodeId, address }) =>
        `${this.#origin(address)}/#${this.#signIns.link(cluster, nodeId, session.id)}`,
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
