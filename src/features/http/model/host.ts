/** A host name that routes use, with its owner and its certificate. */
import type { InstantMs } from "../../../lib/clock.ts";
import type { Stored } from "../../../model/stored.ts";
import type { Revocation } from "./revocation.ts";
import { isStagingDirectory } from "./settings.ts";

/** @limit HTTP routes: Routed host names. One label has at most 8,192 characters. */
export const hostsMax = 5_000;

/** Where a host's certificate comes from. `names` are candidates, of which the first that exists is used. */
export type CertificateSource =
  | { readonly kind: "off" | "internal" | "acme-http" }
  /** `names` is empty if no job is configured. */
  | { readonly kind: "acme-dns"; readonly names: readonly string[] }
  | { readonly kind: "secret"; readonly names: readonly string[] };

export type ChallengeType = "http-01" | "dns-01";

export interface AcmeOrigin {
  readonly kind: "acme";
  readonly directory: string;
  readonly challenge?: ChallengeType;
  /** When the certificate was stored, by the leader's clock. */
  readonly obtainedAt?: InstantMs;
  /** A time in the renewal window that the certificate authority suggests (ARI, RFC 9773). */
  readonly renewAt?: InstantMs;
}

export interface SecretOrigin {
  readonly kind: "secret";
  readonly secretId: string;
  /** Unlike the ID, it stays when the secret gets new content. */
  readonly secretName?: string;
  /** True if the chain leads to a root that browsers trust. */
  readonly isPublic?: true;
  /** The issuer at which the chain ends, if it is neither such a root nor in the secret. */
  readonly unknownIssuer?: string;
}

export interface Certificate {
  /** The certificate, followed by its intermediates. */
  readonly chainPem: string;
  readonly keyPem: string;
  /** The serial number in lower-case hexadecimal. */
  readonly serial: string;
  /** The issuer's name, for display. */
  readonly issuer: string;
  readonly notBefore: InstantMs;
  readonly notAfter: InstantMs;
  readonly origin: { readonly kind: "internal" } | AcmeOrigin | SecretOrigin;
  /** Set if this is a copy of the certificate of that wildcard name. */
  readonly wildcard?: string;
}

/** The leader's progress toward the next certificate. */
export interface Issuance {
  /** Why there is no new certificate yet, in words that a user can act on. Null if nothing is due. */
  readonly reason: string | null;
  /** The number of attempts that have failed since the last certificate. */
  readonly failureCount: number;
  readonly nextAttemptAt: InstantMs | null;
  /** It contains a private key, so the API must not show it. */
  readonly order?: AcmeOrder | undefined;
  readonly record?: DnsRecord | undefined;
  readonly failure?: AcmeFailure | undefined;
  readonly limits?: AcmeLimits | undefined;
}

/** An order that is under way. It is stored before the certificate authority is asked for it. */
export interface AcmeOrder {
  readonly directory: string;
  readonly challenge: ChallengeType;
  readonly accountUrl: string;
  /** The key of the new certificate. */
  readonly keyPem: string;
  /** While it is null, the order may or may not exist. */
  readonly url: string | null;
}

/** A TXT record that a user's job has been told to create, and has not removed yet. */
export interface DnsRecord {
  readonly jobId: string;
  readonly value: string;
  readonly phase: "present" | "visible" | "cleanup";
  /** The job's run that performs the phase. */
  readonly iteration: number;
}

/**
 * An `outage`, a rate `limit` and a failed `job` keep the order for the next attempt. An order is
 * `lost` if the certificate authority no longer knows it or its account.
 */
export type FailureKind = "outage" | "limit" | "job" | "lost" | "refusal" | "validation";

/** The last attempt, which has failed. */
export interface AcmeFailure {
  readonly kind: FailureKind;
  /** The number of failures of the same kind directly before it. */
  readonly repeats: number;
  readonly at: InstantMs;
  readonly message: string;
  readonly retryAt: InstantMs;
  /** A checksum of the settings and the user's request. If they change, the wait ends. */
  readonly inputs: number;
  /** What the leader's own check of the name has found after a failed validation. */
  readonly checkProblem: string | null;
}

/** What delays the next attempt at one certificate authority, even if a user asks for it. */
export interface AcmeLimits {
  readonly directory: string;
  readonly failedValidations: readonly InstantMs[];
  /** The time in the last `Retry-After` header. */
  readonly blockedUntil: InstantMs | null;
}

export interface HttpHost extends Stored {
  readonly name: string;
  /**
   * The stack whose routes are served for this name. It is empty for services without a stack and
   * for Shoal's own routes, and null while no route uses the name.
   */
  readonly stack: string | null;
  readonly source: CertificateSource;
  /** It is served until a new one exists, even if `source` has changed. */
  readonly certificate: Certificate | null;
  readonly issuance: Issuance | null;
  /** Set while a user's request for a new certificate is unanswered. */
  readonly renewalRequestedAt: InstantMs | null;
  /** Those of the last request, and earlier ones that it found open. They contain private keys. */
  readonly revocations?: readonly Revocation[];
}

/** Returns true if the proxies present the host's certificate. */
export function isServed({ stack, source }: HttpHost): boolean {
  return stack !== null && source.kind !== "off";
}

/** Any ACME server but a staging one counts, because an admin has chosen it for the swarm's clients. */
export function isPubliclyTrusted({ origin }: Certificate): boolean {
  if (origin.kind === "acme") return !isStagingDirectory(origin.directory);
  return origin.kind === "secret" && origin.isPublic === true;
}

export function describeUnknownIssuer(issuer: string): string {
  return `its chain ends at the unknown issuer ${JSON.stringify(issuer)}; add the intermediate certificates to the secret, as in fullchain.pem, and the root of a private CA too`;
}

/** Returns true if the certificate stays in service although the swarm now has another ACME directory. */
export function outlastsDirectory(certificate: Certificate | null, directory: string): boolean {
  const origin = certificate?.origin;
  return (
    origin?.kind === "acme" &&
    origin.directory !== directory &&
    !isStagingDirectory(origin.directory)
  );
}

/** No public certificate authority issues certificates for these domains. */
const privateDomains =
  /(^[^.]+|\.(localhost|test|example|invalid|local|internal|lan|home|corp|home\.arpa)|(^|\.)example\.(com|net|org))$/;

export function isPrivateName(name: string): boolean {
  return privateDomains.test(name);
}

/** Such a name always means the client's own host, so no other host can validate it. */
export function isLoopbackName(name: string): boolean {
  return /(^|\.)localhost$/.test(name);
}
