/** One HTTP request to a registry: its certificates, proxies, time-outs, and what went wrong in the words of Go's client. */
import { createHash, X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { Readable } from "node:stream";
import {
  checkServerIdentity,
  createSecureContext,
  type DetailedPeerCertificate,
  rootCertificates,
  type SecureContext,
} from "node:tls";
import { Agent, buildConnector, type Dispatcher, ProxyAgent, request } from "undici";
import { failure, messageOf, type ShoalError } from "../../../lib/errors.ts";
import type { EndpointTls } from "../endpoints.ts";
import { connectMs, droppedBytesMax, redirectsMax, silenceMs, uploadSilenceMs } from "../limits.ts";
import { proxyFor } from "./proxy.ts";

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
  readonly signal: AbortSignal;
}
export interface Answer {
  readonly status: number;
  /** The value of a header, the first of several; null when it is not there. */
  header(name: string): string | null;
  headers(name: string): readonly string[];
  readonly body: AsyncIterable<Uint8Array>;
  /** For who does not read the body: the connection can be used again. */
  drop(): void;
}

/** Where Linux distributions keep the authorities that this machine trusts. */
const systemAuthorities = "/etc/ssl/certs/ca-certificates.crt";

export class Transport {
  readonly #agents = new Map<string, Dispatcher>();
  readonly #environment: Readonly<Record<string, string | undefined>>;

  constructor(environment: Readonly<Record<string, string | undefined>>) {
    this.#environment = environment;
  }

  /** Follows redirects, to other hosts without Authorization. Rejects "unavailable" when nobody answered. */
  async send(question: Question, tls: EndpointTls): Promise<Answer> {
    let { url, headers } = question;
    for (let redirects = 0; ; redirects++) {
      const answer = await this.#sendOnce({ ...question, url, headers }, tls);
      const location = answer.header("location");
      if (![301, 302, 303, 307, 308].includes(answer.status) || location === null) return answer;
      answer.drop();
      if (redirects === redirectsMax || !URL.canParse(location, url)) {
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
    const { method, url, headers, body = null, signal } = question;
    signal.throwIfAborted();
    const all = { "user-agent": "docker/28.2.2 (shoal)", ...headers };
    const options = { method, signal, dispatcher: this.#agentFor(new URL(url), tls) };
    const bytes = body === null || typeof body === "string" ? null : await body.open();
    try {
      const answer =
        body === null || typeof body === "string" || bytes === null
          ? await request(url, { ...options, headers: all, body: body as string | null })
          : await request(url, {
              ...options,
              headers: { ...all, "content-length": String(body.length) },
              body: Readable.from(bytes, { objectMode: false }),
              headersTimeout: uploadSilenceMs,
            });
      // Readers see the error where they read; without one it would end the process.
      answer.body.on("error", () => {});
      const values = (name: string) => [answer.headers[name] ?? []].flat();
      return {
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
    const times = { headersTimeout: silenceMs, bodyTimeout: silenceMs, connectTimeout: connectMs };
    const agent =
      proxy === null
        ? new Agent({ ...times, connect: connectorFor(tls) })
        : new ProxyAgent({ ...times, uri: proxy, requestTls: securityOf(tls) });
    this.#agents.set(key, agent);
    return agent;
  }
}

/** Authorities are read once somebody took the connection: without a way to the registry that would be for nothing. */
function connectorFor(tls: EndpointTls): buildConnector.connector {
  const plain = buildConnector({ timeout: connectMs });
  let secure: buildConnector.connector | null = null;
  return (options, callback) => {
    if (options.protocol !== "https:") return plain(options, callback);
    plain({ ...options, protocol: "http:", port: options.port || "443" }, (...outcome) => {
      const [error, httpSocket] = outcome;
      if (error !== null) return callback(error, null);
      secure ??= buildConnector(securityOf(tls));
      secure({ ...options, httpSocket }, callback);
    });
  };
}

function securityOf(tls: EndpointTls) {
  const { verify, swarmRoot } = tls;
  return {
    ...{ secureContext: contextOf(tls), rejectUnauthorized: verify, timeout: connectMs },
    ...(swarmRoot !== undefined && { checkServerIdentity: namesUnder(swarmRoot) }),
  };
}

/** Checks a server's name unless `root` certified it. */
function namesUnder(root: string): typeof checkServerIdentity {
  const { raw } = new X509Certificate(root);
  return (host, certificate) => {
    let issuer = (certificate as DetailedPeerCertificate).issuerCertificate;
    while (issuer !== undefined && !issuer.raw.equals(raw)) {
      if (issuer.issuerCertificate === issuer) break;
      issuer = issuer.issuerCertificate;
    }
    return issuer?.raw.equals(raw) ? undefined : checkServerIdentity(host, certificate);
  };
}

/** Reading all authorities takes a moment: once for everybody without certificates of their own. */
let usualContext: SecureContext | null = null;

function contextOf({ authorities, certificate, key, swarmRoot }: EndpointTls): SecureContext {
  const own = certificate === null || key === null ? {} : { cert: certificate, key };
  if (authorities.length === 0 && certificate === null && swarmRoot === undefined) {
    usualContext ??= createSecureContext({ ca: [...systemRoots()] });
    return usualContext;
  }
  const ca = [...systemRoots(), ...authorities, ...(swarmRoot === undefined ? [] : [swarmRoot])];
  return createSecureContext({ ca, ...own });
}

function systemRoots(): readonly string[] {
  try {
    return [readFileSync(systemAuthorities, "utf8")];
  } catch {
    // A machine without that file has the authorities that Node brings.
    return rootCertificates;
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
    case "UND_ERR_BODY_TIMEOUT":
      return `no byte came for ${silenceMs / 1000} s`;
    case "UNABLE_TO_VERIFY_LEAF_SIGNATURE":
    case "DEPTH_ZERO_SELF_SIGNED_CERT":
    case "SELF_SIGNED_CERT_IN_CHAIN":
    case "UNABLE_TO_GET_ISSUER_CERT_LOCALLY":
      return "tls: failed to verify certificate: x509: certificate signed by unknown authority";
    default:
      return messageOf(inner);
  }
}
