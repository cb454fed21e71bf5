/** Finds the snapshot from which a volume is copied. It reads only rows, and never lists a repository. */
import { findVolume } from "../../../../manager/common/task-volumes.ts";
import { readBackupPolicy } from "../../../../model/backup-policy.ts";
import type { View } from "../../../../store/types.ts";
import { isShared, ownsStack, type UserSpec } from "../../../access/model/user.ts";
import type { RestoreSource } from "../../model/volume-backup.ts";
import { findSecret } from "../backups/jobs.ts";
import { getVolumeStack } from "../lookup.ts";

/** Returns the newest backup of a volume, or the reason why it cannot be copied, with the remedy. */
export function findCopySource(view: View, name: string): RestoreSource | string {
  const source = findVolume(view, name);
  if (source === undefined) {
    return `the swarm has no managed volume ${name}; use the full name, as "shoal volume ls" shows it`;
  }
  const command = `"shoal volume backup ${name}"`;
  const policy = readBackupPolicy(source.labels);
  if (policy === null) {
    return `volume ${name} has no backup; give it the label shoal.backup=SECRET, and run ${command}`;
  }
  const last = source.backup?.last;
  if (last == null) return `volume ${name} has no backup yet; make one with ${command}`;
  // Users change a secret by creating it again. No deployer can create one that a label names.
  const secret =
    (last.secretName ?? policy.secretName) === policy.secretName
      ? findSecret(view, policy.secretName)
      : view.table("secrets").get(last.secretId);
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
