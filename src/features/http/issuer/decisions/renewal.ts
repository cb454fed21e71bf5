/** Decides when a certificate must be replaced. */
import { after, type InstantMs, laterInstant } from "../../../../lib/clock.ts";
import type { Certificate, HttpHost } from "../../model/host.ts";
import { clockToleranceMs, hourMs } from "../limits.ts";

/** The fields of a host that the issuer writes. */
export type HostChanges = Partial<
  Pick<HttpHost, "certificate" | "issuance" | "renewalRequestedAt" | "revocations">
>;

/** Returns the time that the certificate authority suggests, or else two thirds of the lifetime. */
export function getRenewalTime(certificate: Certificate, now: InstantMs): InstantMs {
  const { notBefore, notAfter, origin } = certificate;
  const lifetimeMs = notAfter - notBefore;
  const usedMs = Math.floor((lifetimeMs * 2) / 3);
  const usual = after(notBefore, usedMs);
  if (origin.kind !== "acme" || origin.obtainedAt === undefined) return usual;
  const { obtainedAt, renewAt = usual } = origin;
  const due = Math.min(renewAt, notAfter - Math.floor(lifetimeMs / 10)) as InstantMs;
  if (obtainedAt > now + clockToleranceMs) return due;
  // If the clocks disagree, only the age counts. Otherwise each new certificate would be due at
  // once, or none ever.
  if (usual <= obtainedAt || notBefore > obtainedAt + hourMs) return after(obtainedAt, usedMs);
  return laterInstant(due, after(obtainedAt, Math.min(hourMs, Math.floor(lifetimeMs / 10))));
}

/** Picks a time in the window. It depends only on the certificate, so that every leader agrees. */
export function pickInWindow({ serial }: Certificate, start: number, end: number): InstantMs {
  const share = Number.parseInt(serial.slice(-4), 16) / 0x10000;
  return Math.floor(start + share * (end - start)) as InstantMs;
}

/** Returns when the swarm's own CA must sign a certificate for the host. */
export function getSigningTime(host: HttpHost, now: InstantMs): InstantMs {
  const { certificate, renewalRequestedAt } = host;
  if (certificate?.origin.kind !== "internal" || renewalRequestedAt !== null) return now;
  if (certificate.wildcard !== undefined) return now;
  // The certificate was signed while the clock was ahead.
  return certificate.notBefore > now + clockToleranceMs ? now : getRenewalTime(certificate, now);
}

export function formatInstant(at: number): string {
  return `${new Date(at).toISOString().slice(0, 16).replace("T", " ")} UTC`;
}
