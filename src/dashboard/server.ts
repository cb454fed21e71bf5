/**
 * The dashboard's server: a sign-in, the page with its files, a stream of what changes in the cluster, and the part of the
 * Engine API that the page uses.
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
import type { Caller, Operation } from "../backend/requests.ts";
import { after, type Clock } from "../lib/clock.ts";
import { errorMessage, failure, httpStatusForCode, ShoalError } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import { Feed } from "./feed.ts";
import {
  keepAliveEveryMs,
  linksEveryMs,
  signInBytesMax,
  stackBytesMax,
  unsentBytesMax,
  viewersMax,
} from "./limits.ts";
import { gzipHead, Message } from "./message.ts";
import { OpenResponses } from "./open-responses.ts";
import { tokenHeader } from "./page/session.ts";
import { requireAllowedHost, requireSameOrigin } from "./request-origin.ts";
import { type Credentials, type Session, type SignInStore, SignIns, sessionMs } from "./sign-in.ts";

export interface DashboardOptions {
  readonly host: string;
  readonly port: number;
  /** PEM texts; null: plain HTTP. */
  readonly tls: { readonly cert: string; readonly key: string } | null;
  readonly backend: Backend;
  readonly signIns: SignInStore;
  /** Caps the connections of the server before it listens. */
  readonly limitConnections: (server: Server) => void;
  /** The entry of the Engine API, which applies the access rules to every signed-in request. */
  readonly engineApi: {
    handle(request: IncomingMessage, response: ServerResponse, caller: Caller): void;
    admit(caller: Caller, operation: Operation): Promise<void>;
  };
  /** Runs `parseStackRequest` of stack-plan.ts off the event loop, until `signal` is aborted. */
  readonly planStack: (body: string, signal: AbortSignal) => Promise<string>;
  /** Folders with the page's files; the first that has one counts. */
  readonly folders: readonly string[];
  readonly clock: Clock;
  readonly log: Log;
}
export interface Dashboard {
  /** A link that signs one browser in, once. Throws where this node is no manager. */
  link(): Promise<string>;
  close(): Promise<void>;
}

const types: Readonly<Record<string, string>> = {
  html: "text/html; charset=utf-8",
  css: "text/css; charset=utf-8",
  js: "text/javascript; charset=utf-8",
  mjs: "text/javascript; charset=utf-8",
  svg: "image/svg+xml",
};

/** Opens the dashboard. Throws ShoalError("unavailable") when the address cannot be had. */
export async function openDashboard(options: DashboardOptions): Promise<Dashboard> {
  const { host, port, tls, log } = options;
  const site = new Site(options);
  const answer: RequestListener = (request, response) => {
    site.answer(request, response).catch((error: unknown) => refuse(response, error, log));
  };
  const server = tls === null ? createServer(answer) : createTlsServer(tls, answer);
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
    link: () => site.link(),
    async close() {
      site.close();
      server.closeAllConnections();
      await new Promise((resolve) => server.close(resolve));
    },
  };
}

function refuse(response: ServerResponse, error: unknown, log: Log): void {
  const isKnown = error instanceof ShoalError;
  if (!isKnown) log.error({ error }, "a request to the dashboard met a bug");
  if (response.headersSent) return void response.destroy();
  response.writeHead(isKnown ? httpStatusForCode(error.code) : 500, {
    "content-type": "application/json",
  });
  response.end(JSON.stringify({ message: errorMessage(error) }));
}

class Site {
  readonly #options: DashboardOptions;
  readonly #signIns: SignIns;
  readonly #open: OpenResponses;
  readonly #feed: Feed;
  readonly #viewers = new Set<ServerResponse>();

  constructor(options: DashboardOptions) {
    this.#options = options;
    this.#signIns = new SignIns(options.signIns, options.clock);
    this.#open = new OpenResponses(options.signIns, this.#signIns, options.clock);
    this.#feed = new Feed(options.backend, options.clock);
  }

