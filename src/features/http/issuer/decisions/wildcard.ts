/** Decides whether a host takes the certificate of a wildcard now, or waits for it. */
import type { InstantMs } from "../../../../lib/clock.ts";
import type { View } from "../../../../store/types.ts";
import { findWildcard, findWildcardOffer } from "../../control/wildcards.ts";
import { type Certificate, type HttpHost, isPubliclyTrusted } from "../../model/host.ts";
import { clockToleranceMs } from "../limits.ts";
import { noIssuance, settle } from "./attempts.ts";
import { getRenewalTime, type HostChanges } from "./renewal.ts";

export interface WildcardStep {
  readonly changes: HostChanges;
  readonly until: InstantMs | null;
}

/** Returns null if the host needs a certificate of its own, or keeps the one that it has. */
export function decideWildcard(view: View, host: HttpHost, now: InstantMs): WildcardStep | null {
  const offer = findWildcardOffer(view, host, now);
  if (offer === null) return decideWait(view, host);
  const current = host.certificate;
  const isCurrent =
    current?.wildcard !== undefined && current.chainPem === offer.certificate.chainPem;
  if (!isCurrent && !mayReplace(host, offer.certificate, now)) return null;
  const certificate = isCurrent ? current : offer.certificate;
  const issuance = settle(host.issuance, now);
  return { changes: { certificate, issuance, renewalRequestedAt: null }, until: offer.until };
}

function mayReplace(host: HttpHost, offered: Certificate, now: InstantMs): boolean {
  const { certificate: current, renewalRequestedAt } = host;
  if (offered.notBefore > now + clockToleranceMs) return false;
  if (current === null || current.notAfter <= now || renewalRequestedAt !== null) return true;
  if (!isPubliclyTrusted(current)) return true;
  if (!isPubliclyTrusted(offered)) return false;
  // An ACME server limits how often it issues a name, so the host's own certificate is used up first.
  const isOwn = current.wildcard === undefined && current.origin.kind === "acme";
  return !isOwn || getRenewalTime(current, now) <= now;
}

/** A new name waits for the first attempt of a wildcard whose certificate it could then use. */
function decideWait(view: View, host: HttpHost): WildcardStep | null {
  if (host.certificate !== null || host.source.kind !== "acme-http") return null;
  const wildcard = findWildcard(view, host);
  if (wildcard === undefined || wildcard.certificate !== null) return null;
  if (wildcard.stack !== host.stack && wildcard.source.kind !== "acme-dns") return null;
  const { reason, failureCount, order } = wildcard.issuance ?? noIssuance;
  if (failureCount > 0 || (reason !== null && order === undefined)) return null;
  const issuance = {
    ...(host.issuance ?? noIssuance),
    reason: `waiting for the certificate of ${wildcard.name}`,
    nextAttemptAt: null,
  };
  return { changes: { issuance }, until: null };
}
