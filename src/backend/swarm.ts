/** The backend contract for creating, joining, leaving and recovering a swarm. */
import type { Cluster, ClusterSpec } from "../model/cluster.ts";
import type { JoinToken, JoinTokenSpec } from "../model/join-token.ts";
import type { Availability } from "../model/node.ts";

/** The addresses as the user specified them. Unspecified addresses are empty. */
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
  /** The spec fields that the user specified. */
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
export interface AwaitedVolume {
  readonly name: string;
  /** The node that had it. */
  readonly nodeName: string;
  /** The service of an ordinary volume, or null for a managed one. */
  readonly serviceName: string | null;
}
/**
 * A preview of `--force-new-cluster` on this manager: the objects that would be kept and the
 * managers that would be demoted.
 */
export interface RecoveryPreview {
  /** The index of the last entry in this manager's Raft log. */
  readonly lastIndex: number;
  /** The time of the most recent change that this manager knows about. */
  readonly changedAtMs: number;
  /** True if the managers still have quorum, so that no recovery is needed. */
  readonly hasLeader: boolean;
  readonly counts: Readonly<
    Record<"nodes" | "services" | "networks" | "secrets" | "configs", number>
  >;
  /** The volumes that tasks wait for after a restore or a recovery. */
  readonly awaitedVolumes: readonly AwaitedVolume[];
  readonly otherManagers: readonly {
    readonly nodeId: string;
    readonly hostname: string;
    readonly address: string;
    /** Whether the address accepts connections. */
    readonly answers: boolean;
  }[];
}
export interface SwarmBackend {
  /** Creates a swarm and returns this node's ID. */
  init(request: InitRequest): Promise<string>;
  join(request: JoinSwarmRequest): Promise<void>;
  /** Returns a warning if the managers have not learned of it. */
  leave(force: boolean): Promise<readonly string[]>;
  /** Throws Docker's "This node is not a swarm manager" error on other nodes. */
  inspect(): Promise<Cluster>;
  update(
    version: number,
    spec: ClusterSpec,
    rotate: {
      readonly workerToken: boolean;
      readonly managerToken: boolean;
      readonly unlockKey: boolean;
    },
    /** A root certificate and its key in PEM format. Both are empty if none was specified. */
    root: { readonly certificatePem: string; readonly keyPem: string },
  ): Promise<void>;
  /** Works even if this manager has lost quorum. */
  recoveryPreview(): Promise<RecoveryPreview>;
  /** Returns all rows, including the swarm's keys and secrets, unencrypted. */
  backup(): Promise<Uint8Array>;
  /** Restores a backup on this node, which must not be part of a swarm. Returns the node's ID. */
  restore(backup: AsyncIterable<Uint8Array>, addresses: AdvertisedAddresses): Promise<string>;
  joinTokens(): Promise<readonly JoinToken[]>;
  createJoinToken(spec: JoinTokenSpec): Promise<JoinToken>;
  removeJoinToken(reference: string): Promise<void>;
  unlockKey(): Promise<string>;
  unlock(key: string): Promise<void>;
}
