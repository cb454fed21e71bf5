/** The backend contract for creating, joining, leaving and recovering a swarm. */
import type { Cluster, ClusterSpec } from "../model/cluster.ts";
import type { JoinToken, JoinTokenSpec } from "../model/join-token.ts";
import type { Availability } from "../model/node.ts";

/** As the command's user gave them; empty where not. */
export interface AdvertisedAddresses {
  readonly listenAddress: string;
  readonly advertiseAddress: string;
  readonly dataPathAddress: string;
}
export interface InitRequest extends AdvertisedAddresses {
  readonly dataPathPort: number;
  readonly forceNewCluster: boolean;
  readonly autoLockManagers: boolean;
  readonly availability: Availability;
  readonly addressPools: readonly string[];
  readonly subnetSize: number;
  /** Fields of the spec that were given. */
  readonly spec: Partial<ClusterSpec>;
}
export interface JoinSwarmRequest {
  readonly listenAddress: string;
  readonly advertiseAddress: string;
  readonly dataPathAddress: string;
  readonly remoteAddresses: readonly string[];
  readonly joinToken: string;
  readonly availability: Availability;
}
/** The outcome of `--force-new-cluster` on this manager: the rows that stay, and the managers that would be none any more. */
export interface RecoveryPreview {
  /** Of the last entry in this manager's log. */
  readonly lastIndex: number;
  /** When a row was last changed, as far as this manager knows. */
  readonly changedAtMs: number;
  /** A majority lives: nothing has to be recovered. */
  readonly hasLeader: boolean;
  readonly counts: Readonly<
    Record<"nodes" | "services" | "networks" | "secrets" | "configs", number>
  >;
  readonly otherManagers: readonly {
    readonly nodeId: string;
    readonly hostname: string;
    readonly address: string;
    /** Something listens there. */
    readonly answers: boolean;
  }[];
}
export interface SwarmBackend {
  /** Answers the id of this node. */
  init(request: InitRequest): Promise<string>;
  join(request: JoinSwarmRequest): Promise<void>;
  leave(force: boolean): Promise<void>;
  /** Refused with docker's "This node is not a swarm manager. …" where it is none. */
  inspect(): Promise<Cluster>;
  update(
    version: number,
    spec: ClusterSpec,
    rotate: {
      readonly workerToken: boolean;
      readonly managerToken: boolean;
      readonly unlockKey: boolean;
    },
    /** A root certificate and its key, as PEM; empty texts where none is given. */
    root: { readonly certificatePem: string; readonly keyPem: string },
  ): Promise<void>;
  /** Answered also by a manager that has lost the others. */
  recoveryPreview(): Promise<RecoveryPreview>;
  /** All rows with the swarm's keys and secrets, in the clear. */
  backup(): Promise<Uint8Array>;
  /** Takes such a backup up on this node, which must be in no swarm. Answers the id of the node. */
  restore(backup: AsyncIterable<Uint8Array>, addresses: AdvertisedAddresses): Promise<string>;
  joinTokens(): Promise<readonly JoinToken[]>;
  createJoinToken(spec: JoinTokenSpec): Promise<JoinToken>;
  removeJoinToken(reference: string): Promise<void>;
  unlockKey(): Promise<string>;
  unlock(key: string): Promise<void>;
}
