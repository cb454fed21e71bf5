/**
 * A client for the registry HTTP API (distribution-spec). Handles endpoint fallback, authentication
 * and retries.
 */

import { Downloader } from "../../io/http-client/download.ts";
import {
  type Body,
  type HttpResponse,
  type Method,
  Transport,
} from "../../io/http-client/transport.ts";
import { after, type Clock, type InstantMs } from "../../lib/clock.ts";
import { failure, ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { Random } from "../../lib/random.ts";
import type { RegistryCredentials } from "../../model/registry.ts";
import { type Access, Authorizations, type OriginChallenge } from "./authorization.ts";
import { type Challenge, parseChallenges } from "./challenge.ts";
import { type Endpoint, type RegistrySettings, resolveEndpoints } from "./endpoints.ts";
import { RateLimited, retryAfterMs } from "./errors.ts";
import {
  attemptsMax,
  blobWaitFactorMax,
  blobWaitMs,
  challengesMax,
  mirrorResponseMs,
  retryJitterMs,
  unreachableMs,
} from "./limits.ts";
import type { ManifestCache } from "./manifest-cache.ts";
import { RateLimits } from "./rate-limits.ts";

export interface RegistryClientOptions {
  readonly settings: RegistrySettings;
  /**
   * The environment, which supplies HTTP_PROXY, HTTPS_PROXY, NO_PROXY, SSL_CERT_FILE, SSL_CERT_DIR
   * and NODE_EXTRA_CA_CERTS.
   */
  readonly environment: Readonly<Record<string, string | undefined>>;
  readonly clock: Clock;
  readonly random: Random;
  readonly log?: Pick<Log, "info" | "warn">;
  readonly manifests?: ManifestCache;
  /** Overrides the default `blobWaitMs` timeout. */
  readonly blobWaitMs?: number;
}
export interface RegistryRequest {
  readonly method: Method;
  /** The path after the endpoint's base URL, starting with `/v2/`. */
  readonly path: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Body;
  /** The response timeout, if it differs from the default. */
  readonly waitMs?: number;
  /** The registry's domain, if the request counts toward its limit of pulls. */
  readonly countsFor?: string;
  /** Called before the client waits, as a response with status 429 has asked it to. */
  readonly onRateLimit?: () => void;
  readonly signal: AbortSignal;
}
/** A response and the endpoint that sent it. */
export interface EndpointResponse {
  readonly response: HttpResponse;
  readonly endpoint: Endpoint;
}

export class RegistryClient {
  /** Downloads files from web servers, using the same connections, proxies and CA certificates. */
  readonly downloader: Downloader;
  readonly manifests: ManifestCache | null;
  readonly #rateLimits: RateLimits;
  readonly #options: RegistryClientOptions;
  readonly #transport: Transport;
  readonly #authorizations: Authorizations;
  /** Hosts that have responded over TLS. The client never falls back to plain HTTP for them. */
  readonly #tlsHosts = new Set<string>();
  /** Domains that did not respond, and the time until which each is considered unreachable. */
  readonly #unreachableUntil = new Map<string, InstantMs>();

  constructor(options: RegistryClientOptions) {
    this.#options = options;
    this.manifests = options.manifests ?? null;
    this.#rateLimits = new RateLimits(options.clock);
    this.#transport = new Transport(options.environment);
    this.downloader = new Downloader(this.#transport, options.environment);
    this.#authorizations = new Authorizations(this.#transport, options.clock);
  }

  endpoints(domain: string): Promise<readonly Endpoint[]> {
    return resolveEndpoints(domain, this.#options.settings);
  }

  /**
   * Returns how long the given attempt, starting at 1, waits for the registry to send or store a
   * blob.
   */
  blobWaitMs(attempt: number): number {
    return (this.#options.blobWaitMs ?? blobWaitMs) * Math.min(attempt, blobWaitFactorMax);
  }

  /** Records that a registry did not respond in time. */
  markUnreachable(domain: string): void {
    const { clock } = this.#options;
    this.#unreachableUntil.set(domain, after(clock.now(), unreachableMs));
  }

  /**
   * Returns true if the registry recently failed to respond. A caller that does not depend on the
   * registry can then skip it and avoid another timeout.
   */
  isUnreachable(domain: string): boolean {
    const unreachableUntil = this.#unreachableUntil.get(domain);
    if (unreachableUntil === undefined) return false;
    if (this.#options.clock.now() < unreachableUntil) return true;
    this.#unreachableUntil.delete(domain);
    return false;
  }

  close(): Promise<void> {
    return this.#transport.close();
  }

  /**
   * Tries the endpoints in order until one responds. If a mirror responds with an error, the next
   * endpoint is tried. An error response from the registry itself is returned.
   */
  async send(
    endpoints: readonly Endpoint[],
    request: RegistryRequest,
    access: Omit<Access, "endpoint">,
  ): Promise<EndpointResponse> {
    let lastError: unknown = failure("unavailable", `${request.path}: no usable endpoint`);
    for (const endpoint of endpoints) {
      const { host, protocol } = new URL(endpoint.base);
      if (protocol === "http:" && this.#tlsHosts.has(host)) continue;
      // Never send the user's credentials to a mirror, which has a different operator.
      const credentials = endpoint.isMirror ? (endpoint.credentials ?? null) : access.credentials;
      const withTimeout = endpoint.isMirror ? { waitMs: mirrorResponseMs, ...request } : request;
      const fullAccess = { ...access, credentials, endpoint };
      const countsFor = endpoint.isMirror ? undefined : request.countsFor;
      if (countsFor !== undefined && this.#rateLimits.isPaused(fullAccess)) {
        throw new RateLimited(countsFor);
      }
      try {
        const response = await this.#sendWithRetry(withTimeout, fullAccess);
        if (countsFor !== undefined) this.#rateLimits.noteStatus(fullAccess, response.status);
        if (protocol === "https:") this.#tlsHosts.add(host);
        if (response.status < 400 || !endpoint.isMirror) return { response, endpoint };
        response.discardBody();
        lastError = failure("unavailable", `${endpoint.base}: HTTP status ${response.status}`);
        this.#logSkipped(
          endpoint,
          request,
          `HTTP status ${response.status}`,
          response.status === 404,
        );
      } catch (error) {
        request.signal.throwIfAborted();
        if (!(error instanceof ShoalError)) throw error;
        if (error.code !== "unavailable" && !endpoint.isMirror) throw error;
        if (endpoint.isMirror) this.#logSkipped(endpoint, request, error.message, false);
        lastError = error;
      }
    }
    throw lastError;
  }

  /**
   * Validates `credentials` with a registry. Returns the identity token that replaces the password,
   * or "" if none was issued.
   */
  async login(
    domain: string,
    credentials: RegistryCredentials,
    signal: AbortSignal,
  ): Promise<string> {
    const endpoints = (await this.endpoints(domain)).filter(({ isMirror }) => !isMirror);
    const access = { credentials, scope: "" };
    const request = { method: "GET", path: "/v2/", signal } as const;
    const { response, endpoint } = await this.send(endpoints, request, access);
    response.discardBody();
    if (response.status >= 400) {
      throw failure(
        response.status >= 500 ? "unavailable" : "unauthorized",
        `login attempt to ${endpoint.base}/v2/ failed with status: ${response.status} ${response.status === 401 ? "Unauthorized" : ""}`.trim(),
      );
    }
    return this.#authorizations.identityToken({ ...access, endpoint }, response.origin);
  }

  #logSkipped(
    { base }: Endpoint,
    { path }: RegistryRequest,
    error: string,
    isExpected: boolean,
  ): void {
    const level = isExpected ? "info" : "warn";
    this.#options.log?.[level]({ mirror: base, path, error }, "skipping a registry mirror");
  }

  /** Sends the request, and retries after a 429 or 503 response with a Retry-After header. */
  async #sendWithRetry(request: RegistryRequest, access: Access): Promise<HttpResponse> {
    const { clock, random } = this.#options;
    for (let attempt = 1; ; attempt++) {
      const response = await this.#sendAuthorized(request, access);
      const isBusy = response.status === 429 || response.status === 503;
      const waitMs = isBusy ? retryAfterMs(response.header("retry-after"), clock.now()) : null;
      if (waitMs === null || attempt === attemptsMax) return response;
      response.discardBody();
      if (response.status === 429) request.onRateLimit?.();
      await sleep(clock, waitMs + random.below(retryJitterMs), request.signal);
    }
  }

  /**
   * Sends the request, and responds to at most one authentication challenge per origin that it is
   * redirected to.
   */
  async #sendAuthorized(request: RegistryRequest, access: Access): Promise<HttpResponse> {
    const {
      path,
      headers = {},
      countsFor: _domain,
      onRateLimit: _callback,
      ...otherFields
    } = request;
    const { base, tls } = access.endpoint;
    const authorization = (origin: string) => this.#authorizations.cachedHeader(access, origin);
    const transportRequest = { ...otherFields, url: `${base}${path}`, headers, authorization };
    const challengedOrigins = new Set<string>();
    for (;;) {
      const response = await this.#transport.send(transportRequest, tls);
      if (challengedOrigins.has(response.origin) || challengedOrigins.size === challengesMax)
        return response;
      const challenge = await this.#findChallenge(response, access, request.signal);
      if (challenge === null) return response;
      response.discardBody();
      challengedOrigins.add(response.origin);
      await this.#authorizations.authorize(access, challenge, request.signal);
    }
  }

  /** Returns the authentication challenge to respond to, or null if the response is final. */
  async #findChallenge(
    response: HttpResponse,
    access: Access,
    signal: AbortSignal,
  ): Promise<OriginChallenge | null> {
    const { origin, status } = response;
    const { endpoint, credentials } = access;
    const isEndpoint = origin === new URL(endpoint.base).origin;
    const isDowngrade = endpoint.base.startsWith("https:") && !origin.startsWith("https:");
    const mayLogIn = credentials !== null && !isDowngrade;
    if (status === 401) {
      const challenges = readChallenges(response);
      if (challenges.length === 0) return null;
      // Trust another origin only if /v2/ redirects to it, as it does when the endpoint is a
      // gateway to the real registry. A host that only stores blobs must not receive the password.
      const isTrusted =
        isEndpoint || (mayLogIn && (await this.#ping(endpoint, signal))?.origin === origin);
      return { origin, challenges, isTrusted };
    }
    // Some registries challenge only at /v2/, and hide their repositories from anonymous requests.
    const mayBeHidden = status === 403 || status === 404;
    if (!mayBeHidden || !mayLogIn || this.#authorizations.cachedHeader(access, origin) !== null)
      return null;
    const ping = await this.#ping(endpoint, signal);
    if (ping?.status !== 401 || ping.origin !== origin) return null;
    const challenges = readChallenges(ping);
    return challenges.length === 0 ? null : { origin, challenges, isTrusted: true };
  }

  /** Requests /v2/ anonymously. Returns null if there is no response. */
  async #ping({ base, tls }: Endpoint, signal: AbortSignal): Promise<HttpResponse | null> {
    try {
      const request = { method: "GET", url: `${base}/v2/`, headers: {}, signal } as const;
      const response = await this.#transport.send(request, tls);
      response.discardBody();
      return response;
    } catch (error) {
      if (signal.aborted || !(error instanceof ShoalError)) throw error;
      return null;
    }
  }
}

function readChallenges(response: HttpResponse): readonly Challenge[] {
  return parseChallenges(response.headers("www-authenticate"));
}

/** Sleeps for `ms`. Rejects if the signal is aborted. */
async function sleep(clock: Clock, ms: number, signal: AbortSignal): Promise<void> {
  const cleanup = new AbortController();
  let cancelTimer = () => {};
  await new Promise<void>((resolve) => {
    signal.addEventListener("abort", () => resolve(), { signal: cleanup.signal });
    cancelTimer = clock.wakeAt(after(clock.now(), ms), resolve);
    if (signal.aborted) resolve();
  });
  cleanup.abort();
  cancelTimer();
  signal.throwIfAborted();
}
