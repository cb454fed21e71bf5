/** A host name that routes use, with its owner and its certificate. */
import type { InstantMs } from "../../lib/clock.ts";
import type { Stored } from "../../model/stored.ts";

/** The maximum number of host names that the routes of a swarm use. */
export const hostsMax = 5_000;

/** Where a host's certificate comes from. `names` are candidates, of which the first that exists is used. */
export type CertificateSource =
  | { readonly kind: "off" | "internal" | "acme-http" }
  /** `names` is empty if no job is configured. */
  | { readonly kind: "acme-dns"; readonly names: readonly string[] }
  | { readonly kind: "secret"; readonly names: readonly string[] };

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
  readonly origin:
    | { readonly kind: "internal" }
    | { readonly kind: "acme"; readonly directory: string }
    | { readonly kind: "secret"; readonly secretId: string };
}

/** The leader's progress toward the next certificate. */
export interface Issuance {
  /** Why there is no new certificate yet, in words that a user can act on. Null if nothing is due. */
  readonly reason: string | null;
  /** The number of attempts that have failed since the last certificate. */
  readonly failureCount: number;
  readonly nextAttemptAt: InstantMs | null;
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
