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
  type ServerResponse,
} from "node:http";
import { createServer as createTlsServer } from "node:https";
import { join } from "node:path";
import type { Backend } from "../api/backend.ts";
import { after, type Clock } from "../lib/clock.ts";
import { failure, messageOf, ShoalError, statusOf } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import { isAllowed } from "./allowed.ts";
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
import { linkMs, SignIn, sessionMs } from "./sign-in.ts";
import { planOf, readSource } from "./stack-plan.ts";

export interface DashboardOptions {
  readonly host: string;
  readonly port: number;
  /** PEM texts; null: plain HTTP. */
  readonly tls: { readonly cert: string; readonly key: string } | null;
  readonly backend: Backend;
  /** Answers requests to the Engine API. */
  readonly engineApi: RequestListener;
  /** Reads stack files. Throws ShoalError("invalid"). */
  readonly readYaml: (text: string) => unknown;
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
  await new Promise<void>((resolve, reject) => {
    server.once("listening", resolve);
    server.on("error", (error) => {
      if (server.listening) log.error({ error }, "the dashboard could not accept a connection");
      reject(
        failure(
          "unavailable",
          `cannot listen on ${host}:${port} for the dashboard: ${messageOf(error)}`,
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
  response.writeHead(isKnown ? statusOf(error.code) : 500, { "content-type": "application/json" });
  response.end(JSON.stringify({ message: messageOf(error) }));
}

class Site {
  readonly #options: DashboardOptions;
  readonly #signIn = new SignIn();
  readonly #feed: Feed;
  readonly #viewers = new Set<ServerResponse>();

  constructor(options: DashboardOptions) {
    this.#options = options;
    this.#feed = new Feed(options.backend, options.clock);
  }

  close(): void {
    for (const viewer of this.#viewers) viewer.end();
  }

  async link(): Promise<string> {
    const { host, backend, clock } = this.#options;
    const { nodeId, nodeAddress } = backend.system.swarm();
    const secret = `${await this.#secret()} ${nodeId}`;
    const shown = host === "0.0.0.0" || host === "::" ? nodeAddress || "127.0.0.1" : host;
    return `${this.#origin(shown)}/#${this.#signIn.issue("link", secret, clock.now(), linkMs)}`;
  }

  async answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const [path = "/"] = (request.url ?? "/").split("?");
    const method = request.method ?? "GET";
    response.setHeader("x-content-type-options", "nosniff");
    response.setHeader("referrer-policy", "no-referrer");
    if (method === "GET" && !path.startsWith("/api/") && path !== "/stream") {
      return await this.#file(path, response);
    }
    requireOwnPage(request, method);
    if (method === "POST" && path === "/sign-in") return await this.#enter(request, response);
    if (!(await this.#isSignedIn(request))) {
      throw failure(
        "unauthorized",
        "not signed in: run `shoal dashboard` on a manager and open its link",
      );
    }
    if (method === "POST" && path === "/stack") {
      const source = readSource(await smallBody(request, stackBytesMax));
      const plan = planOf(source, this.#options.readYaml);
      response.writeHead(200, { "content-type": "application/json" });
      return void response.end(JSON.stringify(plan));
    }
    if (method === "GET" && path === "/stream") return this.#stream(request, response);
    if (path.startsWith("/api/") && isAllowed(method, path.slice("/api".length))) {
      request.url = (request.url ?? "").slice("/api".length);
      return this.#options.engineApi(request, response);
    }
    throw failure("not-found", `${method} ${path} is nothing that the dashboard has`);
  }

  /** Signed texts hold as long as the managers' join token: who changes that signs everybody out. */
  async #secret(): Promise<string> {
    return (await this.#options.backend.swarm.inspect()).joinTokens.manager;
  }

  #origin(host: string): string {
    const { tls, port } = this.#options;
    return `${tls === null ? "http" : "https"}://${host.includes(":") ? `[${host}]` : host}:${port}`;
  }

  /** Browsers keep one jar for all ports of a host. */
  #cookieName(): string {
    return `shoal-${this.#options.port}`;
  }

  async #isSignedIn(request: IncomingMessage): Promise<boolean> {
    const name = this.#cookieName();
    const cookie = (request.headers.cookie ?? "")
      .split(/; */)
      .find((one) => one.startsWith(`${name}=`))
      ?.slice(name.length + 1);
    if (cookie === undefined) return false;
    return this.#signIn.isValid("session", cookie, await this.#secret(), this.#options.clock.now());
  }

  async #enter(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { backend, clock, tls } = this.#options;
    const secret = await this.#secret();
    const link = await smallBody(request, signInBytesMax);
    const now = clock.now();
    const isLink = this.#signIn.isValid(
      "link",
      link,
      `${secret} ${backend.system.swarm().nodeId}`,
      now,
    );
    // A page that is open goes on with its session; the cookie is made anew.
    if (!isLink && !(link === "" && (await this.#isSignedIn(request)))) {
      throw failure(
        "unauthorized",
        "this sign-in link was used before or has expired: run `shoal dashboard` for a new one",
      );
    }
    const session = this.#signIn.issue("session", secret, now, sessionMs);
    response.writeHead(204, {
      "set-cookie": `${this.#cookieName()}=${session}; Path=/; HttpOnly; SameSite=Strict; Max-Age=${sessionMs / 1000}${tls === null ? "" : "; Secure"}`,
    });
    response.end();
  }

  async #file(path: string, response: ServerResponse): Promise<void> {
    const name = path === "/" ? "index.html" : path.slice(1);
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

  #stream(request: IncomingMessage, response: ServerResponse): void {
    if (this.#viewers.size >= viewersMax) {
      throw failure("unavailable", `${viewersMax} browsers watch already; close one`);
    }
    const { clock } = this.#options;
    this.#viewers.add(response);
    const isPacked = /\bgzip\b/.test(String(request.headers["accept-encoding"] ?? ""));
    response.writeHead(200, {
      ...{ "content-type": "text/event-stream", "cache-control": "no-store" },
      ...(isPacked && { "content-encoding": "gzip" }),
    });
    if (isPacked) response.write(gzipHead);
    const send = (message: Message) => {
      if (response.writableLength > unsentBytesMax) response.destroy();
      else response.write(isPacked ? message.packed : message.text);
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
      this.#links().then(
        (links) => send(new Message(`data: ${JSON.stringify({ kind: "managers", links })}\n\n`)),
        () => {},
      );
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
  async #links(): Promise<readonly string[]> {
    const secret = await this.#secret();
    const now = this.#options.clock.now();
    return this.#others().map(
      ({ nodeId, address }) =>
        `${this.#origin(address)}/#${this.#signIn.issue("link", `${secret} ${nodeId}`, now, linkMs)}`,
    );
  }
}

/** Refuses requests that another site's page had a browser send. */
function requireOwnPage(request: IncomingMessage, method: string): void {
  const { origin, host, "sec-fetch-site": site } = request.headers;
  const isOwn =
    origin === undefined ? method === "GET" : URL.canParse(origin) && new URL(origin).host === host;
  if (isOwn && (site === undefined || site === "same-origin" || site === "none")) return;
  throw failure(
    "forbidden",
    "the dashboard answers its own page only, and this request came from another site",
  );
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
