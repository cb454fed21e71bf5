/** The backend operations for the backups of managed volumes. */
import type { VolumeBackupBackend } from "../../backend/volume-backups.ts";
import { requestSnapshots } from "../../io/cluster/client.ts";
import type { Clock } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import { toRepositorySecret } from "../../manager/backups/jobs.ts";
import {
  chooseListingNode,
  chooseRestoreNode,
  chooseSecret,
  requestBackup,
  startRestore,
} from "../../manager/backups/requests.ts";
import { dialAddress } from "../../membership/advertised-addresses.ts";
import type { SwarmNode } from "../../membership/swarm-node.ts";
import { selectSnapshot } from "../../model/backup-snapshot.ts";
import type { Node } from "../../model/node.ts";
import type { Secret } from "../../model/secret.ts";
import { isVolumeName } from "../../model/volume.ts";
import { findStartedTransfer } from "./managed-volumes.ts";
import type { StoreAccess } from "./store-access.ts";

export interface VolumeBackupBackendOptions extends Pick<StoreAccess, "view" | "change"> {
  readonly swarm: Pick<SwarmNode, "identity" | "state">;
  readonly clock: Clock;
  readonly random: Random;
}

export function createVolumeBackupBackend(
  options: VolumeBackupBackendOptions,
): VolumeBackupBackend {
  const { swarm, clock, random, change } = options;

  async function listSnapshots(volumeName: string, secret: Secret, node: Node) {
    if (!isVolumeName(volumeName)) throw failure("invalid", `invalid volume name ${volumeName}`);
    const address = dialAddress(swarm.state(), node.clusterAddress);
    const request = { volumeName, secret: toRepositorySecret(secret) };
    const nodeName = node.description?.hostname ?? node.id;
    const operation = `listing the snapshots of volume ${volumeName} on ${nodeName}`;
    return await requestSnapshots(address, swarm.identity(), node.id, request, operation);
  }

  return {
    async backUp(name) {
      return (await change(name, (view) => requestBackup(view, name, clock.now(), random))).jobId;
    },
    async snapshots(name, query) {
      const view = await options.view();
      const node = chooseListingNode(view, name, query.node, swarm.state()?.nodeId ?? "");
      return await listSnapshots(name, chooseSecret(view, name, query.secret), node);
    },
    async restore(sourceName, query) {
      const view = await options.view();
      const name = query.as ?? sourceName;
      const secret = chooseSecret(view, sourceName, query.secret);
      const node = chooseRestoreNode(view, { name, sourceName }, query.node, clock.now());
      const snapshots = await listSnapshots(sourceName, secret, node);
      const snapshot = selectSnapshot(snapshots, query.at);
      if (snapshot === undefined) {
        const reason =
          snapshots.length === 0
            ? `the repository in secret ${secret.spec.name} has no snapshot of it`
            : `no snapshot matches; "shoal volume snapshots ${sourceName}" lists them`;
        throw failure("not-found", `cannot restore volume ${sourceName}: ${reason}`);
      }
      const source = { secretId: secret.id, snapshot };
      const started = await change(name, (current) =>
        startRestore(current, { name, nodeId: node.id }, source, clock.now(), random),
      );
      return { ...findStartedTransfer(name, started), snapshot };
    },
  };
}
