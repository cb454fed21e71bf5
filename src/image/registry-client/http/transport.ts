/** One HTTP request to a registry: its certificates, proxies, time-outs, and what went wrong in the words of Go's client. */
import { createHash } from "node:crypto";
import { Readable } from "node:stream";
import { Agent, buildConnector, type Dispatcher, ProxyAgent, request } from "undici";
import { failure, messageOf, type ShoalError } from "../../../lib/errors.ts";
import { maskCredentials } from "../../../lib/url-credentials.ts";
import type { EndpointTls } from "../endpoints.ts";
import {
  addressAttemptMs,
  connectMs,
  droppedBytesMax,
  redirectsMax,
  responseMs,
} from "../limits.ts";
import { type Environment, proxyFor } from "./proxy.ts";
import { systemTls, Trust } from "./trust.ts";

export type Method = "GET" | "HEAD" | "POST" | "PUT";
/** Bytes to send, asked for anew at each try. */
export interface Body {
  readonly length: number;
  open(): Promise<AsyncIterable<Uint8Array>>;
}
export interface Question {
  readonly method: Method;
  readonly url: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body?: string | Body;
  /** Returns the Authorization header for an origin. It is called for the URL and for the target of each redirect. */
  readonly authorization?: (origin: string) => string | null;
  /** The longest wait for the response, and for each part of its body. The default is `responseMs`. */
  readonly waitMs?: number;
  readonly redirectsMax?: number;
  readonly signal: AbortSignal;
}
export interface Answer {
  /** The origin that answered, after all redirects. */
  readonly origin: string;
  readonly status: number;
  /** The value of a header, the first of several; null when it is not there. */
  header(name: string): string | null;
  headers(name: string): readonly string[];
  readonly body: AsyncIterable<Uint8Array>;
  /** Discards the body, so that the connection can be reused. */
  drop(): void;
}

/** By default, Node abandons each address of a host but the last after 250 ms, which a distant server cannot meet. */
const socketOptions = { timeout: connectMs, autoSelectFamilyAttemptTimeout: addressAttemptMs };

export class Transport {
  readonly #agents = new Map<string, Dispatcher>();
  readonly #environment: Environment;
  readonly #trust: Trust;

  constructor(environment: Environment) {
    this.#environment = environment;
    this.#trust = new Trust(environment);
  }

  /** Follows redirects. An Authorization header never goes to another origin. Rejects "unavailable" without a response. */
  async send(question: Question, tls: EndpointTls): Promise<Answer> {
    let { url, headers } = question;
    for (let redirects = 0; ; redirects++) {
      const authorization = question.authorization?.(new URL(url).origin) ?? null;
      const all = authorization === null ? headers : { ...headers, authorization };
      const answer = await this.#sendOnce({ ...question, url, headers: all }, tls);
      const location = answer.header("location");
      if (![301, 302, 303, 307, 308].includes(answer.status) || location === null) return answer;
      answer.drop();
      if (redirects === (question.redirectsMax ?? redirectsMax) || !URL.canParse(location, url)) {
        throw failure("unavailable", `${shown(question)}: stopped after ${redirects} redirects`);
      }
      const next = new URL(location, url);
      if (next.origin !== new URL(url).origin) {
        const { authorization: _secret, ...others } = headers;
        headers = others;
      }
      url = next.href;
    }
  }

  async close(): Promise<void> {
    const agents = [...this.#agents.values()];
    this.#agents.clear();
    await Promise.all(agents.map((agent) => agent.destroy()));
  }

  async #sendOnce(question: Question, tls: EndpointTls): Promise<Answer> {
    const { method, url, headers, body = null, waitMs = responseMs, signal } = question;
    signal.throwIfAborted();
    const all = { "user-agent": "docker/28.2.2 (shoal)", ...headers };
    const dispatcher = this.#agentFor(new URL(url), tls);
    const options = { method, signal, dispatcher, headersTimeout: waitMs, bodyTimeout: waitMs };
    const bytes = body === null || typeof body === "string" ? null : await body.open();
    try {
      const answer =
        body === null || typeof body === "string" || bytes === null
          ? await request(url, { ...options, headers: all, body: body as string | null })
          : await request(url, {
              ...options,
              headers: { ...all, "content-length": String(body.length) },
              body: Readable.from(bytes, { objectMode: false }),
            });
      // Readers see the error where they read; without one it would end the process.
      answer.body.on("error", () => {});
      const values = (name: string) => [answer.headers[name] ?? []].flat();
      return {
        origin: new URL(url).origin,
        status: answer.statusCode,
        header: (name) => values(name)[0] ?? null,
        headers: values,
        body: answer.body,
        // A longer answer is cut, and its connection closed.
        drop: () => void answer.body.dump({ limit: droppedBytesMax }).catch(() => {}),
      };
    } catch (error) {
      signal.throwIfAborted();
      throw unreachable(question, error);
    }
  }

