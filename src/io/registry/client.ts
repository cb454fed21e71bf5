/** Registries by their HTTP API (distribution-spec): which endpoint answers, and what it wants to see first. */
import { after, type Clock, type InstantMs } from "../../lib/clock.ts";
import { failure, ShoalError } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import type { RegistryCredentials } from "../../model/registry.ts";
import { type Endpoint, endpointsOf, type RegistrySettings } from "./endpoints.ts";
import { type Access, Authorizations } from "./http/authorization.ts";
import { parseChallenges } from "./http/challenge.ts";
import { type Answer, type Body, type Method, Transport } from "./http/transport.ts";
import { attemptsMax, awayMs, retryChanceMs } from "./limits.ts";
import { retryAfterMs } from "./refusal.ts";

export interface RegistryClientOptions {
  readonly settings: RegistrySettings;
  /** For proxies: HTTP_PROXY, HTTPS_PROXY, NO_PROXY. */
  readonly environment: Readonly<Record<string, string | undefined>>;
  readonly clock: Clock;
  readonly random: Random;
}
export interface Question {
  readonly method: Method;
  /** Behind the endpoint's base: `/v2/…`. */
  readonly path: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Body;
  readonly signal: AbortSignal;
}
/** The request, and the endpoint that answered it. */
export interface Answered {
  readonly answer: Answer;
  readonly endpoint: Endpoint;
}

export class RegistryClient {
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
    this.#authorizations = new Authorizations(this.#transport, options.clock);
  }

  endpoints(domain: string): Promise<readonly Endpoint[]> {
    return endpointsOf(domain, this.#options.settings);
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
      // Credentials are for the registry itself; a mirror is somebody else.
      const credentials = endpoint.isMirror ? null : access.credentials;
      try {
        const answer = await this.#request(question, { ...access, credentials, endpoint });
        if (protocol === "https:") this.#secure.add(host);
        if (answer.status < 400 || !endpoint.isMirror) return { answer, endpoint };
        answer.drop();
        last = failure("unavailable", `${endpoint.base}: HTTP status ${answer.status}`);
      } catch (error) {
        question.signal.throwIfAborted();
        if (!(error instanceof ShoalError)) throw error;
        if (error.code !== "unavailable" && !endpoint.isMirror) throw error;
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
    return this.#authorizations.identityToken({ ...access, endpoint });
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

  /** A 401 is answered once, with the challenge that came with it. */
  async #authorized(question: Question, access: Access): Promise<Answer> {
    const { path, headers, ...others } = question;
    const { base, tls } = access.endpoint;
    const send = (authorization: string | null) => {
      const all = { ...headers, ...(authorization === null ? {} : { authorization }) };
      return this.#transport.send({ ...others, url: `${base}${path}`, headers: all }, tls);
    };
    const answer = await send(this.#authorizations.known(access));
    const challenges = parseChallenges(answer.headers("www-authenticate"));
    if (answer.status !== 401 || challenges.length === 0) return answer;
    answer.drop();
    return await send(await this.#authorizations.answer(access, challenges, question.signal));
  }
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
