/**
 * The cluster's settings and certificate authority. The store has a single cluster row, named
 * "default".
 */

import type { StoredNetworkSecrets } from "./encryption.ts";
import type { JoinToken } from "./join-token.ts";
import type { MeshPhase } from "./mesh.ts";
import type { SignInRecord } from "./sign-ins.ts";
import type { Labels, Stored } from "./stored.ts";

export interface ClusterSpec {
  readonly name: string;
  readonly labels: Labels;
  readonly taskHistoryLimit: number;
  readonly snapshotInterval: number;
  readonly keepOldSnapshots: number;
  readonly logEntriesForSlowFollowers: number;
  /** As in dockerd, the ticks are only stored. */
  readonly electionTick: number;
  readonly heartbeatTick: number;
  readonly heartbeatPeriodNs: number;
  /**
   * True once an update has set the heartbeat period. Until then, Docker's default is only
   * displayed, and silent nodes are marked down sooner.
   */
  readonly heartbeatIsSet?: boolean;
  readonly nodeCertExpiryNs: number;
  readonly autoLockManagers: boolean;
  /** Changing this number triggers a rotation of the root certificate. */
  readonly forceRotate?: number;
  readonly externalCas?: readonly ExternalCa[];
}
/** An external certificate authority that signs node certificates using the CFSSL protocol. */
export interface ExternalCa {
  readonly url: string;
  readonly options: Labels;
  /**
   * The root certificate that this CA signs for, in PEM format. Empty means the swarm's current
   * root.
   */
  readonly certificatePem: string;
}
export interface RootCa {
  readonly certificatePem: string;
  readonly keyPem: string;
  /** The SHA-256 digest of the certificate, as 50 base-36 digits. Both join tokens contain it. */
  readonly digest: string;
  /**
   * The hexadecimal SHA-256 digest of the public key. Roots created by earlier releases lack it
   * until the first rotation.
   */
  readonly keyDigest?: string;
  /** The previous roots, most recent first. */
  readonly earlier?: readonly EarlierRoot[];
}
export interface EarlierRoot {
  readonly certificatePem: string;
  readonly digest: string;
  readonly keyDigest: string;
  /**
   * The next root's certificate, cross-signed by this root, for nodes that trust only this root.
   */
  readonly bridgePem: string;
}
export interface NextRoot extends RootCa {
  readonly keyDigest: string;
  /** This root's certificate, cross-signed by the current root. */
  readonly bridgePem: string;
}
export interface Cluster extends Stored {
  readonly spec: ClusterSpec;
  readonly rootCa: RootCa;
  /**
   * The new root during a rotation. It already signs certificates, and it replaces `rootCa` when
   * every node has a certificate from it.
   */
  readonly nextRoot?: NextRoot | null;
  readonly joinTokens: { readonly worker: string; readonly manager: string };
  /**
   * Additional join tokens that users created, if any. Rotating the root certificate revokes them.
   */
  readonly madeTokens?: readonly JoinToken[];
  /** The key that unlocks a manager after a restart. Absent if autolock is disabled. */
  readonly unlockKey?: string | null;
  readonly addressPools: readonly string[];
  /** The prefix length of the subnets that are allocated from the pools. */
  readonly subnetSize: number;
  readonly dataPathPort: number;
  /** The secrets for encrypted networks. Null or absent if there is no encrypted network. */
  readonly networkSecrets?: StoredNetworkSecrets | null;
  /** Null or absent while the mesh is off. The label `shoal.mesh` says where it is heading. */
  readonly meshPhase?: MeshPhase | null;
  /** Absent until the first sign-in to a dashboard. */
  readonly signIns?: SignInRecord;
  /** Absent until the first user is created. */
  readonly userAuthority?: UserAuthority;
  /**
   * Changes whenever the swarm is restored from a backup or forced to a single manager. The original
   * swarm may still be running with the same cluster ID.
   */
  readonly recoveryId?: string;
  /** Set if the swarm was restored as a drill beside its original, so that it must not act on the world. */
  readonly isDrill?: true | undefined;
  /** The IDs of removed nodes. Their certificates are rejected. */
  readonly removedNodes: readonly string[];
}

export interface AuthorityKeys {
  readonly certificatePem: string;
  readonly keyPem: string;
  /** The number of rotations before this authority. Absent means 0. */
  readonly generation?: number;
}

/** The certificate authority for users. It is independent of the authority for nodes. */
export interface UserAuthority extends AuthorityKeys {
  /** During a rotation, the successor. It signs new users' certificates, but not yet the managers'. */
  readonly next?: AuthorityKeys;
  /** Additional DNS names and IP addresses under which users reach the managers. */
  readonly hosts: readonly string[];
}
