/**
 * Keeps a working certificate when the swarm's ACME directory changes. Clients may not trust the new
 * issuer, and the old one limits how often it issues the same name again.
 */
import type { InstantMs } from "../../../../lib/clock.ts";
import { type HttpHost, outlastsDirectory } from "../../model/host.ts";
import { isStagingDirectory, letsEncryptDirectory } from "../../model/settings.ts";
import { settle } from "./attempts.ts";
import { getRenewalTime, type HostChanges } from "./renewal.ts";

export interface Hold {
  readonly changes: HostChanges;
  readonly until: InstantMs;
}

/** Returns how long the host keeps a certificate that `directory` did not issue, or null to replace it. */
export function decideHold(host: HttpHost, directory: string, now: InstantMs): Hold | null {
  const { certificate, name } = host;
  if (certificate === null || isRequested(host, directory)) return null;
  const { origin } = certificate;
  const isStaged = host.source.kind !== "internal" && isStagingDirectory(directory);
  const outlastsSecret = origin.kind === "secret" && origin.isPublic === true && isStaged;
  if (!outlastsSecret && !outlastsDirectory(certificate, directory)) return null;
  const settled = { issuance: settle(host.issuance, now), renewalRequestedAt: null };
  const dueAt = outlastsSecret ? now : getRenewalTime(certificate, now);
  if (dueAt > now) return { changes: settled, until: dueAt };
  if (!isStagingDirectory(directory) || certificate.notAfter <= now) return null;
  const trusted = origin.kind === "acme" ? origin.directory : letsEncryptDirectory;
  const reason = `the ACME directory is a staging server, whose certificates no client trusts; change it back with \`shoal swarm update --acme-directory ${trusted}\`, or accept one with \`shoal http renew ${name}\``;
  // The count makes `docker info` and the alerts report it.
  const issuance = { ...settled.issuance, reason, failureCount: 1, nextAttemptAt: null };
  return { changes: { ...settled, issuance }, until: certificate.notAfter };
}

/** A request that has failed at another server did not ask for a certificate of this one. */
function isRequested({ renewalRequestedAt, issuance }: HttpHost, directory: string): boolean {
  if (renewalRequestedAt === null) return false;
  const { failure, limits } = issuance ?? {};
  return (
    failure === undefined || failure.at < renewalRequestedAt || limits?.directory === directory
  );
}
