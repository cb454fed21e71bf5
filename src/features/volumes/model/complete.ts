/** Upgrades the rows of managed volumes that earlier releases stored. */
import { isBackupCancellationText } from "../../../model/status-text.ts";
import type { ManagedVolume } from "./managed-volume.ts";

export function completeVolume<V extends Pick<ManagedVolume, "backup">>(volume: V): V {
  const { backup } = volume;
  const failure = backup?.failure;
  if (failure == null || failure.isCanceled || !isBackupCancellationText(failure.reason))
    return volume;
  return { ...volume, backup: { ...backup, failure: { ...failure, isCanceled: true } } };
}
