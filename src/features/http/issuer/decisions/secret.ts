/** Decides whether a host serves the certificate of a secret, and what its user is told. */
import { after, type InstantMs } from "../../../../lib/clock.ts";
import {
  type Certificate,
  describeUnknownIssuer,
  type HttpHost,
  isPubliclyTrusted,
} from "../../model/host.ts";
import { toWildcard } from "../../model/label-parsers.ts";
import { clockToleranceMs, expiryWarningMsMax } from "../limits.ts";
import { formatInstant } from "./renewal.ts";

export interface SecretContent {
  readonly secretName: string;
  /** A text is the reason why the secret is unusable. */
  readonly bundle:
    | {
        readonly certificate: Certificate;
        readonly names: readonly string[];
        readonly issuerNotAfter?: InstantMs | undefined;
      }
    | string;
}

export interface SecretVerdict {
  readonly changes: Pick<HttpHost, "certificate" | "issuance" | "renewalRequestedAt">;
  /** When the verdict changes although no row does. */
  readonly until: InstantMs | null;
  /** True if the only obstacle is that the certificate is not valid before `until`. */
  readonly isEarly?: true;
}

/** `content` is null if none of the secrets in `names` exists. */
export function judgeSecret(
  host: Pick<HttpHost, "name" | "certificate">,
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
  const current = host.certificate;
  const isNew = current?.chainPem !== certificate.chainPem;
  const working = current !== null && current.notAfter > now ? current : null;
  if (isNew && working !== null) {
    const defect =
      (bundle.issuerNotAfter ?? notAfter) <= now
        ? "its intermediate certificate has expired; replace that in the secret"
        : findLoss(working, certificate);
    if (defect !== null)
      return refuse(`${subject} is worse than the current one: ${defect}`, working.notAfter);
  }
  // A certificate that still works is kept until clients accept the new one.
  const usableAt = after(notBefore, working === null ? -clockToleranceMs : 0);
  if (isNew && usableAt > now) {
    const reason = `${subject} is not valid before ${formatInstant(notBefore)}`;
    return { ...refuse(reason, usableAt), isEarly: true };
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

/** Returns why clients that accept `current` may refuse `next`, or null. */
function findLoss(current: Certificate, next: Certificate): string | null {
  const { origin } = next;
  if (origin.kind !== "secret" || origin.isPublic) return null;
  const countLinks = ({ chainPem }: Certificate) => chainPem.split("-----BEGIN").length;
  const isShorter = current.origin.kind === "secret" && countLinks(next) < countLinks(current);
  if (origin.unknownIssuer !== undefined && (isShorter || isPubliclyTrusted(current))) {
    return describeUnknownIssuer(origin.unknownIssuer);
  }
  // A label that names another secret asks for its certificate.
  const isSameSecret =
    current.origin.kind === "secret" && current.origin.secretName === origin.secretName;
  return isSameSecret && isPubliclyTrusted(current)
    ? "it is self-signed or from a private CA, which browsers do not trust; to serve it anyway, put it in a secret with another name"
    : null;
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
  return pattern === name || pattern === toWildcard(name);
}

function describeNames(names: readonly string[]): string {
  if (names.length === 0) return "it has no subject alternative name, which browsers require";
  const shown = names.slice(0, 3).map((name) => name.slice(0, 100));
  return `it is for ${shown.join(", ")}${names.length > 3 ? ` and ${names.length - 3} more` : ""}`;
}