  close(): void {
    this.#open.close();
    for (const viewer of this.#viewers) viewer.end();
  }

  async link(): Promise<string> {
    const { host, backend, signIns } = this.#options;
    const { nodeId, nodeAddress } = backend.system.swarm();
    const text = this.#signIns.link(await signIns.read(), nodeId);
    const shown = host === "0.0.0.0" || host === "::" ? nodeAddress || "127.0.0.1" : host;
    return `${this.#origin(shown)}/#${text}`;
  }

  async answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const [path = "/"] = (request.url ?? "/").split("?");
    const method = request.method ?? "GET";
    response.setHeader("x-content-type-options", "nosniff");
    response.setHeader("referrer-policy", "no-referrer");
    // With TLS the browser checks the name against the certificate.
    if (this.#options.tls === null) requireAllowedHost(request, [this.#options.host, hostname()]);
    if (method === "GET" && !path.startsWith("/api/") && path !== "/stream") {
      return await this.#file(path, response);
    }
    requireSameOrigin(request, method);
    if (method === "POST" && path === "/sign-in") return await this.#enter(request, response);
    const session = await this.#signIns.require(this.#credentialsOf(request));
    if (method === "POST" && path === "/sign-out") return await this.#leave(session, response);
    if (!this.#open.add(response, session)) return;
    const { engineApi } = this.#options;
    const address = request.socket.remoteAddress ?? "";
    const caller: Caller = { kind: "dashboard", signInId: session.id, address };
    if (method === "POST" && path === "/stack") {
      const closed = new AbortController();
      response.once("close", () => closed.abort());
      await engineApi.admit(caller, { action: "simulate", resource: "stack" });
      const body = await smallBody(request, stackBytesMax);
      const plan = await this.#options.planStack(body, closed.signal);
      if (response.writableEnded || response.destroyed) return;
      response.writeHead(200, { "content-type": "application/json" });
      return void response.end(plan);
    }
    if (method === "GET" && path === "/stream") {
      await engineApi.admit(caller, { action: "watch", resource: "swarm" });
      if (response.writableEnded || response.destroyed) return;
      return this.#stream(request, response, session);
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

  /** Browsers keep one jar for all ports of a host. */
  #cookieName(): string {
    return `shoal-${this.#options.port}`;
  }

  #credentialsOf({ headers }: IncomingMessage): Credentials {
    const prefix = `${this.#cookieName()}=`;
    const cookie = (headers.cookie ?? "").split(/; */).find((one) => one.startsWith(prefix));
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

  async #enter(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { backend, log } = this.#options;
    const link = await smallBody(request, signInBytesMax);
    // An open page renews its session with an empty link.
    const session = await (link === ""
      ? this.#signIns.renew(this.#credentialsOf(request))
      : this.#signIns.enter(link, backend.system.swarm().nodeId));
    if (link !== "") log.info({ address: request.socket.remoteAddress }, "dashboard sign-in");
    this.#setCookie(response, session.cookie, sessionMs / 1000);
    response.writeHead(204, { [tokenHeader]: session.token, "cache-control": "no-store" }).end();
  }

  async #leave(session: Session, response: ServerResponse): Promise<void> {
    await this.#signIns.signOut(session);
    this.#options.log.info({ address: response.socket?.remoteAddress }, "dashboard sign-out");
    this.#setCookie(response, "", 0);
    response.writeHead(204).end();
  }

  async #file(path: string, response: ServerResponse): Promise<void> {
    // In a checkout the page is not bundled, and it imports the modules of src/deploy.
    const name = path === "/" ? "index.html" : path.replace(/^\/(deploy\/)?/, "");
    const type = types[name.split(".").at(-1) ?? ""];
    if (!/^[\w-]+(\.[\w-]+)+$/.test(name) || type === undefined) {
      throw failure("not-found", `the dashboard has no file ${path}`);
    }
    const content = await this.#read(name);
    response.writeHead(200, {
      "content-type": type,
      "cache-control": "no-cache",
      "content-security-policy": this.#policy(content),
    });
    response.end(content);
  }

  /** The page loads nothing from anywhere else; it may ask other managers whether they answer. */
  #policy(content: Buffer): string {
    const [, map = ""] = /<script type="importmap">(.*?)<\/script>/s.exec(content.toString()) ?? [];
    const hash = createHash("sha256").update(map).digest("base64");
    const managers = this.#others().map(({ address }) => this.#origin(address));
    return [
      "default-src 'none'",
      `script-src 'self' 'sha256-${hash}'`,
      "style-src 'self' 'unsafe-inline'",
      "img-src 'self'",
      ["connect-src 'self'", ...managers].join(" "),
      "base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    ].join("; ");
  }

  async #read(name: string): Promise<Buffer> {
    for (const folder of this.#options.folders) {
      const content = await readFile(join(folder, name)).catch(() => null);
      if (content !== null) return content;
    }
    throw failure("not-found", `the dashboard has no file ${name}`);
  }

  #others(): readonly { readonly nodeId: string; readonly address: string }[] {
    const { managers, nodeId } = this.#options.backend.system.swarm();
    return managers
      .filter((manager) => manager.nodeId !== nodeId)
      .map((manager) => ({ ...manager, address: manager.address.replace(/:\d+$/, "") }));
  }

  #stream(request: IncomingMessage, response: ServerResponse, session: Session): void {
    if (this.#viewers.size >= viewersMax) {
      throw failure("unavailable", `${viewersMax} browsers watch already; close one`);
    }
    const { clock } = this.#options;
    this.#viewers.add(response);
    const isPacked = /\bgzip\b/.test(String(request.headers["accept-encoding"] ?? ""));
    response.writeHead(200, {
      "content-type": "text/event-stream",
      "cache-control": "no-store",
      ...(isPacked && { "content-encoding": "gzip" }),
    });
    if (isPacked) response.write(gzipHead);
    const send = (message: Message) => {
      if (response.writableLength > unsentBytesMax) response.destroy();
      else response.write(isPacked ? message.deflated : message.text);
    };
    const every = (ms: number, work: () => void) => {
      let forget = () => {};
      const next = () => {
        work();
        forget = clock.wakeAt(after(clock.now(), ms), next);
      };
      next();
      return () => forget();
    };
    const links = () => {
      const message = { kind: "managers", links: this.#failoverLinks(session) };
      send(new Message(`data: ${JSON.stringify(message)}\n\n`));
    };
    const ends = [
      this.#feed.watch(send),
      every(keepAliveEveryMs, () => send(new Message(": \n\n"))),
      every(linksEveryMs, links),
    ];
    response.once("close", () => {
      this.#viewers.delete(response);
      for (const end of ends) end();
    });
  }

  /** Sign-in links to the other managers, for a page that loses this one. They serve it at the same port. */
  #failoverLinks(session: Session): readonly string[] {
    const cluster = this.#options.signIns.current();
    if (cluster === null || this.#signIns.sessionOf(cluster, session) === null) return [];
    return this.#others().map(
      ({ nodeId, address }) =>
        `${this.#origin(address)}/#${this.#signIns.link(cluster, nodeId, session.id)}`,
    );
  }
}

async function smallBody(request: IncomingMessage, bytesMax: number): Promise<string> {
  const pieces: Buffer[] = [];
  let bytes = 0;
  for await (const piece of request as AsyncIterable<Buffer>) {
    bytes += piece.length;
    if (bytes > bytesMax) {
      throw failure("invalid", `the request has more than ${bytesMax} bytes`);
    }
    pieces.push(piece);
  }
  return Buffer.concat(pieces).toString("utf8");
}
