/** The operations that users perform on managed volumes. Each returns the actions to commit. */

import { command, type Message, say } from "../../../lib/advice.ts";
import type { InstantMs } from "../../../lib/clock.ts";
import { failure, ShoalError } from "../../../lib/errors.ts";
import type { Random } from "../../../lib/random.ts";
import { lookUp, nodeName } from "../../../manager/common/lookup.ts";
import { findVolume } from "../../../manager/common/task-volumes.ts";
import { featureLevels, hasLevel } from "../../../model/feature-level.ts";
import type { Service, ServiceSpec } from "../../../model/service.ts";
import { isTerminal } from "../../../model/task-state.ts";
import {
  declaresVolumes,
  followsTasks,
  hasManagedLabel,
  mountedVolumes,
} from "../../../model/volume-declarations.ts";
import { removeRow, updateRow } from "../../../store/actions.ts";
import type { ActionGroup, View } from "../../../store/types.ts";
import { findSpareCopy } from "../model/copies.ts";
import {
  isActivating,
  lineageOf,
  type ManagedVolume,
  withoutStandbyRun,
} from "../model/managed-volume.ts";
import { cancelActivation } from "./activation.ts";
import { cancelJobs } from "./backups/jobs.ts";
import { startMove } from "./controller.ts";
import { requireVolume, servicesUsing, serviceVolumes } from "./lookup.ts";
import { describeForcedAdoption, findNamesakeNodeIds } from "./namesakes.ts";
import { emptyData, findKeptData, toRestoredData } from "./restored-data.ts";
import {
  describeSwitchBack,
  isDataAvailable,
  listKeptCopies,
  unavailableReason,
} from "./status.ts";
import { withNewCopy } from "./switch.ts";
import {
  chooseTarget,
  findGroup,
  findVolumeUsers,
  nodeProblem,
  sourceProblem,
  targetProblem,
} from "./targets.ts";
import { failTransfer, isTransferred, newTransfer } from "./transfers.ts";

export interface VolumeChange {
  readonly group: ActionGroup;
}

/** Starts moving a volume and those that share a task with it. Without a node, the best one is chosen. */
export function moveVolume(
  view: View,
  name: string,
  nodeReference: string | null,
  now: InstantMs,
  random: Random,
): VolumeChange {
  const volume = requireVolume(view, name);
  const refuse = (reason: Message) => refusal("move", name, reason);
  const group = findGroup(volume, findVolumeUsers(view), view);
  for (const member of group.volumes) {
    requireNoTransfer(member, "move", view);
    const reason = unavailableReason(member, view) ?? sourceProblem(member, view);
    if (reason !== null) throw refuse(reason);
    if (member.state !== "ready") throw refuse(`volume ${member.name} is ${member.state}`);
  }
  const nodeId =
    nodeReference === null
      ? chooseTarget(group, () => true, view, now)
      : lookUp(view, "nodes", nodeReference).id;
  if (nodeId === null) throw refuse("no other node can run its tasks");
  if (nodeId === volume.nodeId) throw refuse(`it is already on ${volume.nodeName}`);
  const problem = targetProblem(group, nodeId, view, now);
  if (problem !== null) throw refusal("move", `${name} to ${nodeName(view, nodeId)}`, problem);
  return { group: startMove(group, nodeId, false, random) };
}

/**
 * Cancels a transfer before its new copy is ready. The tasks continue on the previous copy. Without
 * a transfer, it cancels the volume's backup or verification.
 */
export function cancelTransfer(view: View, name: string, now: InstantMs): VolumeChange {
  const named = requireVolume(view, name);
  const { transfer } = named;
  if (transfer === null && isActivating(named))
    return { group: cancelActivation(named, view, now) };
  if (transfer === null) {
    const backup = named.backup && cancelJobs(named.backup, now);
    if (backup) return { group: [updateRow("volumes", named, { backup })] };
    throw refusal("cancel the transfer or backup of", name, "none is in progress");
  }
  const members = [...view.table("volumes").by("node", transfer.nodeId)]
    .filter(isTransferred)
    .filter((volume) => volume.transfer.id === transfer.id);
  return { group: failTransfer(members, "it was canceled", now, true) };
}

/** Starts the switch to the standby copy. It is refused while the current copy is usable. */
export function promoteStandby(view: View, name: string, random: Random): VolumeChange {
  const volume = requireVolume(view, name);
  requireNoTransfer(volume, "promote", view);
  requireUnusable(volume, "promote", view);
  const copy = findSpareCopy(volume);
  if (copy === null) {
    const advice = "set the label shoal.volume.standby, or restore a backup";
    throw refusal("promote", name, `it has no complete standby copy; ${advice}`);
  }
  const { nodeId, copyId } = copy;
  if (view.table("nodes").get(nodeId)?.state !== "ready") {
    const reason = `its standby copy is on ${nodeName(view, nodeId)}, which is not ready`;
    throw refusal("promote", name, reason);
  }
  const transfer = newTransfer({ id: random.id(), kind: "promote", nodeId, copyId }, []);
  const standbyRuns = withoutStandbyRun(volume);
  return { group: [updateRow("volumes", volume, { transfer, standbyRuns })] };
}

