/** Decides the next step for a host whose certificate comes from an ACME server. */

import type { InstantMs } from "../../../../lib/clock.ts";
import { crc32c } from "../../../../lib/crc32c.ts";
import { isDrill } from "../../../../manager/common/lookup.ts";
import type { Service } from "../../../../model/service.ts";
import type { View } from "../../../../store/types.ts";
import { getHttpSettings } from "../../control/lookup.ts";
import type { ChallengeType, HttpHost, Issuance } from "../../model/host.ts";
import type { AcmeSettings } from "../../model/settings.ts";
import { describeFailure, followClock, getAttemptTime, noIssuance, settle } from "./attempts.ts";
import { findDnsJob } from "./dns-job.ts";
import { getRenewalTime } from "./renewal.ts";

/** What an order is for. An order for another target is abandoned. */
export interface Target {
  readonly directory: string;
  readonly challenge: ChallengeType;
}

export interface OrderStep {
  readonly kind: "order";
  readonly target: Target;
  /** Null for an HTTP challenge. */
  readonly job: Service | null;
  readonly inputs: number;
  /** Orders that are under way come first, then renewals, and then new names. */
  readonly rank: number;
}

export type AcmeStep =
  | OrderStep
  /** The certificate is `current`, a failure `delayed` the order, or something is `missing`. */
  | {
      readonly kind: "current" | "delayed" | "missing";
      readonly issuance: Issuance | null;
      readonly until: InstantMs | null;
    };

export function getTarget(view: View, { stack, source }: HttpHost): Target | null {
  if (stack === null || (source.kind !== "acme-http" && source.kind !== "acme-dns")) return null;
  if (isDrill(view)) return null;
  const { directory } = getHttpSettings(view).acme;
  return { directory, challenge: source.kind === "acme-http" ? "http-01" : "dns-01" };
}

export function isSameTarget(
  a: { readonly directory: string; readonly challenge?: ChallengeType } | undefined,
  b: Target | null,
): boolean {
  return b !== null && a?.directory === b.directory && (a.challenge ?? b.challenge) === b.challenge;
}

/** A record stays only while an order can still be validated with it. */
export function needsCleanup(view: View, host: HttpHost): boolean {
  const { record, order } = host.issuance ?? noIssuance;
  if (record === undefined) return false;
  if (record.phase === "cleanup" || !isSameTarget(order, getTarget(view, host))) return true;
  const job = findDnsJob(view, host.source.kind === "acme-dns" ? host.source.names : []);
  return typeof job === "string" || job.id !== record.jobId;
}

export function decideAcme(
  view: View,
  host: HttpHost,
  target: Target,
  hasServingEntry: boolean,
  now: InstantMs,
): AcmeStep {
  const { certificate, source } = host;
  const issuance = followClock(host.issuance ?? noIssuance, now);
  const isUnderWay = isSameTarget(issuance.order, target);
  const origin = certificate?.wildcard === undefined ? certificate?.origin : undefined;
  if (certificate !== null && origin?.kind === "acme" && isSameTarget(origin, target)) {
    const until = getRenewalTime(certificate, now);
    if (until > now && host.renewalRequestedAt === null && !isUnderWay) {
      return { kind: "current", issuance: settle(issuance, now), until };
    }
  }
  const job = source.kind === "acme-dns" ? findDnsJob(view, source.names) : null;
  if (typeof job === "string" || (job === null && !hasServingEntry)) {
    const reason = job ?? describeMissingProxy(view);
    return { kind: "missing", issuance: { ...issuance, reason, nextAttemptAt: null }, until: null };
  }
  const inputs = sumInputs(getHttpSettings(view).acme, host, job);
  const until = getAttemptTime(issuance, target.directory, inputs, now);
  if (until > now) {
    const reason =
      issuance.failure === undefined
        ? "too many validations have failed in the last hour"
        : describeFailure(issuance.failure);
    return { kind: "delayed", issuance: { ...issuance, reason, nextAttemptAt: until }, until };
  }
  const rank = isUnderWay ? 1 : certificate?.origin.kind === "acme" ? 2 : 3;
  // A host whose job is running comes before every other, because the job has one run at a time.
  const isRunning = issuance.record !== undefined && issuance.nextAttemptAt === null;
  return { kind: "order", target, job, inputs, rank: isRunning ? 0 : rank };
}

function describeMissingProxy(view: View): string {
  return getHttpSettings(view).mode === "off"
    ? "no proxy can answer the challenge; start them with `shoal swarm update --http auto`"
    : "waiting for an entry node that can answer the challenge; see `shoal http nodes`";
}

const settingsSums = new WeakMap<AcmeSettings, number>();

function sumInputs(acme: AcmeSettings, host: HttpHost, job: Service | null): number {
  const sum = (values: readonly unknown[], seed = 0) =>
    crc32c(new TextEncoder().encode(JSON.stringify(values)), seed);
  const { directory, email, caPem, binding } = acme;
  const seed =
    settingsSums.get(acme) ?? sum([directory, email, caPem, ...(binding ? [binding] : [])]);
  settingsSums.set(acme, seed);
  return sum([host.source.kind, host.renewalRequestedAt, job?.id, job?.specVersion], seed);
}
