/** Reads the identity under which a swarm takes the snapshots of a volume from the rows. */

import type { View } from "../../../../store/types.ts";
import type { BackupOwner } from "../../model/backup-owner.ts";
import type { SwarmIdentity } from "../../model/backup-snapshot.ts";
import { lineageOf, type ManagedVolume } from "../../model/managed-volume.ts";
import { getVolumeStack } from "../lookup.ts";

export function getSwarmIdentity(view: View): SwarmIdentity {
  const [cluster] = view.table("clusters").all();
  return { clusterId: cluster?.id ?? "", recoveryId: cluster?.recoveryId ?? null };
}

export function getBackupOwner(volume: ManagedVolume, view: View): BackupOwner {
  // An earlier release records neither a lineage nor whether a new generation kept the data.
  const isOnlyData = volume.generation === 1;
  const continuesUntagged = isOnlyData || volume.lineage === undefined;
  return {
    ...getSwarmIdentity(view),
    lineage: lineageOf(volume),
    stack: getVolumeStack(view, volume) ?? "",
    untaggedSince: continuesUntagged ? volume.meta.createdAt : null,
    isOnlyData,
  };
}
