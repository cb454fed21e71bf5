/**
 * The certificate authority interface that managers use. io/cluster/certificates.ts implements it
 * with X.509.
 */
import type { InstantMs } from "../lib/clock.ts";
import type { RootCa } from "../model/cluster.ts";
import type { NodeRole } from "../model/node.ts";

export type { RootCa };
/** The identity that a certificate states. */
export interface Identity {
  readonly nodeId: string;
  readonly clusterId: string;
  readonly role: NodeRole;
}
export interface NodeKey {
  readonly keyPem: string;
  /** The PKCS#10 certificate signing request for the key. */
  readonly csrPem: string;
}
/**
 * A root CA. If its key is kept outside the swarm, `urls` lists the external CAs that sign for it.
 */
export interface Signer extends RootCa {
  readonly urls?: readonly string[];
}
export interface CertificateAuthority {
  createRoot(now: InstantMs): Promise<RootCa>;
  /**
   * Parses a root that a user provided. `keyPem` is empty if an external CA has the key. Throws
   * ShoalError("invalid").
   */
  readRoot(certificatePem: string, keyPem: string, now: InstantMs): RootCa;
  /**
   * Signs the certificate of `next` with `root`, so that nodes that trust only `root` accept
   * certificates from `next`.
   */
  crossSign(root: Signer, next: RootCa): Promise<string>;
  /**
   * Resolves if one of the root's external CAs is reachable and proves that it signs for this root.
   */
  verifyExternalCa(root: Signer): Promise<void>;
  /**
   * Issues a certificate for `identity` with the request's key. Throws ShoalError("invalid") for a
   * malformed request.
   */
  sign(
    root: Signer,
    csrPem: string,
    identity: Identity,
    lifetimeMs: number,
    now: InstantMs,
  ): Promise<string>;
}

/**
 * Certificates are backdated by this much, so that a joining node whose clock is behind accepts
 * them.
 */
export const backdateMs: number = 3600 * 1000;
