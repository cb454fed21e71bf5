/**
 * One attempt to get a certificate (RFC 8555). Each step starts from the host's row and the order's
 * status at the server, so a new leader can continue after any of them.
 */
import { monotonic, sleep } from "../../../../lib/clock.ts";
import { errorMessage } from "../../../../lib/errors.ts";
import type { AcmeOrder, Certificate } from "../../model/host.ts";
import { type AcmeResponse, readProblem, readRetryAfter } from "../adapters/acme-connection.ts";
import { createRequest, getRecordValue, getRenewalId } from "../adapters/acme-crypto.ts";
import { readBundle } from "../adapters/certificate-bundle.ts";
import { createKeyPem } from "../adapters/pem.ts";
import { AttemptError, isFinalAnswer, noProblem } from "../attempt-error.ts";
import type { IssuerContext } from "../context.ts";
import { isSameTarget, type OrderStep } from "../decisions/acme.ts";
import { recordFailure, settle } from "../decisions/attempts.ts";
import { formatInstant } from "../decisions/renewal.ts";
import { minuteMs, orderStepMs, pollMsMax, pollMsMin } from "../limits.ts";
import type { AccountKeeper, Session } from "./account.ts";
import { type HostRecord, Superseded } from "./host-record.ts";
import { JobRunner } from "./job-runner.ts";
import type { NameChecker } from "./name-checker.ts";
import { findOpenOrder, type OrderResource } from "./order-search.ts";

interface Challenge {
  readonly type: string;
  readonly url: string;
  readonly status: string;
  readonly token: string;
  readonly error?: unknown;
}

interface Authorization {
  readonly status: string;
  readonly challenges: readonly Challenge[];
}

/** Waits for the proxies, and returns why the name may not lead to them. */
type NameCheck = () => Promise<string | null>;

export interface AttemptParts {
  readonly context: IssuerContext;
  readonly accounts: AccountKeeper;
  readonly checker: NameChecker;
}

export async function attemptOrder(
  { context, accounts, checker }: AttemptParts,
  host: HostRecord,
  step: OrderStep,
): Promise<void> {
  let session: Session | null = null;
  let checkProblem: string | null = null;
  const checkName = async () => {
    if (step.job !== null) return null;
    await checker.waitForProxies(host.name);
    checkProblem = await checker.check(host.name);
    return checkProblem;
  };
  try {
    session = await accounts.open();
    await new OrderAttempt(context, session, host, step).run(checkName);
  } catch (cause) {
    if (cause instanceof Superseded || context.signal.aborted) return;
    const error =
      cause instanceof AttemptError
        ? cause
        : new AttemptError("outage", `ordering the certificate failed: ${errorMessage(cause)}`);
    const { kind, message, problem } = error;
    if (session !== null && ["accountDoesNotExist", "unauthorized"].includes(problem.type)) {
      await accounts.doubt(session.accountUrl);
    }
    context.log.warn({ host: host.name, error: message }, "getting a certificate failed");
    const { retryAfterMs } = problem;
    const { directory } = step.target;
    const failed = { kind, message, retryAfterMs, checkProblem, directory, inputs: step.inputs };
    await host.save((before) => ({ issuance: recordFailure(before, failed, context.clock.now()) }));
  }
}

class OrderAttempt {
  readonly #context: IssuerContext;
  readonly #session: Session;
  readonly #host: HostRecord;
  readonly #step: OrderStep;
  readonly #server: string;

  constructor(context: IssuerContext, session: Session, host: HostRecord, step: OrderStep) {
    this.#context = context;
    this.#session = session;
    this.#host = host;
    this.#step = step;
    this.#server = session.connection.host;
  }

