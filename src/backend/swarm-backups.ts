/** The scheduled backups of the swarm, and its restore on new servers. */
import type { RestorePlan } from "../features/swarm-backups/model/plan.ts";
import type {
  RestoreStatusJson,
  SwarmBackupStatusJson,
} from "../features/swarm-backups/model/status.ts";
import type { AdvertisedAddresses } from "./swarm.ts";

/** `file` is the content of a repository's file, in base64. */
export interface SwarmBackupBackend {
  status(): Promise<SwarmBackupStatusJson>;
  /** Queues a backup, and returns its ID. */
  backUp(): Promise<string>;
  /** Loads an image of a backup on this node, which need not be part of a swarm. */
  loadImage(
    file: string,
    image: { readonly id: string; readonly name: string },
    signal: AbortSignal,
  ): Promise<void>;
  /** Makes this node, which must not be part of a swarm, the only node of the backup's swarm. */
  beginRestore(
    file: string,
    plan: RestorePlan,
    addresses: AdvertisedAddresses,
    signal: AbortSignal,
  ): Promise<void>;
  /** Starts the restores of the volumes that have no data yet, and lets tasks start. It can be repeated. */
  continueRestore(): Promise<void>;
  restoreStatus(): Promise<RestoreStatusJson>;
}
