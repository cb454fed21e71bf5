/** Finds the repository of a volume's last backup, which the label `shoal.backup` may no longer name. */
import type { Placeholder } from "../../../../lib/advice.ts";
import { readBackupPolicy } from "../../../../model/backup-policy.ts";
import type { Secret } from "../../../../model/secret.ts";
import type { View } from "../../../../store/types.ts";
import type { ManagedVolume } from "../../model/managed-volume.ts";
import { isInLabelledRepository } from "../../model/volume-backup.ts";
import { findSecret } from "./jobs.ts";

/**
 * Users change a secret by creating it again, and no deployer can create one that a label names.
 * Without the label, another secret of the same name may be anybody's.
 */
export function findLastBackupSecret(volume: ManagedVolume, view: View): Secret | undefined {
  const last = volume.backup?.last;
  if (last == null) return undefined;
  const name = readBackupPolicy(volume.labels)?.secretName;
  return name !== undefined && isInLabelledRepository(last, name)
    ? findSecret(view, name)
    : view.table("secrets").get(last.secretId);
}

/** Returns the option without which `shoal volume restore` would read another repository, or "". */
export function listSecretFlags(
  volume: ManagedVolume,
  view: View,
): readonly (string | Placeholder)[] {
  const last = volume.backup?.last;
  const name = readBackupPolicy(volume.labels)?.secretName;
  if (last == null || (name !== undefined && isInLabelledRepository(last, name))) return [];
  const secret = findLastBackupSecret(volume, view);
  if (secret === undefined) return ["--secret", { placeholder: "SECRET" }];
  return name === undefined ? [] : ["--secret", secret.spec.name];
}