  async run(checkName: NameCheck): Promise<void> {
    const { url, keyPem } = await this.#openOrder(checkName);
    let order = await this.#read<OrderResource>(url);
    if (order.status === "pending") {
      for (const authorization of order.authorizations.slice(0, 1)) {
        await this.#answer(authorization);
      }
      order = await this.#pollWhile(url, "pending");
    }
    if (order.status === "ready") {
      await this.#post(order.finalize, { csr: await createRequest(this.#host.name, keyPem) });
    }
    if (order.status === "ready" || order.status === "processing") {
      order = await this.#pollWhile(url, "ready", "processing");
    }
    if (order.status !== "valid" || !order.certificate) throw await this.#explain(order);
    await this.#store(await this.#post(order.certificate, null), keyPem);
  }

  async #openOrder(checkName: NameCheck): Promise<{ url: string; keyPem: string }> {
    const { accountUrl } = this.#session;
    const { target } = this.#step;
    const stored = this.#host.read().issuance?.order;
    const isResumed = stored?.accountUrl === accountUrl && isSameTarget(stored, target);
    const order: AcmeOrder = isResumed
      ? stored
      : { ...target, accountUrl, keyPem: createKeyPem(), url: null };
    const reason = `ordering a certificate from ${this.#server}`;
    // The stored order makes the proxies stop offering challenges to the tasks, so it comes first.
    await this.#host.patch({ order, reason, nextAttemptAt: null });
    const checkProblem = await checkName();
    if (checkProblem !== null) await this.#host.patch({ reason: `${reason}; ${checkProblem}` });
    if (order.url !== null) return { ...order, url: order.url };
    const found = isResumed ? await findOpenOrder(this.#session, this.#host.name) : null;
    const url = found ?? (await this.#createOrder());
    await this.#host.patch({ order: { ...order, url } });
    return { ...order, url };
  }

  async #createOrder(): Promise<string> {
    const { connection } = this.#session;
    const newOrder = await connection.getResourceUrl("newOrder");
    const hasAri = "renewalInfo" in (await connection.getDirectory());
    const { certificate } = this.#host.read();
    const isRenewal =
      certificate?.origin.kind === "acme" &&
      certificate.wildcard === undefined &&
      certificate.origin.directory === this.#step.target.directory;
    const replaces = hasAri && isRenewal ? getRenewalId(certificate.chainPem) : null;
    const identifiers = [{ type: "dns", value: this.#host.name }];
    const create = (more: object) => this.#post(newOrder, { identifiers, ...more });
    try {
      if (replaces === null) connection.checkOrderLimit();
      const { headers } = await create(replaces === null ? {} : { replaces }).catch((error) => {
        // The server refuses to replace a certificate twice, or one of another account.
        if (replaces === null || !isFinalAnswer(error)) throw error;
        return create({});
      });
      if (headers["location"]) return headers["location"];
      throw new AttemptError("refusal", `${this.#server} has sent no URL for the order`);
    } catch (error) {
      // There is certainly no order, so the next attempt need not search for it.
      if (error instanceof AttemptError && error.kind === "limit") {
        await this.#host.patch({ order: undefined });
      }
      throw error;
    }
  }

  async #answer(authorizationUrl: string): Promise<void> {
    const { status, challenges } = await this.#read<Authorization>(authorizationUrl);
    if (status !== "pending") return;
    const { job, target } = this.#step;
    const challenge = challenges.find(({ type }) => type === target.challenge);
    if (challenge === undefined) {
      const message = `${this.#server} offers no ${target.challenge} challenge for this name`;
      throw new AttemptError("refusal", message);
    }
    if (challenge.status !== "pending") return;
    if (job !== null) {
      const value = getRecordValue(challenge.token, this.#session.thumbprint);
      await new JobRunner(this.#context, this.#host, job.id).present(value);
    }
    const response = await this.#post(challenge.url, {}).catch((error) => {
      // The previous leader may have answered it in the meantime.
      if (!(error instanceof AttemptError && error.problem.type === "malformed")) throw error;
    });
    // step-ca validates during the request. After a failure, it waits for the client to ask again.
    const answer: Partial<Challenge> = Object(response?.data);
    if (answer.status === "pending" && answer.error) throw this.#toValidationError(answer.error);
  }

  #toValidationError(problem: unknown): AttemptError {
    const detail = readProblem(problem).detail || "no reason given";
    return new AttemptError("validation", `${this.#server} could not validate the name: ${detail}`);
  }

