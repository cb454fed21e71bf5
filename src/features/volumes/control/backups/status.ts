/** Describes the backups of a volume for `service explain` and `volume ls`. */

import { command, type Message, say } from "../../../../lib/advice.ts";
import { errorMessage, failure } from "../../../../lib/errors.ts";
import { isDrill, nodeName } from "../../../../manager/common/lookup.ts";
import { readBackupPolicy } from "../../../../model/backup-policy.ts";
import { featureLevels, hasLevel } from "../../../../model/feature-level.ts";
import type { Secret } from "../../../../model/secret.ts";
import type { View } from "../../../../store/types.ts";
import { isDirectoryRepository, parseBackupRepository } from "../../model/backup-repository.ts";
import type { ManagedVolume } from "../../model/managed-volume.ts";
import { describeAmbiguousSecret } from "./ambiguities.ts";
import { findSecret } from "./jobs.ts";
import { findLastBackupSecret, listSecretFlags } from "./last-backup.ts";

/** Returns the reason why the volume's node cannot start a backup now, or null. */
export function findBackupObstacle(volume: ManagedVolume, view: View): string | null {
  if (isDrill(view)) return "this swarm is a drill, which never writes to a repository";
  if (volume.transfer !== null) return "the volume is being moved or restored";
  if (volume.state !== "ready") return `the volume is ${volume.state}`;
  const node = view.table("nodes").get(volume.nodeId ?? "");
  if (node?.state !== "ready") return `node ${volume.nodeName} is ${node?.state ?? "removed"}`;
  return hasLevel(node, featureLevels.storage)
    ? null
    : `node ${volume.nodeName} runs an earlier release`;
}

/** Returns the reason why the volume's node cannot verify a snapshot now, or null. */
export function findVerificationObstacle(volume: ManagedVolume, view: View): string | null {
  const node = view.table("nodes").get(volume.nodeId ?? "");
  return (
    findBackupObstacle(volume, view) ??
    (hasLevel(node, featureLevels.dataSafety)
      ? null
      : `node ${volume.nodeName} runs an earlier release`)
  );
}

export function describeMissingSecret(name: string): Message {
  return say`secret ${name} does not exist; create it with ${command("secret create", name, { rest: [{ placeholder: "FILE" }] })}`;
}

/** Throws ShoalError("invalid") unless the secret describes a repository. */
export function validateBackupSecret({ spec }: Secret): void {
  if (spec.templating !== null) {
    throw failure("invalid", `secret ${spec.name} is a template, which backups cannot use`);
  }
  parseBackupRepository(spec.name, spec.data);
}

/** Returns the reason why backups cannot use the secret with this name, or null. */
export function findSecretProblem(view: View, name: string): Message | null {
  const secret = findSecret(view, name);
  if (secret === undefined) return describeMissingSecret(name);
  try {
    validateBackupSecret(secret);
    return null;
  } catch (error) {
    return errorMessage(error);
  }
}

/** Returns the ID of the node that wrote the last backup, if the repository is a directory. */
function findDirectoryNodeId(volume: ManagedVolume, view: View): string | undefined {
  const [secret, last] = [findLastBackupSecret(volume, view), volume.backup?.last];
  if (secret === undefined || secret.id !== last?.secretId) return undefined;
  return isDirectoryRepository(secret.spec.data) ? last.nodeId : undefined;
}

/** Returns the caveat for any advice to restore the volume on another node, or "". */
export function directoryCaveat(volume: ManagedVolume | undefined, view: View): string {
  if (volume?.nodeId == null || findDirectoryNodeId(volume, view) !== volume.nodeId) return "";
  return ` (only if another node mounts the backup directory of ${volume.nodeName})`;
}

/** Only the next backup shows whether the volume's new node has the same directory. */
function describeDistantDirectory(volume: ManagedVolume, view: View): Message[] {
  const { name, nodeId } = volume;
  const writer = view.table("nodes").get(findDirectoryNodeId(volume, view) ?? "");
  if (writer === undefined || nodeId === null || writer.id === nodeId) return [];
  const former = nodeName(view, writer.id);
  const wayBack =
    writer.state === "ready"
      ? say`, or make ${former} active and run ${command("volume move", name, { rest: [former] })}`
      : "";
  return [
    say`volume ${name} was last backed up to a directory on ${former}; unless ${volume.nodeName} mounts the same one, backups and restores fail until you use S3 or SFTP${wayBack}`,
  ];
}

/** Returns the problems of a volume's backups. */
export function backupNotices(volume: ManagedVolume, view: View): Message[] {
  const { name, labels, backup } = volume;
  const policy = readBackupPolicy(labels);
  if (policy === null) return [];
  const notices: Message[] = [];
  const secretProblem = findSecretProblem(view, policy.secretName);
  if (secretProblem !== null) notices.push(say`volume ${name} is not backed up: ${secretProblem}`);
  else if (listSecretFlags(volume, view).length === 0)
    notices.push(...describeDistantDirectory(volume, view));
  notices.push(...describeAmbiguousSecret(view, policy.secretName));
  if (backup?.failure != null) {
    notices.push(`the last backup of volume ${name} failed: ${backup.failure.reason}`);
  } else if (backup?.last?.warning != null) {
    notices.push(`volume ${name} was backed up, but ${backup.last.warning}`);
  }
  if (backup?.maintenance.error != null) {
    const { at, checked, error } = backup.maintenance;
    const verb = checked?.at === at ? "pruning" : "checking";
    notices.push(`${verb} the backups of volume ${name} failed: ${error}`);
  }
  if (backup?.verification?.error != null) {
    const { snapshotId, error } = backup.verification;
    const advice = say`after a repair, run ${command("volume restore", name, { rest: ["--verify"] })}`;
    notices.push(
      say`snapshot ${snapshotId.slice(0, 8)} of volume ${name} does not restore: ${error}; ${advice}`,
    );
  }
  return notices;
}
