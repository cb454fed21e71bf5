/** Validates a user's requests for backups, snapshots and restores, and returns their writes. */
import type { InstantMs } from "../../lib/clock.ts";
import { failure, type ShoalError } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import { readBackupPolicy } from "../../model/backup-policy.ts";
import { namesBackupRepository } from "../../model/backup-repository.ts";
import { featureLevels, hasLevel } from "../../model/feature-level.ts";
import { shoalLabels } from "../../model/labels.ts";
import { type ManagedVolume, newManagedVolume } from "../../model/managed-volume.ts";
import type { Node } from "../../model/node.ts";
import type { Secret } from "../../model/secret.ts";
import { isVolumeName } from "../../model/volume.ts";
import type { RestoreSource } from "../../model/volume-backup.ts";
import { insertRow, updateRow } from "../../store/actions.ts";
import type { ActionGroup, View } from "../../store/types.ts";
import { lookUp } from "../control/lookup.ts";
import { requireNoTransfer } from "../control/volumes.ts";
import { requireLevel } from "../feature-levels.ts";
import { managedVolumesMax } from "../volumes/limits.ts";
import {
  findVolume,
  nodeName,
  requireVolume,
  servicesUsing,
  taskVolumes,
} from "../volumes/lookup.ts";
import { chooseTarget, findGroup, findVolumeUsers, targetProblem } from "../volumes/targets.ts";
import { newTransfer } from "../volumes/transfers.ts";
import { withSchedule } from "./controller.ts";
import { findSecret } from "./jobs.ts";
import { describeMissingSecret, findBackupObstacle, validateBackupSecret } from "./status.ts";

/**
 * Queues a backup. It never joins one that is already running, because that one may lack the
 * latest writes.
 */
export function requestBackup(
  view: View,
  name: string,
  now: InstantMs,
  random: Random,
): { readonly group: ActionGroup; readonly jobId: string } {
  const volume = requireVolume(view, name);
  const policy = readBackupPolicy(volume.labels);
  if (policy === null) throw refusal("back up", name, "it has no label shoal.backup=SECRET");
  chooseSecret(view, name, null);
  const obstacle = findBackupObstacle(volume, view);
  if (obstacle !== null) throw refusal("back up", name, obstacle);
  const backup = volume.backup ?? withSchedule(undefined, policy.schedule, now);
  const requestId = backup.requestId ?? random.id();
  const group = [updateRow("volumes", volume, { backup: { ...backup, requestId } })];
  return { group, jobId: requestId };
}

/**
 * Returns the valid secret of the repository with a volume's backups: the requested one, the one in
 * the volume's label, or else the only secret that describes a repository.
 */
export function chooseSecret(view: View, name: string, reference: string | null): Secret {
  const secret =
    reference === null ? findDefaultSecret(view, name) : lookUp(view, "secrets", reference);
  validateBackupSecret(secret);
  return secret;
}

function findDefaultSecret(view: View, name: string): Secret {
  const policy = readBackupPolicy(findVolume(view, name)?.labels ?? {});
  if (policy !== null) {
    const secret = findSecret(view, policy.secretName);
    if (secret !== undefined) return secret;
    throw refusal("use the backups of", name, describeMissingSecret(policy.secretName));
  }
  const candidates = [...view.table("secrets").all()].filter(
    ({ spec, contentOf }) => contentOf === undefined && namesBackupRepository(spec.data),
  );
  const [first, second] = candidates;
  if (first !== undefined && second === undefined) return first;
  const reason =
    first === undefined || second === undefined
      ? 'no secret sets RESTIC_REPOSITORY; create one with "docker secret create"'
      : `several secrets describe a repository, such as ${first.spec.name} and ${second.spec.name}; select one with --secret`;
  throw refusal("find the backups of", name, reason);
}

/** Returns the node that lists a volume's snapshots: the requested one, its own, or `fallbackId`. */
export function chooseListingNode(
  view: View,
  name: string,
  reference: string | null,
  fallbackId: string,
): Node {
  const holder = view.table("nodes").get(findVolume(view, name)?.nodeId ?? "");
  const defaultId = holder?.state === "ready" ? holder.id : fallbackId;
  const node = lookUp(view, "nodes", reference ?? defaultId);
  if (node.state === "ready" && hasLevel(node, featureLevels.storage)) return node;
  const reason = `node ${nodeName(view, node.id)} is not ready, or runs an earlier release`;
  throw refusal("list the snapshots of", name, reason);
}