  /** Returns the error of a validation that has failed, even if the server may still repeat it. */
  async #findValidationError({
    authorizations: [url],
  }: OrderResource): Promise<AttemptError | null> {
    if (url === undefined) return null;
    const { status, challenges } = await this.#read<Authorization>(url);
    const problem = challenges.find((one) => one.error)?.error;
    const hasFailed = status === "invalid" || (status === "pending" && problem !== undefined);
    return hasFailed ? this.#toValidationError(problem) : null;
  }

  async #pollWhile(url: string, ...statuses: readonly string[]): Promise<OrderResource> {
    const clock = monotonic(this.#context.clock);
    const deadline = clock.now() + orderStepMs;
    for (let delayMs = pollMsMin; ; delayMs = Math.min(pollMsMax, delayMs * 2)) {
      const response = await this.#post(url, null);
      const order = response.data as OrderResource;
      if (!statuses.includes(order.status)) return order;
      const retryAfterMs = readRetryAfter(response, this.#context.clock);
      const waitMs = Math.max(delayMs, retryAfterMs ?? 0);
      if (clock.now() + waitMs > deadline) {
        const message = `${this.#server} needs more than ${orderStepMs / minuteMs} minutes for the order, which is ${order.status}`;
        const failed = await this.#findValidationError(order);
        throw failed ?? new AttemptError("outage", message, { ...noProblem, retryAfterMs });
      }
      await sleep(clock, waitMs);
    }
  }

  async #explain(order: OrderResource): Promise<AttemptError> {
    const failed = await this.#findValidationError(order);
    if (failed !== null) return failed;
    const { detail } = readProblem(order.error);
    return detail === ""
      ? new AttemptError("lost", `the order at ${this.#server} has expired`)
      : new AttemptError("refusal", `${this.#server} has refused the order: ${detail}`);
  }

  async #store({ data, headers }: AcmeResponse, keyPem: string): Promise<void> {
    const { clock, log } = this.#context;
    const { target } = this.#step;
    const { name } = this.#host;
    const origin = { kind: "acme", ...target, obtainedAt: clock.now() } as const;
    const bundle = readBundle(`${keyPem}${String(data)}`, origin);
    if (typeof bundle === "string" || !bundle.names.includes(name)) {
      const reason = typeof bundle === "string" ? bundle : "it is for another name";
      const message = `${this.#server} has sent an unusable certificate: ${reason}`;
      throw new AttemptError("refusal", message);
    }
    const { certificate } = bundle;
    this.#checkDates(certificate, Date.parse(headers["date"] ?? ""));
    await this.#host.save((issuance) => {
      this.#host.read();
      return { certificate, issuance: settle(issuance, clock.now()), renewalRequestedAt: null };
    });
    log.info({ host: name, serial: certificate.serial }, "a certificate was issued");
  }

  /** The dates are compared with the server's own time, because the clocks may differ. */
  #checkDates({ notBefore, notAfter }: Certificate, serverNow: number): void {
    const subject = `${this.#server} has sent a certificate that`;
    if (notAfter <= serverNow) {
      throw new AttemptError("refusal", `${subject} expired on ${formatInstant(notAfter)}`);
    }
    const current = this.#host.read().certificate;
    // The header is rounded down to a second.
    if (notBefore > serverNow + 1_000 && current !== null && current.notAfter > serverNow) {
      const message = `${subject} is not valid before ${formatInstant(notBefore)}`;
      const retryAfterMs = Math.min(notBefore, current.notAfter) - serverNow;
      throw new AttemptError("outage", message, { ...noProblem, retryAfterMs });
    }
  }

  async #read<T>(url: string): Promise<T> {
    return (await this.#post(url, null)).data as T;
  }

  #post(url: string, payload: unknown): Promise<AcmeResponse> {
    this.#host.read();
    return this.#session.connection.post(url, payload, this.#session.accountUrl);
  }
}
