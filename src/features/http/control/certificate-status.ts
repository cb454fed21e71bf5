/** Describes the certificate of a route, and what is wrong with it. */
import type { InstantMs } from "../../../lib/clock.ts";
import type { View } from "../../../store/types.ts";
import { ownsStack, type UserSpec } from "../../access/model/user.ts";
import { type Certificate, describeUnknownIssuer, type HttpHost } from "../model/host.ts";
import type { RouteStatus } from "../model/status.ts";
import { getOwner } from "./hosts.ts";
import { findHost } from "./lookup.ts";
import type { Problem } from "./problem.ts";

/** The errors of the swarm's DNS job are those of an admin's service, which users may not read. */
export function findVisibleHost(
  view: View,
  name: string,
  user: UserSpec | null,
): HttpHost | undefined {
  const host = findHost(view, name);
  if (user === null || host?.source.kind !== "acme-dns" || host.issuance === null) return host;
  const [job] = host.source.names.flatMap((jobName) => [
    ...view.table("services").by("name", jobName),
  ]);
  const { issuance } = host;
  if (job === undefined || ownsStack(user, getOwner(job))) return host;
  // Whatever else the reason says, it must not disclose the job's name.
  const isNamed = issuance.reason?.includes(job.spec.name) === true;
  const hasFailed = issuance.reason !== null && issuance.failure?.kind === "job";
  if (!hasFailed && !isNamed) return host;
  const reason = "the swarm's DNS job has not created the record; an admin can see why";
  return { ...host, issuance: { ...issuance, reason } };
}

/** Returns true in the last sixth of the lifetime, which is half of the time for a renewal. */
export function isNearExpiry({ notBefore, notAfter }: Certificate, now: InstantMs): boolean {
  return notAfter - now < (notAfter - notBefore) / 6;
}

export function findCertificateProblem(
  host: Pick<HttpHost, "source" | "certificate" | "issuance"> | undefined,
  now: InstantMs,
): Problem | null {
  const { certificate = null, issuance = null } = host ?? {};
  const nextAttemptAt = issuance?.nextAttemptAt ?? now;
  const retry = nextAttemptAt > now ? `; the next attempt is at ${formatTime(nextAttemptAt)}` : "";
  const reason = issuance?.reason == null ? "" : `: ${issuance.reason}${retry}`;
  const isFailing = (issuance?.failureCount ?? 0) > 0;
  if (certificate === null) {
    const Message = `there is no certificate yet${reason}`;
    return { isFatal: true, isTransient: !isFailing, Summary: "no certificate", Message };
  }
  const expiry = formatTime(certificate.notAfter);
  const cause = reason || (host?.source.kind === "secret" ? "; replace its secret" : "");
  if (certificate.notAfter <= now) {
    const Message = `the certificate expired at ${expiry}${cause}`;
    return { isFatal: true, Summary: "certificate expired", Message };
  }
  if (isNearExpiry(certificate, now)) {
    const Message = `the certificate expires at ${expiry}${cause}`;
    return { isFatal: false, Summary: "certificate expiring", Message };
  }
  const { origin } = certificate;
  if (reason === "" && origin.kind === "secret" && origin.unknownIssuer !== undefined) {
    const Message = `clients may refuse the certificate, because ${describeUnknownIssuer(origin.unknownIssuer)}`;
    return { isFatal: false, Summary: "incomplete chain", Message };
  }
  // A renewal that is under way is no problem until it fails.
  if (reason === "" || (!isFailing && issuance?.order !== undefined)) return null;
  return {
    isFatal: false,
    Summary: isFailing ? "renewal failing" : "renewal pending",
    Message: `the certificate is valid until ${expiry}, and has not been replaced yet${reason}`,
  };
}

export function describeCertificate(
  host: HttpHost | undefined,
): Pick<RouteStatus, "Certificate" | "Issuance"> {
  const { certificate = null, issuance = null, renewalRequestedAt = null } = host ?? {};
  const isDue = issuance?.reason != null || renewalRequestedAt !== null;
  return {
    Certificate: certificate && {
      Issuer: certificate.issuer,
      Serial: certificate.serial,
      NotBefore: formatTime(certificate.notBefore),
      NotAfter: formatTime(certificate.notAfter),
      ...(certificate.wildcard !== undefined && { Wildcard: certificate.wildcard }),
    },
    Issuance: isDue
      ? {
          Requested: renewalRequestedAt !== null,
          Reason: issuance?.reason ?? "",
          Failures: issuance?.failureCount ?? 0,
          NextAttempt: issuance?.nextAttemptAt == null ? null : formatTime(issuance.nextAttemptAt),
        }
      : null,
  };
}

export function formatTime(at: InstantMs): string {
  return new Date(at).toISOString().replace(/\.\d+Z$/, "Z");
}
