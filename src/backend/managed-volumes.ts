/** The backend contract for the volumes that the managers track. */

import type { ManagedVolume } from "../features/volumes/model/managed-volume.ts";
import type { MoveTargetJson } from "../features/volumes/model/volume-types.ts";

/** A managed volume with the values that are derived from other rows. */
export interface ManagedVolumeView {
  readonly volume: ManagedVolume;
  readonly state: string;
  /** What an operator should know about the volume, or null if all is well. */
  readonly notice: string | null;
  /** The part of the notice about the release steps that the data lacks. */
  readonly missingSteps?: readonly string[];
  /** The names of the services that mount the volume. */
  readonly services: readonly string[];
  /** The stack that owns the data, or "" for the admins. */
  readonly stack: string;
  /** The volume's former data, newest first. */
  readonly keptCopies: readonly ManagedVolume[];
  /** The hostnames of the nodes that the row refers to, by node ID. */
  readonly nodeNames: ReadonlyMap<string, string>;
}

/** Volumes are referenced by their full name. */
export interface ManagedVolumeBackend {
  list(): Promise<readonly ManagedVolumeView[]>;
  get(name: string): Promise<ManagedVolumeView>;
  /** Starts a move. If `node` is null, the scheduler chooses one. */
  move(name: string, node: string | null): Promise<StartedTransfer>;
  /** Returns the other nodes, each with the reason why the volume cannot move there, if any. */
  listMoveTargets(name: string): Promise<readonly MoveTargetJson[]>;
  /** Starts the switch to the standby copy. */
  promote(name: string): Promise<StartedTransfer>;
  /** Returns warnings about what the tasks would lack after a promotion. It changes nothing. */
  checkPromotion(name: string): Promise<readonly string[]>;
  cancel(name: string): Promise<void>;
  /** `isForced` allows it while the current data is available. */
  adopt(name: string, node: string, isForced: boolean): Promise<void>;
  /** Makes a kept copy the valid one again. */
  adoptCopy(name: string, keptName: string): Promise<void>;
  forget(name: string, isForced: boolean): Promise<void>;
  /** Describes a volume that the swarm has, but not on this node. Returns null on a worker. */
  findElsewhere(name: string): RemoteVolume | null;
  /** Deletes a managed or ordinary volume on any node, and returns warnings. `node` selects among ordinary ones. */
  remove(request: {
    name: string;
    node: string | null;
    isForced: boolean;
  }): Promise<readonly string[]>;
}

/** A transfer has succeeded once `copyId` is the volume's copy. */
export interface StartedTransfer {
  readonly transferId: string;
  readonly copyId: string;
}

export interface RemoteVolume {
  readonly isManaged: boolean;
  /** The hostnames of its nodes. A managed volume that has not been placed yet has none. */
  readonly nodeNames: readonly string[];
}
