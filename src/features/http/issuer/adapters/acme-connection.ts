/**
 * Sends signed requests to an ACME server. acme-client signs them and retries rejected nonces. Its
 * own transport is replaced, because that has no deadline and repeats requests that create orders.
 */
import "reflect-metadata";
import HttpClient from "acme-client/src/http.js";
import { readText } from "../../../../io/http-client/read.ts";
import type { Method, Transport } from "../../../../io/http-client/transport.ts";
import { isUnknownAuthority } from "../../../../io/http-client/transport.ts";
import { systemTls } from "../../../../io/http-client/trust.ts";
import { after, type Clock, type InstantMs, monotonic } from "../../../../lib/clock.ts";
import { errorMessage } from "../../../../lib/errors.ts";
import { shoalVersion } from "../../../../lib/version.ts";
import type { AcmeSettings } from "../../model/settings.ts";
import { AttemptError } from "../attempt-error.ts";
import {
  nonceRetriesMax,
  outagePauseMs,
  requestMs,
  responseBytesMax,
  retryAfterMsMax,
} from "../limits.ts";

export type AcmeResponse = Awaited<ReturnType<HttpClient["request"]>>;

export type AcmeTransport = Pick<Transport, "send" | "close">;

export interface ConnectionOptions {
  readonly openTransport: () => AcmeTransport;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

interface Pause {
  readonly error: AttemptError;
  /** A time of the monotonic clock. */
  readonly until: InstantMs;
}

const detailLengthMax = 500;
const noncesMax = 16;

export class AcmeConnection extends HttpClient {
  /** The server's name, for messages. */
  readonly host: string;
  readonly #options: ConnectionOptions;
  readonly #transport: AcmeTransport;
  readonly #authorities: readonly string[];
  #nonces: string[] = [];
  #outage: Pause | null = null;
  /** Set when the account has reached its limit of new orders. */
  #orderLimit: Pause | null = null;

  constructor({ directory, caPem }: AcmeSettings, keyPem: string, options: ConnectionOptions) {
    super(directory, keyPem);
    this.maxBadNonceRetries = nonceRetriesMax;
    this.host = new URL(directory).host;
    this.#options = options;
    this.#transport = options.openTransport();
    this.#authorities = caPem === null ? [] : [caPem];
  }

  close(): Promise<void> {
    return this.#transport.close();
  }

  /** A payload of null reads the resource. Without `accountUrl`, the request has the public key. */
  async post(url: string, payload: unknown, accountUrl: string | null): Promise<AcmeResponse> {
    const response = await this.signedRequest(url, payload, { kid: accountUrl });
    if (response.status >= 400) throw this.#toError(response);
    return response;
  }

  /** Throws the last error while the server is down, so that waiting hosts do not all ask it. */
  checkAvailability(): void {
    this.#checkPause(this.#outage);
  }

  /** Like `checkAvailability`, for the limit of new orders. Renewals through ARI are exempt. */
  checkOrderLimit(): void {
    this.#checkPause(this.#orderLimit);
  }

  #checkPause(pause: Pause | null): void {
    const remainingMs = (pause?.until ?? 0) - monotonic(this.#options.clock).now();
    if (pause === null || remainingMs <= 0) return;
    const { kind, message, problem } = pause.error;
    const retryAfterMs = problem.retryAfterMs === null ? null : remainingMs;
    throw new AttemptError(kind, message, { ...problem, retryAfterMs });
  }

  override async getNonce(): Promise<string> {
    return this.#nonces.pop() ?? (await super.getNonce());
  }

  override async request(
    url: string,
    method: string,
    { data }: { data?: unknown } = {},
  ): Promise<AcmeResponse> {
    const response = await this.#send(url, method.toUpperCase() as Method, data);
    const error = response.status >= 400 ? this.#toError(response) : null;
    if (error?.problem.type === "badNonce") {
      this.#nonces = [];
      return response;
    }
    const nonce = response.headers["replay-nonce"];
    if (method === "post" && nonce) this.#nonces = [...this.#nonces, nonce].slice(-noncesMax);
    if (error === null) {
      if (method !== "get" || typeof response.data === "object") return response;
      // The library would keep such a page as the directory for a day.
      throw new AttemptError("outage", `${url} does not answer as an ACME server`);
    }
    // Other errors can concern one name only.
    if ([502, 503, 504].includes(response.status)) this.#outage = this.#toPause(error);
    if (error.kind === "limit" && /new orders/i.test(error.message)) {
      this.#orderLimit = this.#toPause(error);
    }
    throw error;
  }

