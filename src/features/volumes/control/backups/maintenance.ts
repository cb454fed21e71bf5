/** Decides when a repository is checked and pruned, and which part of its data the check reads. */
import { after, type InstantMs } from "../../../../lib/clock.ts";
import { readBackupPolicy } from "../../../../model/backup-policy.ts";
import type { View } from "../../../../store/types.ts";
import { isDirectoryRepository } from "../../model/backup-repository.ts";
import type { ManagedVolume } from "../../model/managed-volume.ts";
import type { CheckedPart, VolumeBackup } from "../../model/volume-backup.ts";
import { checkPercentDefault, maintenanceIntervalMs, maintenanceRetryMs } from "./limits.ts";

interface Repository {
  /** The time of the latest successful check and prune. */
  maintainedAt: number;
  checked: VolumeBackup["maintenance"]["checked"];
  /** The largest share that the label of a volume requests. */
  checkPercent: number | null;
}

/** The volumes of one repository share its maintenance. */
export class MaintenancePlan {
  readonly #view: View;
  readonly #repositories = new Map<string, Repository>();
  readonly #isDirectory = new Map<string, boolean>();

  constructor(view: View) {
    this.#view = view;
  }

  /** Must be called for all volumes before the other methods. */
  add(volume: ManagedVolume): void {
    if (volume.backup?.last == null) return;
    const repository = this.#find(volume);
    const { at, hasRun, error, checked } = volume.backup.maintenance;
    if (hasRun && error === null) repository.maintainedAt = Math.max(repository.maintainedAt, at);
    if ((checked?.at ?? 0) > (repository.checked?.at ?? 0)) repository.checked = checked;
    const percent = readBackupPolicy(volume.labels)?.checkPercent ?? null;
    if (percent !== null) repository.checkPercent = Math.max(repository.checkPercent ?? 0, percent);
  }

  /** Returns the time at which the volume's node should begin, or null while it should not. */
  dueAt(volume: ManagedVolume, secretId: string | undefined): InstantMs | null {
    if (volume.backup?.last == null || volume.backup.last.secretId !== secretId) return null;
    const { last, maintenance } = volume.backup;
    if (maintenance.error !== null) {
      // A later successful backup shows that the repository is reachable again.
      return last.snapshot.time > after(maintenance.at, maintenanceRetryMs) ? maintenance.at : null;
    }
    const latest = Math.max(maintenance.at, this.#find(volume).maintainedAt);
    return after(latest as InstantMs, maintenanceIntervalMs);
  }

  /** Returns the part after the last one that was intact, so a damaged part is read until it is repaired. */
  nextPart(volume: ManagedVolume): CheckedPart | null {
    const { checked, checkPercent } = this.#find(volume);
    if (checkPercent === 0) return null;
    const count = Math.floor(100 / (checkPercent ?? checkPercentDefault));
    const previous = checked?.part?.count === count ? checked.part.number : 0;
    return { number: (previous % count) + 1, count };
  }

  #find({ backup, nodeId }: ManagedVolume): Repository {
    const secretId = backup?.last?.secretId ?? "";
    const data = this.#view.table("secrets").get(secretId)?.spec.data ?? "";
    const isDirectory = this.#isDirectory.get(secretId) ?? isDirectoryRepository(data);
    this.#isDirectory.set(secretId, isDirectory);
    // A directory may differ between nodes.
    const key = isDirectory ? `${secretId}/${nodeId}` : secretId;
    const empty = { maintainedAt: 0, checked: undefined, checkPercent: null };
    const repository = this.#repositories.get(key) ?? empty;
    this.#repositories.set(key, repository);
    return repository;
  }
}
