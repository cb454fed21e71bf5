/** Decides whether a host serves the certificate of a secret, and what its user is told. */
import { after, type InstantMs } from "../../../../lib/clock.ts";
import type { Certificate, HttpHost } from "../../model/host.ts";
import { clockToleranceMs, expiryWarningMsMax } from "../limits.ts";
import { formatInstant, type HostChanges } from "./renewal.ts";

export interface SecretContent {
  readonly secretName: string;
  /** A text is the reason why the secret is unusable. */
  readonly bundle:
    | { readonly certificate: Certificate; readonly names: readonly string[] }
    | string;
}

export interface SecretVerdict {
  readonly changes: Required<HostChanges>;
  /** When the verdict changes although no row does. */
  readonly until: InstantMs | null;
}

/** `content` is null if none of the secrets in `names` exists. */
export function judgeSecret(
  host: HttpHost,
  names: readonly string[],
  content: SecretContent | null,
  now: InstantMs,
): SecretVerdict {
  const refuse = (reason: string, until: InstantMs | null = null) =>
    toVerdict(host.certificate, reason, 1, until);
  if (content === null) {
    return refuse(
      `secret ${names.join(" or ")} does not exist; create it with the certificate and its key`,
    );
  }
  const { secretName, bundle } = content;
  if (typeof bundle === "string") return refuse(`secret ${secretName} is unusable: ${bundle}`);
  const { certificate } = bundle;
  const { notBefore, notAfter } = certificate;
  const subject = `the certificate in secret ${secretName}`;
  if (!bundle.names.some((name) => coversName(name, host.name))) {
    return refuse(`${subject} is not valid for ${host.name}: ${describeNames(bundle.names)}`);
  }
  const advice = "replace the secret";
  if (notAfter <= now) return refuse(`${subject} expired on ${formatInstant(notAfter)}; ${advice}`);
  // A certificate that still works is kept until clients accept the new one.
  const usableAt = after(notBefore, host.certificate === null ? -clockToleranceMs : 0);
  if (usableAt > now && host.certificate?.serial !== certificate.serial) {
    return refuse(`${subject} is not valid before ${formatInstant(notBefore)}`, usableAt);
  }
  const warnAt = after(
    notAfter,
    -Math.min(expiryWarningMsMax, Math.floor((notAfter - notBefore) / 4)),
  );
  return warnAt > now
    ? toVerdict(certificate, null, 0, warnAt)
    : toVerdict(
        certificate,
        `${subject} expires on ${formatInstant(notAfter)}; ${advice}`,
        0,
        notAfter,
      );
}

function toVerdict(
  certificate: Certificate | null,
  reason: string | null,
  failureCount: number,
  until: InstantMs | null,
): SecretVerdict {
  const issuance = reason === null ? null : { reason, failureCount, nextAttemptAt: null };
  return { changes: { certificate, issuance, renewalRequestedAt: null }, until };
}

/** A wildcard covers one label. A wildcard host needs the same wildcard. */
export function coversName(pattern: string, name: string): boolean {
  return pattern === name || pattern === name.replace(/^[^.]+(?=\.)/, "*");
}

function describeNames(names: readonly string[]): string {
  if (names.length === 0) return "it has no subject alternative name, which browsers require";
  const shown = names.slice(0, 3).map((name) => name.slice(0, 100));
  return `it is for ${shown.join(", ")}${names.length > 3 ? ` and ${names.length - 3} more` : ""}`;
}
