/** The backend operations for the backups of managed volumes. */
import {
  RepositoryError,
  type RepositoryQuery,
  type VolumeBackupBackend,
} from "../../../backend/volume-backups.ts";
import type { StoreAccess } from "../../../daemon/common/store-access.ts";
import { requestSnapshots } from "../../../io/cluster/client.ts";
import type { Clock } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import type { Random } from "../../../lib/random.ts";
import { dialNode } from "../../../membership/advertised-addresses.ts";
import type { SwarmNode } from "../../../membership/swarm-node.ts";
import type { Node } from "../../../model/node.ts";
import type { Secret } from "../../../model/secret.ts";
import { isVolumeName } from "../../../model/volume.ts";
import type { View } from "../../../store/types.ts";
import type { SnapshotsRequest } from "../../../wire/backups.ts";
import { toRepositorySecret } from "../control/backups/jobs.ts";
import {
  chooseListingNode,
  chooseRestoreNode,
  chooseSecret,
  requestBackup,
  requestVerification,
  requireVerifiable,
  startRestore,
} from "../control/backups/requests.ts";
import {
  chooseLineage,
  chooseSnapshot,
  chooseStack,
  relateToVolume,
} from "../control/backups/restores.ts";
import { validateBackupSecret } from "../control/backups/status.ts";
import type { BackupSnapshot } from "../model/backup-snapshot.ts";
import { findStartedTransfer } from "./managed-volumes.ts";

/** Has a node list snapshots. `operation` begins the message of an error. */
export type SnapshotLister = (
  node: Node,
  request: SnapshotsRequest,
  operation: string,
) => Promise<readonly BackupSnapshot[]>;

export interface VolumeBackupBackendOptions
  extends Pick<StoreAccess, "linearizedState" | "change"> {
  readonly swarm: Pick<SwarmNode, "identity" | "state">;
  readonly clock: Clock;
  readonly random: Random;
  /** By default, the request goes to the node's cluster port. */
  readonly listSnapshots?: SnapshotLister | undefined;
}

/** It reads all rows, so the caller must set the `limits` of a user's queries. */
export function createVolumeBackupBackend(
  options: VolumeBackupBackendOptions,
): VolumeBackupBackend {
  const { swarm, clock, random, change } = options;
  const getView = async () => (await options.linearizedState()).view;
  const listOnNode: SnapshotLister = (node, request, operation) => {
    const address = dialNode(swarm.state(), node);
    return requestSnapshots(address, swarm.identity(), node.id, request, operation);
  };

  async function list(volumeName: string, secret: Secret, node: Node) {
    if (!isVolumeName(volumeName)) throw failure("invalid", `invalid volume name ${volumeName}`);
    const request = { volumeName, secret: toRepositorySecret(secret) };
    const nodeName = node.description?.hostname ?? node.id;
    const operation = `listing the snapshots of volume ${volumeName} on ${nodeName}`;
    try {
      validateBackupSecret(secret);
      return await (options.listSnapshots ?? listOnNode)(node, request, operation);
    } catch (error) {
      throw new RepositoryError(operation, error);
    }
  }

  return {
    async backUp(name) {
      return (await change(name, (view) => requestBackup(view, name, clock.now(), random))).jobId;
    },
    async snapshots(name, query) {
      const view = await getView();
      const node = chooseListingNode(view, name, query.node, swarm.state()?.nodeId ?? "");
      const snapshots = await list(name, findSecret(view, name, query), node);
      const related = relateToVolume(await getView(), name, snapshots);
      return related.filter((snapshot) => query.limits?.allowsSnapshot(snapshot) ?? true);
    },
    async restore(sourceName, query) {
      const view = await getView();
      const name = query.as ?? sourceName;
      const secret = findSecret(view, sourceName, query);
      const target = { name, sourceName, allowsNode: query.limits?.allowsNode };
      const node = chooseRestoreNode(view, target, query.node, clock.now());
      const snapshots = await list(sourceName, secret, node);
      const started = await change(name, (current) => {
        refuseIfAbandoned(query.signal, name);
        const related = relateToVolume(current, sourceName, snapshots);
        const snapshot = chooseSnapshot(current, sourceName, related, query, clock.now());
        const lineage = chooseLineage(snapshot, sourceName, name);
        const stack = query.limits?.newStack ?? chooseStack(snapshot, sourceName, name);
        const source = { secretId: secret.id, snapshot, lineage };
        const destination = { name, nodeId: node.id, stack };
        return { ...startRestore(current, destination, source, clock.now(), random), snapshot };
      });
      return { ...findStartedTransfer(name, started), snapshot: started.snapshot };
    },
    async verify(name, query) {
      const view = await getView();
      const node = requireVerifiable(view, name);
      const defaults = { ...query, as: null, node: null, secret: null, isVerification: true };
      const snapshots = await list(name, findSecret(view, name, defaults), node);
      const { jobId, snapshot } = await change(name, (current) => {
        refuseIfAbandoned(query.signal, name);
        const related = relateToVolume(current, name, snapshots);
        const snapshot = chooseSnapshot(current, name, related, defaults, clock.now());
        return { ...requestVerification(current, name, snapshot, clock.now(), random), snapshot };
      });
      return { jobId, snapshot };
    },
  };
}

function findSecret(view: View, name: string, { secret, limits }: RepositoryQuery): Secret {
  return chooseSecret(view, name, limits?.secretId ?? secret);
}

function refuseIfAbandoned({ aborted }: AbortSignal, name: string): void {
  if (aborted) throw failure("unavailable", `restoring volume ${name}: the request was canceled`);
}
