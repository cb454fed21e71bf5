/** Serves the requests for the swarm's backups and its restore. */
import type { SwarmBackupBackend } from "../../../backend/swarm-backups.ts";
import type { StoreAccess } from "../../../daemon/common/store-access.ts";
import type { Clock } from "../../../lib/clock.ts";
import { failure, ShoalError } from "../../../lib/errors.ts";
import type { Random } from "../../../lib/random.ts";
import { requireCluster } from "../../../manager/common/lookup.ts";
import { findVolume } from "../../../manager/common/task-volumes.ts";
import { decodeBackup } from "../../../membership/recovery/backup-content.ts";
import type { SwarmNode } from "../../../membership/swarm-node.ts";
import type { ImageStore } from "../../../specs/image/image-store.ts";
import type { ActionGroup, Feature, View } from "../../../store/types.ts";
import { parseBackupRepository } from "../../volumes/model/backup-repository.ts";
import { toStoredSnapshot } from "../../volumes/model/backup-snapshot.ts";
import { lineageOf } from "../../volumes/model/managed-volume.ts";
import { describeBackups } from "../control/exposure.ts";
import {
  awaitsData,
  describeRestore,
  labelNodes,
  releaseTasks,
  requireRestore,
  restoreVolume,
} from "../control/progress.ts";
import { rebuildSwarm } from "../control/rebuild.ts";
import { requestBackup } from "../control/schedule.ts";
import type { PlannedVolume } from "../model/plan.ts";
import type { OpenRepository } from "../repository/swarm-repository.ts";

const listMsMax = 30_000;

/** What a restore needs of the node itself. */
export interface RestoreHost {
  readonly images: Pick<ImageStore, "find" | "load">;
  readonly openRepository: OpenRepository;
  readonly features: readonly Feature[];
}

export interface SwarmBackupOptions {
  readonly swarm: Pick<SwarmNode, "restore">;
  readonly restoreHost?: RestoreHost | undefined;
  readonly clock: Clock;
  readonly random: Random;
}

export function createSwarmBackupBackend(
  store: StoreAccess,
  options: SwarmBackupOptions,
): SwarmBackupBackend {
  const { swarm, restoreHost, clock, random } = options;
  const open = (file: string, signal: AbortSignal) => {
    if (restoreHost === undefined)
      throw failure("not-implemented", "this node cannot read a repository");
    const repository = restoreHost.openRepository(parseBackupRepository("", file), signal);
    return { ...restoreHost, repository };
  };
  const change = async (decide: (view: View) => ActionGroup) => {
    if (decide(await store.view()).length === 0) return;
    await store.change("restore", (view) => ({ group: decide(view) }));
  };
  /** The living swarm may have replaced the snapshot that a drill has planned with a newer one. */
  const followLivingSwarm = async (planned: PlannedVolume): Promise<PlannedVolume> => {
    const view = await store.view();
    const secret = view.table("secrets").get(planned.secretId);
    if (secret === undefined || !awaitsData(planned.name, view)) return planned;
    const volume = findVolume(view, planned.name);
    const lineage = planned.lineage ?? (volume && lineageOf(volume));
    const { repository } = open(secret.spec.data, AbortSignal.timeout(listMsMax));
    // If the repository cannot be read, the restore of the volume reports that.
    const snapshots = await repository.listVolume(planned.name).catch(() => []);
    if (snapshots.some(({ id }) => id === planned.snapshot.id)) return planned;
    const newest = snapshots.findLast(
      ({ time, origin }) => time > planned.snapshot.time && origin?.lineage === lineage,
    );
    return newest === undefined ? planned : { ...planned, snapshot: toStoredSnapshot(newest) };
  };
  return {
    status: () => store.read(describeBackups),
    async backUp() {
      const request = () => store.change("backup", (view) => requestBackup(view, random));
      // Just after backups were switched on, the leader may be the first to create the row.
      const isRace = (error: unknown) => error instanceof ShoalError && error.code === "conflict";
      return (await request().catch((error) => (isRace(error) ? request() : Promise.reject(error))))
        .id;
    },
    async loadImage(file, { id, name }, signal) {
      const { repository, images } = open(file, signal);
      if (name.includes("@") && images.find(name) !== null) return;
      await repository.readImage(id, async (archive) => {
        for await (const _line of images.load(archive));
      });
    },
    async beginRestore(file, plan, addresses, signal) {
      const { repository, features } = open(file, signal);
      const content = await repository.readState(plan.state.id);
      const backup = decodeBackup(content, features);
      if (requireCluster(backup.store.view()).id !== plan.clusterId) {
        throw failure(
          "invalid",
          `restoring the swarm: snapshot ${plan.state.id} belongs to another swarm than the plan`,
        );
      }
      await swarm.restore(backup, addresses, (view) =>
        rebuildSwarm(view, plan, file, clock.now(), random),
      );
    },
    async continueRestore() {
      const { plan } = requireRestore(await store.view());
      await change(labelNodes);
      for (const planned of plan.volumes) {
        const volume = plan.isDrill ? await followLivingSwarm(planned) : planned;
        await change((view) => restoreVolume(view, volume, clock.now(), random));
      }
      await change(releaseTasks);
    },
    restoreStatus: () => store.read((view) => describeRestore(view, clock.now())),
  };
}