  #agentFor(url: URL, tls: EndpointTls): Dispatcher {
    const proxy = proxyFor(url, this.#environment);
    const key = createHash("sha256")
      .update(JSON.stringify([proxy, url.protocol === "https:" ? tls : null]))
      .digest("base64");
    const found = this.#agents.get(key);
    if (found !== undefined) return found;
    const agent =
      proxy === null
        ? new Agent({ connect: this.#connectorFor(tls) })
        : this.#proxyAgent(proxy, url.protocol === "https:" ? tls : null);
    this.#agents.set(key, agent);
    return agent;
  }

  #proxyAgent(proxy: string, tls: EndpointTls | null): Dispatcher {
    try {
      const isSecure = new URL(proxy).protocol === "https:";
      return new ProxyAgent({
        uri: proxy,
        // Proxies such as Squid allow CONNECT only to port 443, so HTTP requests are not tunneled.
        proxyTunnel: false,
        proxyTls: { ...socketOptions, ...(isSecure && this.#trust.optionsFor(systemTls)) },
        requestTls: { timeout: connectMs, ...(tls !== null && this.#trust.optionsFor(tls)) },
      });
    } catch (error) {
      throw failure("invalid", `using the proxy ${maskCredentials(proxy)}: ${messageOf(error)}`);
    }
  }

  /** Reads the authorities only after a TCP connection succeeds, which spares a node without internet access the work. */
  #connectorFor(tls: EndpointTls): buildConnector.connector {
    const plain = buildConnector(socketOptions);
    let secure: buildConnector.connector | null = null;
    return (options, callback) => {
      if (options.protocol !== "https:") return plain(options, callback);
      plain({ ...options, protocol: "http:", port: options.port || "443" }, (...outcome) => {
        const [error, httpSocket] = outcome;
        if (error !== null) return callback(error, null);
        try {
          secure ??= buildConnector({ timeout: connectMs, ...this.#trust.optionsFor(tls) });
        } catch (cause) {
          httpSocket.destroy();
          return callback(new Error(`loading the TLS certificates: ${messageOf(cause)}`), null);
        }
        secure({ ...options, httpSocket }, callback);
      });
    };
  }
}

/** `Get "https://host/v2/"`, as Go names a request that failed; a query may hold secrets and is left out. */
export function shown({ method, url }: Pick<Question, "method" | "url">): string {
  const { origin, pathname } = new URL(url);
  return `${method.charAt(0)}${method.slice(1).toLowerCase()} "${origin}${pathname}"`;
}

/** The failure of a request that had no answer. */
export function unreachable(
  question: Pick<Question, "method" | "url">,
  error: unknown,
): ShoalError {
  return failure("unavailable", `${shown(question)}: ${reasonOf(question.url, error)}`, error);
}

function reasonOf(url: string, error: unknown): string {
  const inner = error instanceof AggregateError ? error.errors[0] : error;
  const { code } = inner as NodeJS.ErrnoException;
  const { hostname, port, protocol } = new URL(url);
  const { address, port: usedPort } = inner as { address?: string; port?: number };
  const at = `${address ?? hostname}:${usedPort ?? (port || (protocol === "https:" ? 443 : 80))}`;
  switch (code) {
    case "ECONNREFUSED":
      return `dial tcp ${at}: connect: connection refused`;
    case "EHOSTUNREACH":
      return `dial tcp ${at}: connect: no route to host`;
    case "ENETUNREACH":
      return `dial tcp ${at}: connect: network is unreachable`;
    case "ENOTFOUND":
      return `dial tcp: lookup ${hostname}: no such host`;
    case "EAI_AGAIN":
      return `dial tcp: lookup ${hostname}: Temporary failure in name resolution`;
    case "UND_ERR_CONNECT_TIMEOUT":
      return `dial tcp ${at}: i/o timeout`;
    case "UND_ERR_HEADERS_TIMEOUT":
      return "timeout awaiting response headers";
    case "UND_ERR_BODY_TIMEOUT":
      return "timeout awaiting the response body";
    case "UNABLE_TO_VERIFY_LEAF_SIGNATURE":
    case "DEPTH_ZERO_SELF_SIGNED_CERT":
    case "SELF_SIGNED_CERT_IN_CHAIN":
    case "UNABLE_TO_GET_ISSUER_CERT":
    case "UNABLE_TO_GET_ISSUER_CERT_LOCALLY":
      return "tls: failed to verify certificate: x509: certificate signed by unknown authority";
    default:
      return messageOf(inner);
  }
}
