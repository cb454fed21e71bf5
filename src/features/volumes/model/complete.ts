/** Upgrades the rows of managed volumes that earlier releases stored. */

import { isBackupCancellationText } from "../../../model/status-text.ts";
import { readEarlierFields } from "./earlier-copies.ts";
import type { ManagedVolume } from "./managed-volume.ts";

export function completeVolume(volume: ManagedVolume): ManagedVolume {
  return completeBackup(readEarlierFields(volume));
}

function completeBackup(volume: ManagedVolume): ManagedVolume {
  const { backup } = volume;
  const failure = backup?.failure;
  if (
    backup === undefined ||
    failure == null ||
    failure.isCanceled ||
    !isBackupCancellationText(failure.reason)
  )
    return volume;
  return { ...volume, backup: { ...backup, failure: { ...failure, isCanceled: true } } };
}
