/** A certificate whose key may have been stolen, and the progress of its revocation. */
import type { InstantMs } from "../../../lib/clock.ts";

/**
 * @limit Certificates of sites: Revocations of a host name that are not finished. Another request
 * is refused.
 */
export const revocationsMax = 4;

export interface Revocation {
  readonly serial: string;
  readonly notAfter: InstantMs;
  /** The ACME directory that has issued the certificate. */
  readonly directory: string;
  /** If true, other names can have copies of the certificate. */
  readonly isWildcard: boolean;
  /** The certificate without its chain, and the key that signs the request. Null once it is revoked. */
  readonly credentials: { readonly certificatePem: string; readonly keyPem: string } | null;
  /** The last attempt, if it has failed. */
  readonly failure: {
    readonly count: number;
    readonly message: string;
    readonly retryAt: InstantMs;
  } | null;
}

/** An expired certificate needs no revocation. */
export function isOpen({ credentials, notAfter }: Revocation, now: InstantMs): boolean {
  return credentials !== null && notAfter > now;
}
