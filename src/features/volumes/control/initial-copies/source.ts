/** Finds the snapshot from which a volume is copied. It reads only rows, and never lists a repository. */
import { findVolume } from "../../../../manager/common/task-volumes.ts";
import { readBackupPolicy } from "../../../../model/backup-policy.ts";
import type { View } from "../../../../store/types.ts";
import { isShared, ownsStack, type UserSpec } from "../../../access/model/user.ts";
import { findLastBackup } from "../../model/managed-volume.ts";
import type { RestoreSource } from "../../model/volume-backup.ts";
import { findLastBackupSecret } from "../backups/last-backup.ts";
import { getVolumeStack } from "../lookup.ts";

/** Returns the newest backup of a volume, or the reason why it cannot be copied, with the remedy. */
export function findCopySource(view: View, name: string): RestoreSource | string {
  const source = findVolume(view, name);
  if (source === undefined) {
    return `the swarm has no managed volume ${name}; use the full name, as "shoal volume ls" shows it`;
  }
  const command = `"shoal volume backup ${name}"`;
  const last = findLastBackup(source);
  if (last === null) {
    return readBackupPolicy(source.labels) === null
      ? `volume ${name} has no backup; give it the label shoal.backup=SECRET, and run ${command}`
      : `volume ${name} has no backup yet; make one with ${command}`;
  }
  const secret = findLastBackupSecret(source, view);
  if (secret !== undefined) return { secretId: secret.id, snapshot: last.snapshot };
  return `the secret of the last backup of volume ${name} was removed; once the volume has a backup secret, run ${command}`;
}

/** Without a share, a user may copy only a backup that the user could also restore. */
export function mayCopyVolume(user: UserSpec, view: View, name: string): boolean {
  if (isShared(user, "copy", name)) return true;
  const source = findVolume(view, name);
  const stack = source && getVolumeStack(view, source);
  return ownsStack(user, stack) && ownsStack(user, source?.backup?.last?.stack ?? stack);
}