/** Returns the node that receives a restored volume. Throws if the volume cannot be restored there. */
export function chooseRestoreNode(
  view: View,
  { name, sourceName }: { readonly name: string; readonly sourceName: string },
  reference: string | null,
  now: InstantMs,
): Node {
  requireLevel(view, featureLevels.storage, "volume backups");
  const volume = findVolume(view, name);
  if (volume === undefined) checkNewVolume(view, name);
  else requireNoTransfer(volume, "restore", view);
  const group =
    volume === undefined
      ? { volumes: [], tasks: [] }
      : findGroup(volume, findVolumeUsers(view), view);
  // A new volume is created next to its source, whose node can reach the repository.
  const holder = view.table("nodes").get((volume ?? findVolume(view, sourceName))?.nodeId ?? "");
  const isHolderUsable = holder?.state === "ready" && holder.spec.availability === "active";
  // A task that also mounts a volume that was restored earlier can run only on that volume's node.
  const linked = findLinkedVolume(volume, view);
  const nodeId =
    reference !== null
      ? lookUp(view, "nodes", reference).id
      : (linked?.nodeId ??
        (isHolderUsable ? holder.id : chooseTarget(group, () => true, view, now)));
  if (nodeId === null) throw refusal("restore", name, "no node can run its tasks");
  const problem =
    linked !== undefined && linked.nodeId !== nodeId
      ? `a task mounts it together with volume ${linked.name}, which is on ${linked.nodeName}`
      : targetProblem(group, nodeId, view, now);
  if (problem !== null) throw refusal("restore", `${name} on ${nodeName(view, nodeId)}`, problem);
  return lookUp(view, "nodes", nodeId);
}

/** Starts the transfer that restores a snapshot, and creates the volume's row if there is none. */
export function startRestore(
  view: View,
  target: { readonly name: string; readonly nodeId: string },
  restore: RestoreSource,
  now: InstantMs,
  random: Random,
): { readonly group: ActionGroup; readonly transferId: string } {
  const { name } = target;
  const { id: nodeId } = chooseRestoreNode(view, { name, sourceName: name }, target.nodeId, now);
  const volume = findVolume(view, name);
  const tasks = volume === undefined ? [] : (findVolumeUsers(view).get(volume.id) ?? []);
  const fields = { id: random.id(), kind: "restore", nodeId, copyId: random.id() } as const;
  const transfer = newTransfer({ ...fields, restore }, tasks);
  if (volume !== undefined) {
    const standby = volume.standby && { ...volume.standby, runId: null };
    return { group: [updateRow("volumes", volume, { transfer, standby })], transferId: fields.id };
  }
  const labels = { [shoalLabels.volume.key]: "pinned" };
  const identity = { id: random.id(), name, labels, copyId: random.id() };
  const row = newManagedVolume({ ...identity, state: "missing", transfer });
  return { group: [insertRow("volumes", row)], transferId: fields.id };
}

/** Returns another volume on a ready node that a task mounts together with this one. */
function findLinkedVolume(
  volume: ManagedVolume | undefined,
  view: View,
): ManagedVolume | undefined {
  if (volume === undefined) return undefined;
  return (findVolumeUsers(view).get(volume.id) ?? [])
    .flatMap((task) => taskVolumes(task, view))
    .find(
      ({ id, nodeId }) =>
        id !== volume.id && view.table("nodes").get(nodeId ?? "")?.state === "ready",
    );
}

function checkNewVolume(view: View, name: string): void {
  if (!isVolumeName(name)) {
    throw failure("invalid", `cannot restore volume ${name}: it is not a valid volume name`);
  }
  if (view.table("volumes").size >= managedVolumesMax) {
    throw refusal("restore", name, `the swarm already has ${managedVolumesMax} managed volumes`);
  }
  const [service] = servicesUsing(name, view);
  if (service === undefined) return;
  const reason = `service ${service.spec.name} mounts it as an unmanaged volume; add the label shoal.volume first, or choose another name with --as`;
  throw refusal("restore", name, reason);
}

function refusal(verb: string, name: string, reason: string): ShoalError {
  return failure("failed-precondition", `cannot ${verb} volume ${name}: ${reason}`);
}
