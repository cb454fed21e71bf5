/**
 * Sends HTTP requests. Handles certificates, proxies and timeouts, and words errors
 * as Go's HTTP client does.
 */

import { createHash } from "node:crypto";
import { Readable } from "node:stream";
import { Agent, buildConnector, type Dispatcher, ProxyAgent, request } from "undici";
import { abortable } from "../../lib/abortable.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import { bracketHost } from "../../lib/host-port.ts";
import { maskCredentials } from "../../lib/url-credentials.ts";
import {
  addressAttemptMs,
  connectMs,
  droppedBytesMax,
  redirectsMax,
  responseMs,
} from "./limits.ts";
import { type Environment, proxyFor } from "./proxy.ts";
import { type EndpointTls, systemTls, TrustStore } from "./trust.ts";

export type Method = "GET" | "HEAD" | "POST" | "PUT";
/** A request body that is reopened for each attempt. */
export interface Body {
  readonly length: number;
  open(): Promise<AsyncIterable<Uint8Array>>;
}
export interface HttpRequest {
  readonly method: Method;
  readonly url: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body?: string | Body;
  /** Returns the Authorization header for an origin. It is called for the URL and for the target of each redirect. */
  readonly authorization?: (origin: string) => string | null;
  /**
   * The timeout for the response headers and for each chunk of the body. The default is
   * `responseMs`.
   */
  readonly waitMs?: number;
  readonly redirectsMax?: number;
  readonly signal: AbortSignal;
}
export interface HttpResponse {
  /** The origin that responded, after all redirects. */
  readonly origin: string;
  readonly status: number;
  /** Returns the first value of a header, or null if it is absent. */
  header(name: string): string | null;
  headers(name: string): readonly string[];
  readonly body: AsyncIterable<Uint8Array>;
  /** Discards the body, so that the connection can be reused. */
  discardBody(): void;
}

/**
 * By default, Node gives up on every address of a host except the last after 250 ms, which is too
 * short for a distant server.
 */
const socketOptions = { timeout: connectMs, autoSelectFamilyAttemptTimeout: addressAttemptMs };

const localAddress = /^((::ffff:)?(127|169\.254)\.|::1$|fe[89ab]\w:)/i;

export class Transport {
  readonly #agents = new Map<string, Dispatcher>();
  readonly #environment: Environment;
  readonly #trust: TrustStore;
  readonly #refusesLocal: boolean;

  /** With `refusesLocal`, it sends nothing to a loopback or link-local address. */
  constructor(environment: Environment, refusesLocal = false) {
    this.#refusesLocal = refusesLocal;
    this.#environment = environment;
    this.#trust = new TrustStore(environment);
  }

  /**
   * Sends a request and follows redirects. An Authorization header is never forwarded to another
   * origin. Rejects with "unavailable" if there is no response.
   */
  async send(httpRequest: HttpRequest, tls: EndpointTls): Promise<HttpResponse> {
    let { url, headers } = httpRequest;
    for (let redirects = 0; ; redirects++) {
      const authorization = httpRequest.authorization?.(new URL(url).origin) ?? null;
      const allHeaders = authorization === null ? headers : { ...headers, authorization };
      const response = await this.#sendOnce({ ...httpRequest, url, headers: allHeaders }, tls);
      const location = response.header("location");
      if (![301, 302, 303, 307, 308].includes(response.status) || location === null)
        return response;
      response.discardBody();
      if (
        redirects === (httpRequest.redirectsMax ?? redirectsMax) ||
        !URL.canParse(location, url)
      ) {
        throw failure(
          "unavailable",
          `${describeRequest(httpRequest)}: stopped after ${redirects} redirects`,
        );
      }
      const redirectUrl = new URL(location, url);
      if (redirectUrl.origin !== new URL(url).origin) {
        const { authorization: _secret, ...otherHeaders } = headers;
        headers = otherHeaders;
      }
      url = redirectUrl.href;
    }
  }

  async close(): Promise<void> {
    const agents = [...this.#agents.values()];
    this.#agents.clear();
    await Promise.all(agents.map((agent) => agent.destroy()));
  }

  async #sendOnce(httpRequest: HttpRequest, tls: EndpointTls): Promise<HttpResponse> {
    const { method, url, headers, body = null, waitMs = responseMs, signal } = httpRequest;
    signal.throwIfAborted();
    const allHeaders = { "user-agent": "docker/28.2.2 (shoal)", ...headers };
    const dispatcher = this.#agentFor(new URL(url), tls);
    const options = { method, signal, dispatcher, headersTimeout: waitMs, bodyTimeout: waitMs };
    const bytes = body === null || typeof body === "string" ? null : await body.open();
    try {
      const pending =
        body === null || typeof body === "string" || bytes === null
          ? request(url, { ...options, headers: allHeaders, body: body as string | null })
          : request(url, {
              ...options,
              headers: { ...allHeaders, "content-length": String(body.length) },
              body: Readable.from(bytes, { objectMode: false }),
            });
      // undici ignores the signal until it has connected.
      const response = await abortable(pending.then(ignoreBodyErrors), signal);
      const values = (name: string) => [response.headers[name] ?? []].flat();
      return {
        origin: new URL(url).origin,
        status: response.statusCode,
        header: (name) => values(name)[0] ?? null,
        headers: values,
        body: response.body,
        // If the body exceeds the limit, the connection is closed instead.
        discardBody: () => void response.body.dump({ limit: droppedBytesMax }).catch(() => {}),
      };
    } catch (error) {
      signal.throwIfAborted();
      throw connectionError(httpRequest, error);
    }
  }

