/** Decides when a certificate must be replaced. */
import { after, type InstantMs } from "../../../lib/clock.ts";
import type { Certificate, HttpHost } from "../../model/host.ts";
import { clockToleranceMs } from "../limits.ts";

/** The fields of a host that the issuer writes. */
export type HostChanges = Partial<
  Pick<HttpHost, "certificate" | "issuance" | "renewalRequestedAt">
>;

export function getRenewalTime({ notBefore, notAfter }: Certificate): InstantMs {
  return after(notBefore, Math.floor(((notAfter - notBefore) * 2) / 3));
}

/** Returns when the swarm's own CA must sign a certificate for the host. */
export function getSigningTime(host: HttpHost, now: InstantMs): InstantMs {
  const { certificate, renewalRequestedAt } = host;
  if (certificate?.origin.kind !== "internal" || renewalRequestedAt !== null) return now;
  // The certificate was signed while the clock was ahead.
  return certificate.notBefore > now + clockToleranceMs ? now : getRenewalTime(certificate);
}

export function formatInstant(at: number): string {
  return `${new Date(at).toISOString().slice(0, 16).replace("T", " ")} UTC`;
}