/** Returns what would keep a promotion from happening, or its tasks from starting on the copy's node. */
export function findPromotionObstacles(
  view: View,
  name: string,
  random: Random,
): readonly string[] {
  try {
    promoteStandby(view, name, random);
  } catch (error) {
    if (error instanceof ShoalError && error.code === "failed-precondition") return [error.message];
    throw error;
  }
  const volume = requireVolume(view, name);
  const node = view.table("nodes").get(findSpareCopy(volume)?.nodeId ?? "");
  const problem = nodeProblem(node);
  if (node === undefined || problem === null) return [];
  const remedy =
    followsTasks(volume.labels) && node.spec.availability === "drain"
      ? "the volume moves on first"
      : "they wait until that changes, or you move the volume";
  return [`the tasks cannot start on ${nodeName(view, node.id)}, because ${problem}; ${remedy}`];
}

/** Makes the volume of this name on a node the valid copy. Replacing data that is available needs force. */
export function adoptVolume(
  view: View,
  name: string,
  nodeReference: string,
  random: Random,
  isForced = false,
): VolumeChange {
  const volume = requireVolume(view, name);
  requireNoTransfer(volume, "adopt", view);
  const node = lookUp(view, "nodes", nodeReference);
  if (!findNamesakeNodeIds(volume, view).includes(node.id)) requireUnusable(volume, "adopt", view);
  else if (!isForced && isDataAvailable(volume, view)) {
    const advice = describeForcedAdoption(volume, nodeName(view, node.id));
    throw refusal("adopt", name, say`its data is available on ${volume.nodeName}; ${advice}`);
  }
  if (node.state !== "ready" || !hasLevel(node, featureLevels.storage)) {
    const reason = `node ${nodeName(view, node.id)} is not ready, or runs an earlier release`;
    throw refusal("adopt", name, reason);
  }
  const copyId = random.id();
  const next = { nodeId: node.id, copyId, state: "adopting", lineage: copyId } as const;
  const changes = withNewCopy(volume, next, false, view);
  // The adopted volume may be the previous copy, or one that is sealed until the new one is ready.
  const spareId = findSpareCopy(volume)?.copyId;
  const copies = changes.copies.filter((old) => old.nodeId !== node.id || old.copyId === spareId);
  return { group: [updateRow("volumes", volume, { ...changes, copies })] };
}

/** Makes a kept copy the valid one again. The current data becomes a kept copy in turn. */
export function adoptKeptCopy(view: View, name: string, keptName: string): VolumeChange {
  const [volume, kept] = [findVolume(view, name), requireVolume(view, keptName)];
  const refuse = (reason: Message) => refusal("adopt", name, reason);
  if (kept.keptFrom?.name !== name) throw refuse(`${keptName} is not a kept copy of it`);
  if (volume === undefined) throw refuse("it no longer exists; deploy its service again first");
  for (const row of [volume, kept]) requireNoTransfer(row, "adopt", view);
  if (kept.state !== "ready" || view.table("nodes").get(kept.nodeId ?? "")?.state !== "ready") {
    throw refuse(unavailableReason(kept, view) ?? `${keptName} on ${kept.nodeName} is not ready`);
  }
  const [service] = servicesUsing(keptName, view);
  if (service !== undefined) {
    throw refuse(`service ${service.spec.name} mounts ${keptName}; remove that mount first`);
  }
  const { nodeId, copyId, sizeBytes } = kept;
  const next = { nodeId, copyId, state: "activating", lineage: lineageOf(kept) } as const;
  const restoredData = findKeptData(volume, kept, view);
  const changes = { ...withNewCopy(volume, next, false, view), sizeBytes, restoredData };
  return { group: [updateRow("volumes", volume, changes), removeRow("volumes", kept)] };
}

/**
 * Stops managing a volume, and deletes no data. If a service still declares the volume and its data
 * is unusable, the row is reset instead, so that the next task starts with an empty volume.
 */
