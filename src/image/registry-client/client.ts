/** Registries by their HTTP API (distribution-spec): which endpoint answers, and what it wants to see first. */
import { after, type Clock, type InstantMs } from "../../lib/clock.ts";
import { failure, ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { Random } from "../../lib/random.ts";
import type { RegistryCredentials } from "../../model/registry.ts";
import { type Endpoint, endpointsOf, type RegistrySettings } from "./endpoints.ts";
import { type Access, Authorizations, type Demand } from "./http/authorization.ts";
import { type Challenge, parseChallenges } from "./http/challenge.ts";
import { Downloader } from "./http/download.ts";
import { type Answer, type Body, type Method, Transport } from "./http/transport.ts";
import {
  attemptsMax,
  awayMs,
  blobWaitFactorMax,
  blobWaitMs,
  challengesMax,
  mirrorResponseMs,
  retryChanceMs,
} from "./limits.ts";
import { retryAfterMs } from "./refusal.ts";

export interface RegistryClientOptions {
  readonly settings: RegistrySettings;
  /** HTTP_PROXY, HTTPS_PROXY and NO_PROXY; SSL_CERT_FILE, SSL_CERT_DIR and NODE_EXTRA_CA_CERTS. */
  readonly environment: Readonly<Record<string, string | undefined>>;
  readonly clock: Clock;
  readonly random: Random;
  readonly log?: Pick<Log, "info" | "warn">;
  /** Overrides the limit of the same name. */
  readonly blobWaitMs?: number;
}
export interface Question {
  readonly method: Method;
  /** Behind the endpoint's base: `/v2/…`. */
  readonly path: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Body;
  /** The longest wait for the response, if it differs from the default. */
  readonly waitMs?: number;
  readonly signal: AbortSignal;
}
/** The request, and the endpoint that answered it. */
export interface Answered {
  readonly answer: Answer;
  readonly endpoint: Endpoint;
}

export class RegistryClient {
  /** Downloads files from web servers over the same connections, proxies and authorities. */
  readonly downloader: Downloader;
  readonly #options: RegistryClientOptions;
  readonly #transport: Transport;
  readonly #authorizations: Authorizations;
  /** Hosts that have spoken TLS: they are not asked in the clear any more. */
  readonly #secure = new Set<string>();
  /** Domains that did not answer, and until when that counts. */
  readonly #away = new Map<string, InstantMs>();

  constructor(options: RegistryClientOptions) {
    this.#options = options;
    this.#transport = new Transport(options.environment);
    this.downloader = new Downloader(this.#transport, options.environment);
    this.#authorizations = new Authorizations(this.#transport, options.clock);
  }

  endpoints(domain: string): Promise<readonly Endpoint[]> {
    return endpointsOf(domain, this.#options.settings);
  }

  /** Returns how long the given attempt, counted from 1, waits for the registry to send or store a blob. */
  blobWaitMs(attempt: number): number {
    return (this.#options.blobWaitMs ?? blobWaitMs) * Math.min(attempt, blobWaitFactorMax);
  }

  /** Remembers that a registry did not answer in time. */
  wasSilent(domain: string): void {
    const { clock } = this.#options;
    this.#away.set(domain, after(clock.now(), awayMs));
  }

  /** Whether it did not answer lately: who can do without it need not wait again. */
  isAway(domain: string): boolean {
    const until = this.#away.get(domain);
    if (until === undefined) return false;
    if (this.#options.clock.now() < until) return true;
    this.#away.delete(domain);
    return false;
  }

  close(): Promise<void> {
    return this.#transport.close();
  }

  /** Asks one endpoint after the other until one answers. A mirror's refusal counts as none; the registry's own is the answer. */
  async ask(
    endpoints: readonly Endpoint[],
    question: Question,
    access: Omit<Access, "endpoint">,
  ): Promise<Answered> {
    let last: unknown = failure("unavailable", `${question.path}: no endpoint is left to ask`);
    for (const endpoint of endpoints) {
      const { host, protocol } = new URL(endpoint.base);
      if (protocol === "http:" && this.#secure.has(host)) continue;
      // The user's credentials are for the registry itself, and a mirror has another operator.
      const credentials = endpoint.isMirror ? (endpoint.credentials ?? null) : access.credentials;
      const timed = endpoint.isMirror ? { waitMs: mirrorResponseMs, ...question } : question;
      try {
        const answer = await this.#request(timed, { ...access, credentials, endpoint });
        if (protocol === "https:") this.#secure.add(host);
        if (answer.status < 400 || !endpoint.isMirror) return { answer, endpoint };
        answer.drop();
        last = failure("unavailable", `${endpoint.base}: HTTP status ${answer.status}`);
        this.#logSkipped(endpoint, question, `HTTP status ${answer.status}`, answer.status === 404);
      } catch (error) {
        question.signal.throwIfAborted();
        if (!(error instanceof ShoalError)) throw error;
        if (error.code !== "unavailable" && !endpoint.isMirror) throw error;
        if (endpoint.isMirror) this.#logSkipped(endpoint, question, error.message, false);
        last = error;
      }
    }
    throw last;
  }

  /** Tries `credentials` at a registry. Answers the identity token that it gives in place of a password, or "". */
  async login(
    domain: string,
    credentials: RegistryCredentials,
    signal: AbortSignal,
  ): Promise<string> {
    const endpoints = (await this.endpoints(domain)).filter(({ isMirror }) => !isMirror);
    const access = { credentials, scope: "" };
    const question = { method: "GET", path: "/v2/", signal } as const;
    const { answer, endpoint } = await this.ask(endpoints, question, access);
    answer.drop();
    if (answer.status >= 400) {
      throw failure(
        answer.status >= 500 ? "unavailable" : "unauthorized",
        `login attempt to ${endpoint.base}/v2/ failed with status: ${answer.status} ${answer.status === 401 ? "Unauthorized" : ""}`.trim(),
      );
    }
    return this.#authorizations.identityToken({ ...access, endpoint }, answer.origin);
  }

  #logSkipped({ base }: Endpoint, { path }: Question, error: string, isExpected: boolean): void {
    const level = isExpected ? "info" : "warn";
    this.#options.log?.[level]({ mirror: base, path, error }, "skipping a registry mirror");
  }

  /** Comes again when the registry names a time for it. */
  async #request(question: Question, access: Access): Promise<Answer> {
    const { clock, random } = this.#options;
    for (let attempt = 1; ; attempt++) {
      const answer = await this.#authorized(question, access);
      const isBusy = answer.status === 429 || answer.status === 503;
      const waitMs = isBusy ? retryAfterMs(answer.header("retry-after"), clock.now()) : null;
      if (waitMs === null || attempt === attemptsMax) return answer;
      answer.drop();
      await sleep(clock, waitMs + random.below(retryChanceMs), question.signal);
    }
  }

  /** Sends the request, and answers one challenge of each origin that its redirects lead to. */
  async #authorized(question: Question, access: Access): Promise<Answer> {
    const { path, headers = {}, ...others } = question;
    const { base, tls } = access.endpoint;
    const authorization = (origin: string) => this.#authorizations.known(access, origin);
    const request = { ...others, url: `${base}${path}`, headers, authorization };
    const answered = new Set<string>();
    for (;;) {
      const answer = await this.#transport.send(request, tls);
      if (answered.has(answer.origin) || answered.size === challengesMax) return answer;
      const demand = await this.#demandOf(answer, access, question.signal);
      if (demand === null) return answer;
      answer.drop();
      answered.add(answer.origin);
      await this.#authorizations.answer(access, demand, question.signal);
    }
  }

  /** Returns the challenge that could change the response, or null if the response is final. */
  async #demandOf(answer: Answer, access: Access, signal: AbortSignal): Promise<Demand | null> {
    const { origin, status } = answer;
    const { endpoint, credentials } = access;
    const isEndpoint = origin === new URL(endpoint.base).origin;
    const isDowngrade = endpoint.base.startsWith("https:") && !origin.startsWith("https:");
    const mayLogIn = credentials !== null && !isDowngrade;
    if (status === 401) {
      const challenges = challengesOf(answer);
      if (challenges.length === 0) return null;
      // A gateway redirects /v2/ to the real registry. A host that only stores blobs is not trusted with the password.
      const isTrusted =
        isEndpoint || (mayLogIn && (await this.#ping(endpoint, signal))?.origin === origin);
      return { origin, challenges, isTrusted };
    }
    // Some registries challenge only at /v2/, and hide their repositories from anonymous requests.
    const mayBeHidden = status === 403 || status === 404;
    if (!mayBeHidden || !mayLogIn || this.#authorizations.known(access, origin) !== null)
      return null;
    const ping = await this.#ping(endpoint, signal);
    if (ping?.status !== 401 || ping.origin !== origin) return null;
    const challenges = challengesOf(ping);
    return challenges.length === 0 ? null : { origin, challenges, isTrusted: true };
  }

  /** Requests /v2/ anonymously. Returns null if there is no response. */
  async #ping({ base, tls }: Endpoint, signal: AbortSignal): Promise<Answer | null> {
    try {
      const question = { method: "GET", url: `${base}/v2/`, headers: {}, signal } as const;
      const answer = await this.#transport.send(question, tls);
      answer.drop();
      return answer;
    } catch (error) {
      if (signal.aborted || !(error instanceof ShoalError)) throw error;
      return null;
    }
  }
}

function challengesOf(answer: Answer): readonly Challenge[] {
  return parseChallenges(answer.headers("www-authenticate"));
}

/** Rejects when the signal is aborted. */
async function sleep(clock: Clock, ms: number, signal: AbortSignal): Promise<void> {
  const over = new AbortController();
  let forget = () => {};
  await new Promise<void>((resolve) => {
    signal.addEventListener("abort", () => resolve(), { signal: over.signal });
    forget = clock.wakeAt(after(clock.now(), ms), resolve);
    if (signal.aborted) resolve();
  });
  over.abort();
  forget();
  signal.throwIfAborted();
}