  async #send(url: string, method: Method, data: unknown): Promise<AcmeResponse> {
    const { signal, clock } = this.#options;
    signal.throwIfAborted();
    const deadline = new AbortController();
    const abort = () => deadline.abort(new Error(`no answer within ${requestMs / 1000}s`));
    const cancel = clock.wakeAt(after(clock.now(), requestMs), abort);
    signal.addEventListener("abort", abort);
    try {
      const headers = {
        "user-agent": `shoal/${shoalVersion} node-acme-client`,
        ...(data !== undefined && { "content-type": "application/jose+json" }),
      };
      const body = data === undefined ? {} : { body: JSON.stringify(data) };
      const response = await this.#transport.send(
        { method, url, headers, ...body, signal: deadline.signal },
        { ...systemTls, authorities: this.#authorities },
      );
      const text = await readText(response.body, responseBytesMax, "reading the response");
      const names = ["replay-nonce", "location", "retry-after", "date", "link"];
      return {
        status: response.status,
        headers: Object.fromEntries(names.map((n) => [n, response.headers(n).join(", ") || null])),
        data: parseBody(text),
      };
    } catch (error) {
      const reason = errorMessage(error);
      const advice = isUnknownAuthority(error)
        ? "; name its root with `shoal swarm update --acme-ca-cert FILE`"
        : "";
      const message = `${this.host} is unreachable: ${reason}${advice}`;
      this.#outage = this.#toPause(new AttemptError("outage", message));
      throw this.#outage.error;
    } finally {
      cancel();
      signal.removeEventListener("abort", abort);
    }
  }

  #toPause(error: AttemptError): Pause {
    const pauseMs = Math.min(error.problem.retryAfterMs ?? outagePauseMs, retryAfterMsMax);
    return { error, until: after(monotonic(this.#options.clock).now(), pauseMs) };
  }

  #toError(response: AcmeResponse): AttemptError {
    const { status, data } = response;
    const { type, detail } = readProblem(data);
    const problem = { status, type, retryAfterMs: readRetryAfter(response, this.#options.clock) };
    const text = detail || `status ${status}`;
    if (status === 429 || type === "rateLimited") {
      return new AttemptError("limit", `${this.host} limits the rate: ${text}`, problem);
    }
    if (status >= 500 || type === "badNonce" || type === "orderNotReady") {
      return new AttemptError("outage", `${this.host} has failed: ${text}`, problem);
    }
    const kind = status === 404 || type === "accountDoesNotExist" ? "lost" : "refusal";
    return new AttemptError(kind, `${this.host} has refused the request: ${text}`, problem);
  }
}

function parseBody(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return text;
  }
}

/** Reads a problem document (RFC 7807). Its text is shown in terminals, so it is cleaned. */
export function readProblem(data: unknown): { readonly type: string; readonly detail: string } {
  const { type, detail } = Object(data) as Record<string, unknown>;
  const clean = (text: unknown) =>
    typeof text === "string" ? text.slice(0, detailLengthMax).replaceAll(/\p{Cc}+/gu, " ") : "";
  return { type: clean(type).replace(/^.*:/, ""), detail: clean(detail).trim() };
}

/** A date is compared with the server's own time, because the clocks may differ. */
export function readRetryAfter({ headers }: AcmeResponse, clock: Clock): number | null {
  const text = headers["retry-after"] ?? "";
  const serverNow = Date.parse(headers["date"] ?? "") || clock.now();
  const delayMs = /^\d{1,9}$/.test(text) ? Number(text) * 1000 : Date.parse(text) - serverNow;
  return delayMs > 0 ? delayMs : null;
}