export function forgetVolume(
  view: View,
  name: string,
  random: Random,
  isForced = false,
): VolumeChange {
  const volume = requireVolume(view, name);
  requireNoTransfer(volume, "forget", view);
  if (volume.keptFrom !== undefined && isDataAvailable(volume, view)) {
    throw refusal(
      "forget",
      name,
      say`it is a kept copy; to delete it, run ${command("volume rm", name, { flags: ["--force"] })}`,
    );
  }
  const users = servicesUsing(name, view);
  const declaring = users.find((service) =>
    serviceVolumes(service, view).some((use) => use.name === name && hasManagedLabel(use.labels)),
  );
  if (declaring === undefined) {
    if (!isForced) refuseToDropSpareCopy(volume, "forget", view);
    return { group: [removeRow("volumes", volume)] };
  }
  if (isDataAvailable(volume, view) || volume.state === "ambiguous") {
    const reason = `service ${declaring.spec.name} declares it; remove the labels from the volume there first`;
    throw refusal("forget", name, reason);
  }
  const copyId = random.id();
  const next = { nodeId: null, copyId, state: "unplaced", lineage: copyId } as const;
  const restoredData = toRestoredData(emptyData, view);
  const changes = { ...withNewCopy(volume, next, false, view), sizeBytes: null, restoredData };
  return { group: [updateRow("volumes", volume, changes)] };
}

/**
 * Checks the volumes that a service spec declares. A volume cannot become managed while tasks use
 * separate copies of it on several nodes.
 */
export function checkVolumeDeclarations(
  view: View,
  spec: ServiceSpec,
  service: Service | null,
): void {
  if (!declaresVolumes(spec.task.container)) return;
  const nodesByName = new Map<string, Set<string>>();
  const tasks = [...view.table("services").by("mounts-volumes", "yes")].flatMap(({ id }) => [
    ...view.table("tasks").by("service", id),
  ]);
  // The tasks of other services are compared with the volumes of this service's first slot.
  const firstSlot = {
    id: "",
    serviceId: service?.id ?? "",
    serviceName: spec.name,
    serviceLabels: spec.labels,
    slot: 1,
    nodeId: null,
  };
  for (const task of tasks) {
    if (task.nodeId === null || task.slot === 0 || isTerminal(task.desired)) continue;
    const mounted = mountedVolumes(task.spec.container, task).map(({ name }) => name);
    const slot = task.serviceId === service?.id ? task : firstSlot;
    for (const { name, labels } of mountedVolumes(spec.task.container, slot)) {
      if (!hasManagedLabel(labels) || !mounted.includes(name)) continue;
      if (findVolume(view, name) !== undefined) continue;
      const nodes = (nodesByName.get(name) ?? new Set<string>()).add(nodeName(view, task.nodeId));
      nodesByName.set(name, nodes);
      if (nodes.size < 2) continue;
      throw failure(
        "failed-precondition",
        `cannot manage volume ${name}: tasks use separate copies of it on ${[...nodes].join(" and ")}; ` +
          "first stop the tasks whose copy is not needed, or give each slot its own volume with {{.Task.Slot}}",
      );
    }
  }
}

export function requireNoTransfer(volume: ManagedVolume, verb: string, view: View): void {
  if (volume.transfer === null) return;
  const target = nodeName(view, volume.transfer.nodeId);
  const advice = say`wait for it, or run ${command("volume abort", volume.name)}`;
  throw refusal(verb, volume.name, say`a transfer to ${target} is in progress; ${advice}`);
}

/** Without a row, a spare copy expires. That loses data if the valid copy is unavailable. */
export function refuseToDropSpareCopy(volume: ManagedVolume, verb: string, view: View): void {
  if (volume.state === "activating") {
    const copy = `its new copy on ${volume.nodeName} is not in place yet, and would be deleted`;
    throw refusal(verb, volume.name, `${copy}; wait until it is ready, or use --force`);
  }
  const spare = isDataAvailable(volume, view) ? null : findSpareCopy(volume);
  if (spare === null) return;
  const copy = `the copy on ${nodeName(view, spare.nodeId)} from ${new Date(spare.takenAt).toISOString()}`;
  const advice = say`keep it with ${command("volume promote", volume.name)}, or use --force`;
  throw refusal(
    verb,
    volume.name,
    say`${copy} may be its only one, and would be deleted; ${advice}`,
  );
}

/** Refuses to replace a copy that is in use, because its latest writes would be left behind. */
function requireUnusable(volume: ManagedVolume, verb: string, view: View): void {
  if (volume.nodeId === null || !isDataAvailable(volume, view)) return;
  const kept =
    verb === "adopt"
      ? listKeptCopies(volume, view).find((copy) => isDataAvailable(copy, view))
      : undefined;
  const advice =
    sourceProblem(volume, view) ??
    (kept === undefined
      ? say`to change its node without losing writes, run ${command("volume move", volume.name, { rest: [{ placeholder: "NODE" }] })}`
      : say`its former data is kept on ${kept.nodeName}; run ${describeSwitchBack(volume, kept)}`);
  throw refusal(verb, volume.name, say`its data is available on ${volume.nodeName}; ${advice}`);
}

export function refusal(verb: string, name: string, reason: Message): ShoalError {
  return failure("failed-precondition", say`cannot ${verb} volume ${name}: ${reason}`);
}
