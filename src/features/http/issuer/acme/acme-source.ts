/** Plans the work for hosts whose certificates come from an ACME server. */
import { after, type InstantMs, monotonic } from "../../../../lib/clock.ts";
import { errorMessage } from "../../../../lib/errors.ts";
import type { Certificate, DnsRecord, HttpHost } from "../../model/host.ts";
import type { Revocation } from "../../model/revocation.ts";
import { type ConnectionOptions, readRetryAfter } from "../adapters/acme-connection.ts";
import { getRenewalId } from "../adapters/acme-crypto.ts";
import type { NameProbe } from "../adapters/name-probe.ts";
import { AttemptError } from "../attempt-error.ts";
import { type IssuerContext, type Lane, type Plan, planChanges } from "../context.ts";
import { decideAcme, getTarget, isSameTarget, type Target } from "../decisions/acme.ts";
import { pickInWindow } from "../decisions/renewal.ts";
import * as limits from "../limits.ts";
import { AccountKeeper } from "./account.ts";
import { HostRecord, Superseded } from "./host-record.ts";
import { JobRunner } from "./job-runner.ts";
import { NameChecker } from "./name-checker.ts";
import { type AttemptParts, attemptOrder } from "./order-attempt.ts";
import { attemptRevocation } from "./revocation-attempt.ts";

const orderLane: Lane = { name: "orders", size: limits.ordersMax };
const inquiryLane: Lane = { name: "inquiries", size: limits.inquiriesMax };
const revocationLane: Lane = { name: "revocations", size: limits.inquiriesMax };
const getJobLane = (jobId: string): Lane => ({ name: `job/${jobId}`, size: 1 });

export class AcmeSource {
  readonly #context: IssuerContext;
  readonly #parts: AttemptParts;
  /** When each host's next inquiry is due by the monotonic clock, and what it is about. */
  readonly #inquiries = new Map<string, { readonly subject: string; readonly at: InstantMs }>();

  constructor(
    context: IssuerContext,
    openTransport: ConnectionOptions["openTransport"],
    probe: NameProbe,
  ) {
    this.#context = context;
    const accounts = new AccountKeeper(context, openTransport);
    this.#parts = { context, accounts, checker: new NameChecker(context, probe) };
  }

  forget(id: string): void {
    this.#inquiries.delete(id);
  }

  planCleanup(host: HttpHost, record: DnsRecord): Plan {
    const row = new HostRecord(this.#context, host, () => true);
    const run = () =>
      new JobRunner(this.#context, row, record.jobId).cleanUp(record).catch(ignoreSuperseded);
    return { lane: getJobLane(record.jobId), rank: 0, run };
  }

  planRevocation(host: HttpHost, revocation: Revocation): Plan {
    const row = new HostRecord(this.#context, host, () => true);
    const run = () => attemptRevocation(this.#parts, row, revocation).catch(ignoreSuperseded);
    return { lane: revocationLane, rank: 0, run };
  }

  plan(host: HttpHost, target: Target, hasServingEntry: boolean): Plan {
    const context = this.#context;
    const { store, clock } = context;
    const step = decideAcme(store.view(), host, target, hasServingEntry, clock.now());
    const isWanted = (row: HttpHost) => isSameTarget(target, getTarget(store.view(), row));
    const row = new HostRecord(context, host, isWanted);
    if (step.kind === "order") {
      const lane = step.job === null ? orderLane : getJobLane(step.job.id);
      const run = () => attemptOrder(this.#parts, row, step).catch(ignoreSuperseded);
      return { lane, rank: step.rank, run };
    }
    const { kind, issuance, until } = step;
    const { certificate } = host;
    let wait: Plan = { until };
    if (kind === "current" && certificate !== null) {
      const ask = () => this.#askForRenewalTime(row, certificate);
      wait = this.#planInquiry(host, certificate.serial, until, ask);
    } else if (kind === "delayed" && issuance?.failure?.checkProblem) {
      wait = this.#planInquiry(host, "check", until, () => this.#checkAgain(row));
    }
    return planChanges(context, host, { issuance }, wait);
  }

  /** `ask` returns the time until the next inquiry. */
  #planInquiry(
    { id }: HttpHost,
    subject: string,
    until: InstantMs | null,
    ask: () => Promise<number>,
  ): Plan {
    const { clock } = this.#context;
    const next = this.#inquiries.get(id);
    const remainingMs = next?.subject === subject ? next.at - monotonic(clock).now() : 0;
    if (remainingMs > 0) {
      const at = after(clock.now(), Math.ceil(remainingMs));
      return { until: until !== null && until < at ? until : at };
    }
    const run = async () => {
      const delayMs = (await ask().catch(ignoreSuperseded)) ?? 0;
      this.#inquiries.set(id, { subject, at: after(monotonic(clock).now(), delayMs) });
    };
    return { lane: inquiryLane, rank: subject === "check" ? 0 : 1, run, until };
  }

  /** Ends the wait after a failed validation as soon as the name leads to the proxies. */
  async #checkAgain(row: HostRecord): Promise<number> {
    const checkProblem = await this.#parts.checker.check(row.name);
    const { failure, failureCount } = row.issuance;
    if (failure !== undefined && failure.checkProblem !== checkProblem) {
      const retryAt = checkProblem === null ? this.#context.clock.now() : failure.retryAt;
      await row.patch({ failure: { ...failure, checkProblem, retryAt } });
    }
    return failureCount <= 3 ? limits.earlyRecheckMs : limits.lateRecheckMs;
  }

  async #askForRenewalTime(row: HostRecord, certificate: Certificate): Promise<number> {
    const { origin } = certificate;
    const { renewAt, delayMs } = await this.#fetchRenewalInfo(certificate).catch((error) => {
      const fields = { host: row.name, error: errorMessage(error) };
      this.#context.log.debug(fields, "asking for renewal information failed");
      const retryAfterMs = error instanceof AttemptError ? error.problem.retryAfterMs : null;
      return { renewAt: null, delayMs: retryAfterMs ?? limits.hourMs };
    });
    if (renewAt !== null && origin.kind === "acme" && origin.renewAt !== renewAt) {
      await row.save(() => ({ certificate: { ...certificate, origin: { ...origin, renewAt } } }));
    }
    return Math.min(limits.dayMs, Math.max(limits.minuteMs, delayMs));
  }

  async #fetchRenewalInfo(certificate: Certificate) {
    const connection = this.#parts.accounts.connect();
    connection?.checkAvailability();
    const base = (await connection?.getDirectory())?.["renewalInfo"];
    const id = typeof base === "string" ? getRenewalId(certificate.chainPem) : null;
    if (connection === null || id === null) return { renewAt: null, delayMs: limits.dayMs };
    const response = await connection.request(`${String(base).replace(/\/$/, "")}/${id}`, "get");
    const window = (response.data as { suggestedWindow: Record<string, string> }).suggestedWindow;
    const [start, end] = [Date.parse(window["start"] ?? ""), Date.parse(window["end"] ?? "")];
    return {
      renewAt: start < end ? pickInWindow(certificate, start, end) : null,
      delayMs: readRetryAfter(response, this.#context.clock) ?? limits.renewalInfoMs,
    };
  }
}

function ignoreSuperseded(error: unknown): undefined {
  if (error instanceof Superseded) return;
  throw error;
}
