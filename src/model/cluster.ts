/** The cluster itself: one row, named "default". */
import type { StoredNetworkSecrets } from "./encryption.ts";
import type { JoinToken } from "./join-token.ts";
import type { SignInRecord } from "./sign-ins.ts";
import type { Labels, Stored } from "./stored.ts";

export interface ClusterSpec {
  readonly name: string;
  readonly labels: Labels;
  readonly taskHistoryLimit: number;
  readonly snapshotInterval: number;
  readonly keepOldSnapshots: number;
  readonly logEntriesForSlowFollowers: number;
  readonly electionTick: number;
  readonly heartbeatTick: number;
  readonly heartbeatPeriodNs: number;
  /** True once an update named the period. Otherwise docker's default is only shown, and silent nodes are down sooner. */
  readonly heartbeatIsSet?: boolean;
  readonly nodeCertExpiryNs: number;
  readonly autoLockManagers: boolean;
  /** Another number than before asks for another root certificate. */
  readonly forceRotate?: number;
  readonly externalCas?: readonly ExternalCa[];
}
/** An authority outside the swarm that signs nodes' certificates, by cfssl's protocol. */
export interface ExternalCa {
  readonly url: string;
  readonly options: Labels;
  /** Root certificate that it signs for, as PEM; empty: the swarm's present one. */
  readonly certificatePem: string;
}
export interface RootCa {
  readonly certificatePem: string;
  readonly keyPem: string;
  /** Part of both tokens: SHA-256 of the certificate, base 36, 50 digits. */
  readonly digest: string;
  /** SHA-256 of its public key, hexadecimal; absent from roots of earlier releases until the first rotation. */
  readonly keyDigest?: string;
  /** Roots before this one, the last one first. */
  readonly earlier?: readonly EarlierRoot[];
}
export interface EarlierRoot {
  readonly certificatePem: string;
  readonly digest: string;
  readonly keyDigest: string;
  /** Certificate of the root that came next, signed by this one: for nodes that know only this one. */
  readonly bridgePem: string;
}
export interface NextRoot extends RootCa {
  readonly keyDigest: string;
  /** Its certificate, signed by the present root. */
  readonly bridgePem: string;
}
export interface Cluster extends Stored {
  readonly spec: ClusterSpec;
  readonly rootCa: RootCa;
  /** The root that takes the place of `rootCa` when every node has a certificate of it; it signs already. */
  readonly nextRoot?: NextRoot | null;
  readonly joinTokens: { readonly worker: string; readonly manager: string };
  /** Those that users made; absent: none. A rotation of the root certificate ends them. */
  readonly madeTokens?: readonly JoinToken[];
  /** Key that a stopped manager needs to start again; absent without autolock. */
  readonly unlockKey?: string | null;
  readonly addressPools: readonly string[];
  /** Prefix length of the subnets cut from the pools. */
  readonly subnetSize: number;
  readonly dataPathPort: number;
  /** For encrypted networks; null or absent while there is none. */
  readonly networkSecrets?: StoredNetworkSecrets | null;
  /** Absent until the first sign-in to a dashboard. */
  readonly signIns?: SignInRecord;
  /** Ids of nodes that were removed: their certificates are refused. */
  readonly removedNodes: readonly string[];
}