  #agentFor(url: URL, tls: EndpointTls): Dispatcher {
    const proxy = proxyFor(url, this.#environment);
    const key = createHash("sha256")
      .update(JSON.stringify([proxy, url.protocol === "https:" ? tls : null]))
      .digest("base64");
    const cachedAgent = this.#agents.get(key);
    if (cachedAgent !== undefined) return cachedAgent;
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
      throw failure("invalid", `using the proxy ${maskCredentials(proxy)}: ${errorMessage(error)}`);
    }
  }

  /**
   * Creates a connector that loads the CA certificates only after a TCP connection succeeds. A node
   * without internet access therefore never loads them.
   */
  #connectorFor(tls: EndpointTls): buildConnector.connector {
    const connectAnywhere = buildConnector(socketOptions);
    const connectTcp = this.#refusesLocal ? refuseLocal(connectAnywhere) : connectAnywhere;
    let connectTls: buildConnector.connector | null = null;
    return (options, callback) => {
      if (options.protocol !== "https:") return connectTcp(options, callback);
      connectTcp({ ...options, protocol: "http:", port: options.port || "443" }, (...outcome) => {
        const [error, httpSocket] = outcome;
        if (error !== null) return callback(error, null);
        try {
          connectTls ??= buildConnector({ timeout: connectMs, ...this.#trust.optionsFor(tls) });
        } catch (cause) {
          httpSocket.destroy();
          return callback(new Error(`loading the TLS certificates: ${errorMessage(cause)}`), null);
        }
        connectTls({ ...options, httpSocket }, callback);
      });
    };
  }
}

/** It checks the connected socket, because a name can resolve differently each time. */
function refuseLocal(connect: buildConnector.connector): buildConnector.connector {
  return (options, callback) =>
    connect(options, (...outcome) => {
      const [error, socket] = outcome;
      if (error !== null) return callback(error, null);
      if (!localAddress.test(socket.remoteAddress ?? "::1")) return callback(null, socket);
      socket.destroy();
      const reason = "a loopback or link-local address requires the grant host-network";
      callback(new Error(reason), null);
    });
}

/**
 * Formats a request as Go does in errors: `Get "https://host/v2/"`. The query is omitted because it
 * may contain secrets.
 */
export function describeRequest({ method, url }: Pick<HttpRequest, "method" | "url">): string {
  const { origin, pathname } = new URL(url);
  return `${method.charAt(0)}${method.slice(1).toLowerCase()} "${origin}${pathname}"`;
}

/** Creates the error for a request that got no response. */
export function connectionError(
  httpRequest: Pick<HttpRequest, "method" | "url">,
  error: unknown,
): ShoalError {
  return failure(
    "unavailable",
    `${describeRequest(httpRequest)}: ${describeNetworkError(httpRequest.url, error)}`,
    error,
  );
}

/** Returns the system's error codes for all addresses that a failed request has tried. */
export function listConnectionErrors(error: unknown): readonly string[] {
  if (error instanceof AggregateError) return error.errors.flatMap(listConnectionErrors);
  if (error instanceof ShoalError) return listConnectionErrors(error.cause);
  const code = (error as NodeJS.ErrnoException | null | undefined)?.code;
  return code === undefined ? [] : [code];
}

const unknownAuthorityCodes = [
  "UNABLE_TO_VERIFY_LEAF_SIGNATURE",
  "DEPTH_ZERO_SELF_SIGNED_CERT",
  "SELF_SIGNED_CERT_IN_CHAIN",
  "UNABLE_TO_GET_ISSUER_CERT",
  "UNABLE_TO_GET_ISSUER_CERT_LOCALLY",
];

/** Returns true if a request has failed because no trusted root has signed the server's certificate. */
export function isUnknownAuthority(error: unknown): boolean {
  return listConnectionErrors(error).some((code) => unknownAuthorityCodes.includes(code));
}

function describeNetworkError(url: string, error: unknown): string {
  const cause = error instanceof AggregateError ? error.errors[0] : error;
  const { code } = cause as NodeJS.ErrnoException;
  const { hostname, port, protocol } = new URL(url);
  const { address, port: usedPort } = cause as { address?: string; port?: number };
  const hostAndPort = `${address === undefined ? hostname : bracketHost(address)}:${usedPort ?? (port || (protocol === "https:" ? 443 : 80))}`;
  if (isUnknownAuthority(cause))
    return "tls: failed to verify certificate: x509: certificate signed by unknown authority";
  switch (code) {
    case "ECONNREFUSED":
      return `dial tcp ${hostAndPort}: connect: connection refused`;
    case "EHOSTUNREACH":
      return `dial tcp ${hostAndPort}: connect: no route to host`;
    case "ENETUNREACH":
      return `dial tcp ${hostAndPort}: connect: network is unreachable`;
    case "ENOTFOUND":
      return `dial tcp: lookup ${hostname}: no such host`;
    case "EAI_AGAIN":
      return `dial tcp: lookup ${hostname}: Temporary failure in name resolution`;
    case "UND_ERR_CONNECT_TIMEOUT":
      return `dial tcp ${hostAndPort}: i/o timeout`;
    case "UND_ERR_HEADERS_TIMEOUT":
      return "timeout awaiting response headers";
    case "UND_ERR_BODY_TIMEOUT":
      return "timeout awaiting the response body";
    default:
      return errorMessage(cause);
  }
}

/**
 * A stream error is reported to the code that reads the body. Without this listener, it would also
 * crash the process.
 */
function ignoreBodyErrors(response: Dispatcher.ResponseData): Dispatcher.ResponseData {
  response.body.on("error", () => {});
  return response;
}
