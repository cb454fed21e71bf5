/** Takes one backup of the swarm: its images, then its state, and then it removes the obsolete snapshots. */
import { getText } from "../../../lib/advice.ts";
import type { Clock } from "../../../lib/clock.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";
import { runInSlices } from "../../../lib/time-slices.ts";
import { nodeName } from "../../../manager/common/lookup.ts";
import { listUsedImages } from "../../../manager/control/used-images.ts";
import { hostedManifestId } from "../../../model/hosted-manifest.ts";
import { parseReference, withDefaultTag } from "../../../specs/image/reference.ts";
import { isImageId } from "../../../specs/image/retention.ts";
import { readPinned } from "../../../store/pinned-reads.ts";
import type { Store, View } from "../../../store/types.ts";
import { hasResticProblem } from "../../volumes/backup/adapters/restic-errors.ts";
import { findSecret, hasBackups } from "../../volumes/control/backups/jobs.ts";
import { getSwarmIdentity } from "../../volumes/control/backups/owner.ts";
import { findSecretProblem } from "../../volumes/control/backups/status.ts";
import { parseBackupRepository } from "../../volumes/model/backup-repository.ts";
import { getBackupPolicy, getBackupState } from "../control/lookup.ts";
import type { JobOutcome } from "../control/schedule.ts";
import { maintenanceIntervalMs } from "../model/limits.ts";
import { findObsoleteSnapshots, listCompleteImages, writeStateTags } from "../model/snapshots.ts";
import type { OpenRepository, SwarmRepository } from "../repository/swarm-repository.ts";
import { type SavedImages, type SwarmImages, saveImages } from "./images.ts";

export interface BackupContext {
  readonly store: Store;
  readonly clock: Clock;
  readonly images: SwarmImages;
  readonly openRepository: OpenRepository;
  /** Returns the content of a swarm backup with every committed change. */
  readState(): Promise<Uint8Array>;
  isClockTrusted(): boolean;
}

export async function backUpSwarm(
  context: BackupContext,
  jobId: string,
  signal: AbortSignal,
): Promise<JobOutcome> {
  const { store, clock } = context;
  const view = store.view();
  const policy = getBackupPolicy(view);
  const problem =
    policy === null ? "backups were switched off" : findSecretProblem(view, policy.secretName);
  const secret = findSecret(view, policy?.secretName ?? "");
  if (policy === null || secret === undefined || problem !== null)
    return { reason: getText(problem ?? "") };
  const { secretName, retention } = policy;
  const { recoveries, maintainedAt } = getBackupState(view);
  const swarm = getSwarmIdentity(view);
  // The volumes of a repository check and prune it, and read a part of its data too.
  const volumeSnapshotIds = [...view.table("volumes").all()].flatMap(({ backup }) =>
    backup?.last?.secretId === secret.id ? [backup.last.snapshot.id] : [],
  );
  const isShared = volumeSnapshotIds.length > 0;
  const repository = context.openRepository(
    parseBackupRepository(secretName, secret.spec.data),
    signal,
  );
  const before = await listOrCreate(repository, !hasBackups(secret, view));

  // The state is read first, so that it names no image that a later deployment has brought.
  const [at, index] = [clock.now(), store.view().index];
  const content = await context.readState();
  const references = await runInSlices(readPinned(store, listUsedImages));
  const images = await saveImages([...references], {
    images: context.images,
    repository,
    swarm,
    signal,
    saved: listCompleteImages(before, swarm),
    findHosted: (reference) => findHostedDigest(reference, store.view()),
  });
  const state = { swarm, recoveries, index, uses: images.ids };
  const shortId = await repository.writeState(content, (sizeBytes) =>
    writeStateTags({ ...state, sizeBytes }),
  );
  const all = await repository.list();
  const created = all.states.find(({ id }) => id.startsWith(shortId));
  if (created === undefined)
    throw failure("internal", `snapshot ${shortId} is missing from the repository`);

  const warnings = [...images.problems, ...warnAboutUnknown(images, store.view())];
  const attempt = (activity: string, work: () => Promise<void>) =>
    work().catch(
      (error: unknown) => void warnings.push(`${activity} failed: ${errorMessage(error)}`),
    );
  let missingSnapshotIds: readonly string[] = [];
  if (isShared) {
    await attempt("looking for the backups of volumes", async () => {
      const ids = await repository.listIds();
      missingSnapshotIds = volumeSnapshotIds.filter((id) => !ids.has(id));
    });
  }
  // A snapshot that could not be read may need any image.
  const mayRemove = context.isClockTrusted() && !all.isPartial;
  if (mayRemove && retention !== null) {
    const obsolete = findObsoleteSnapshots(all, created, retention);
    await attempt("removing old snapshots", () => repository.forget(obsolete));
  }
  const warningCount = warnings.length;
  const isDue = mayRemove && !isShared && at - (maintainedAt ?? at) >= maintenanceIntervalMs;
  if (isDue) await attempt("checking and pruning the repository", () => repository.maintain());
  const warning = warnings.slice(0, 3).join("; ") || null;
  return {
    last: {
      jobId,
      secretName,
      snapshotId: created.id,
      at,
      index,
      imageCount: images.ids.length,
      missingSnapshotIds,
      warning,
    },
    isMaintained: isDue && warnings.length === warningCount,
  };
}

/** A repository that has vanished is usually on a disk that is not mounted, so it is not created again. */
async function listOrCreate(
  repository: SwarmRepository,
  mayCreate: boolean,
): ReturnType<SwarmRepository["list"]> {
  try {
    return await repository.list();
  } catch (error) {
    if (!hasResticProblem(error, "missing")) throw error;
    if (!mayCreate) {
      throw failure(
        "not-found",
        'the repository that holds the earlier backups does not exist on the leader; correct the secret, mount the repository on every manager if it is a directory, or create a new one with "restic -r REPOSITORY init"',
        error,
      );
    }
  }
  await repository.create();
  return { states: [], images: [], isPartial: false };
}

function findHostedDigest(reference: string, view: View): string | null {
  const table = view.table("hostedManifests");
  if (table.size === 0 || isImageId(reference)) return null;
  const { domain, path, tag, digest } = withDefaultTag(parseReference(reference));
  if (domain === "docker.io") return null;
  const [row] =
    digest === null
      ? table.by("tag", `${path}:${tag}`)
      : [table.get(hostedManifestId(path, digest))];
  return row?.digest ?? null;
}

function warnAboutUnknown({ unknown }: SavedImages, view: View): readonly string[] {
  const absent = [...view.table("nodes").by("manager", "yes")].find(
    ({ state }) => state === "down",
  );
  if (absent === undefined || unknown.length === 0) return [];
  return [
    `it may lack an image such as ${unknown[0]}, because manager ${nodeName(view, absent.id)} is down`,
  ];
}
