/** Disaster recovery: previews a swarm with only this manager, and creates and reads backups. */

import type { AwaitedVolume, RecoveryPreview } from "../../backend/swarm.ts";
import { controlFeatures } from "../../features/control-features.ts";
import { isInDoubt } from "../../features/volumes/model/managed-volume.ts";
import { acceptsTls } from "../../io/cluster/client.ts";
import type { InstantMs } from "../../lib/clock.ts";
import { failure, ShoalError } from "../../lib/errors.ts";
import { runInSlices } from "../../lib/time-slices.ts";
import { shoalVersion } from "../../lib/version.ts";
import { findLostData } from "../../manager/common/lost-data.ts";
import { otherManagers } from "../../manager/control/one-manager.ts";
import type { Manager } from "../../manager/manager.ts";
import {
  type BackupContent,
  backupBytesMax,
  decodeBackup,
  encodeBackup,
} from "../../membership/recovery/backup-content.ts";
import type { View } from "../../store/types.ts";

/**
 * Builds the preview from this manager's local store, which is the best information available
 * without a leader.
 */
export async function recoveryPreview(
  { store, raft }: Pick<Manager, "store" | "raft">,
  ownId: string,
  dial: (address: string) => string,
  answers: (address: string) => Promise<boolean> = acceptsTls,
): Promise<RecoveryPreview> {
  const view = store.view();
  const tables = ["nodes", "services", "tasks", "networks", "secrets", "configs"] as const;
  const times = tables.flatMap((name) =>
    [...view.table(name).all()].map((row) => row.meta.updatedAt),
  );
  const { lastIndex, leader } = raft.status();
  const size = (name: (typeof tables)[number]) => view.table(name).size;
  const preview = {
    lastIndex,
    changedAtMs: times.reduce((newest, time) => Math.max(newest, time), 0),
    hasLeader: leader !== null,
    awaitedVolumes: listAwaitedVolumes(view),
    counts: {
      nodes: size("nodes"),
      services: size("services"),
      networks: size("networks"),
      secrets: size("secrets"),
      configs: size("configs"),
    },
  };
  const others = otherManagers(view, ownId).map(async (node) => {
    const address = node.manager?.address ?? node.clusterAddress;
    const hostname = node.description?.hostname ?? "";
    return { nodeId: node.id, hostname, address, answers: await answers(dial(address)) };
  });
  return { ...preview, otherManagers: await Promise.all(others) };
}

function listAwaitedVolumes(view: View): readonly AwaitedVolume[] {
  const managed = [...view.table("volumes").all()]
    .filter((volume) => volume.keptFrom === undefined && volume.nodeId !== null)
    .filter((volume) => isInDoubt(volume) || volume.state === "missing")
    .map(({ name, nodeName }) => ({ name, nodeName, serviceName: null }));
  const ordinary = [...view.table("services").all()].flatMap((service) =>
    Object.keys(service.dataLocations ?? {}).flatMap((slot) => {
      const { volumes = [], nodeName = "" } = findLostData(service, Number(slot), view) ?? {};
      return volumes.map((name) => ({ name, nodeName, serviceName: service.spec.name }));
    }),
  );
  return [...managed, ...ordinary];
}

/**
 * Creates a backup of all committed state. Without a leader, it contains this manager's possibly
 * stale state.
 */
export async function takeBackup(
  { store, raft }: Pick<Manager, "store" | "raft">,
  nodeId: string,
  now: InstantMs,
): Promise<Uint8Array> {
  let isCurrent = raft.status().leader !== null;
  try {
    if (isCurrent) await raft.linearize();
  } catch (error) {
    if (!(error instanceof ShoalError && error.code === "unavailable")) throw error;
    isCurrent = false;
  }
  const { term } = raft.status();
  return await runInSlices(
    encodeBackup({ store, term, nodeId, release: shoalVersion, takenAtMs: now, isCurrent }),
  );
}

export async function readBackup(stream: AsyncIterable<Uint8Array>): Promise<BackupContent> {
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of stream) {
    bytes += chunk.length;
    if (bytes > backupBytesMax) {
      throw failure(
        "invalid",
        `restoring a swarm: the backup has more than ${backupBytesMax} bytes`,
      );
    }
    chunks.push(chunk);
  }
  return decodeBackup(Buffer.concat(chunks), controlFeatures);
}
