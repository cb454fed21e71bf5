/** The controller that advances transfers, moves volumes that follow their tasks, and starts initial copies and standby runs. */

import { after, type InstantMs } from "../../../lib/clock.ts";
import type { Random } from "../../../lib/random.ts";
import type { Steps } from "../../../lib/steps.ts";
import { meetsConstraints } from "../../../manager/common/constraints.ts";
import { type Controller, type Decision, inSteps } from "../../../manager/common/controller.ts";
import { DecisionBuilder } from "../../../manager/common/rows.ts";
import { isInFuture } from "../../../manager/common/slots.ts";
import { taskVolumes } from "../../../manager/common/task-volumes.ts";
import type { Task } from "../../../model/task.ts";
import { followsTasks } from "../../../model/volume-declarations.ts";
import { updateRow } from "../../../store/actions.ts";
import type { Action, ActionGroup, Change, View } from "../../../store/types.ts";
import { findCopy } from "../model/copies.ts";
import {
  isActivating,
  isClosedForTransfer,
  listOpenFailures,
  type ManagedVolume,
  type TransferredVolume,
  withoutStandbyRun,
} from "../model/managed-volume.ts";
import { stepActivation } from "./activation.ts";
import { hasElapsed } from "./deadlines.ts";
import { resetEmptyVolume } from "./empty-volumes.ts";
import { cancelUnwantedCopy, startInitialCopy } from "./initial-copies/start.ts";
import {
  downtimeBackOffFactor,
  downtimeBackOffMsMax,
  manualFailureShownMs,
  movesPerNodeMax,
  retryDelayMs,
  retryDelayMsMax,
  targetRecheckMs,
} from "./limits.ts";
import { findPause } from "./outcomes.ts";
import { dropAbandonedRow } from "./removed-row.ts";
import { stepStandby } from "./standby.ts";
import { isDataAvailable } from "./status.ts";
import {
  chooseTarget,
  findGroup,
  findVolumeUsers,
  sourceProblem,
  type VolumeGroup,
} from "./targets.ts";
import { isTransferred, newTransfer, stepTransfer, type TransferContext } from "./transfers.ts";

/** The controller has a single key, because transfers span volumes and wait for each other. */
const controllerKey = "volumes";

export const volumeController: Controller = {
  name: "volumes",
  keysForChange: (change, view) =>
    view.table("volumes").size > 0 && isRelevantChange(change) ? [controllerKey] : [],
  keysAtStart: (view) => (view.table("volumes").size > 0 ? [controllerKey] : []),
  ...inSteps((_key, view, now, random) => decide(view, now, random)),
};

function isRelevantChange({ table, before, after }: Change): boolean {
  if (table === "tasks") {
    const hasMounts = (task: Task | null) => (task?.spec.container.mounts.length ?? 0) > 0;
    return hasMounts(after ?? before);
  }
  // An initial copy can depend on a secret and on the rights of a user.
  return ["volumes", "nodes", "services", "secrets", "users", "stackLifetimes"].includes(table);
}

function* decide(view: View, now: InstantMs, random: Random): Steps<Decision> {
  const builder = new DecisionBuilder();
  const volumes = [...view.table("volumes").all()];
  const transfers = groupBy(volumes.filter(isTransferred), ({ transfer }) => transfer.id);
  const activations = groupBy(volumes.filter(isActivating), ({ activation }) => activation.id);
  const users = findVolumeUsers(view);
  const closed = volumes.filter(isClosedForTransfer);
  const context: TransferContext = {
    view,
    now,
    users,
    stoppedServiceIds: new Set(
      closed.flatMap(({ id }) => (users.get(id) ?? []).map(({ serviceId }) => serviceId)),
    ),
    promisedNodeIds: new Set(),
    requeueAt: (at) => builder.requeueAt(at),
  };
  for (const members of activations.values()) {
    builder.add(stepActivation(members, context));
    yield;
  }
  for (const members of transfers.values()) {
    builder.add(cancelIfUnnecessary(members, context) ?? stepTransfer(members, context));
    yield;
  }
  const movesByNode = new Map<string | null, number>();
  const countMove = (nodeId: string | null) =>
    movesByNode.set(nodeId, (movesByNode.get(nodeId) ?? 0) + 1);
  for (const [first] of transfers.values()) countMove(first?.nodeId ?? null);
  const handled = new Set<ManagedVolume>();
  for (const volume of volumes) {
    yield;
    if (volume.transfer !== null || handled.has(volume) || isActivating(volume)) continue;
    const mayMove = (movesByNode.get(volume.nodeId) ?? 0) < movesPerNodeMax;
    const group = mayMove && needsMove(volume, context) ? findGroup(volume, users, view) : null;
    const move = group === null ? [] : startAutomaticMove(volume, group, context, random);
    if (group === null || move.length === 0) {
      const action =
        dropAbandonedRow(volume, view) ??
        dropLostCopies(volume, view) ??
        resetEmptyVolume(volume, users.get(volume.id) ?? [], view, random) ??
        startInitialCopy(volume, context, random) ??
        closeFailures(volume, context) ??
        stepStandby(volume, context, random);
      builder.add(action === null ? [] : [action]);
      continue;
    }
    builder.add(move);
    countMove(volume.nodeId);
    for (const member of group.volumes) handled.add(member);
  }
  return builder.decision();
}

function groupBy<T>(items: readonly T[], getKey: (item: T) => string): Map<string, T[]> {
  const groups = new Map<string, T[]>();
  for (const item of items) groups.set(getKey(item), [...(groups.get(getKey(item)) ?? []), item]);
  return groups;
}

function needsMove(volume: ManagedVolume, context: TransferContext): boolean {
  return mustLeave(volume, context) || findPartnerNodeId(volume, context) !== null;
}

/**
 * Returns the node of another volume that a pending task mounts together with this one, if this
 * volume should move there. Volumes can become separated while no task links them.
 */
function findPartnerNodeId(volume: ManagedVolume, { view, users }: TransferContext): string | null {
  if (volume.nodeId === null || !followsTasks(volume.labels)) return null;
  for (const task of users.get(volume.id) ?? []) {
    if (task.status.state !== "pending") continue;
    // All tasks use the same order, so that two volumes never swap their nodes.
    const placed = taskVolumes(task, view)
      .filter(({ nodeId }) => nodeId !== null)
      .toSorted((a, b) => (a.name < b.name ? -1 : 1));
    const partner = placed.find(({ labels }) => !followsTasks(labels)) ?? placed[0];
    const isSettled = partner?.state === "ready" && partner.transfer === null;
    if (isSettled && partner.nodeId !== volume.nodeId) return partner.nodeId;
  }
  return null;
}

/** Returns true if the volume's node is drained, or no longer meets the constraints of a user. */
function mustLeave(volume: ManagedVolume, { view, users }: TransferContext): boolean {
  const node = view.table("nodes").get(volume.nodeId ?? "");
  if (node === undefined || !followsTasks(volume.labels)) return false;
  if (node.spec.availability === "drain") return true;
  return (users.get(volume.id) ?? []).some(({ serviceId }) => {
    const placement = view.table("services").get(serviceId)?.spec.task.placement ?? null;
    return !meetsConstraints(placement, node);
  });
}

function cancelIfUnnecessary(
  volumes: readonly TransferredVolume[],
  context: TransferContext,
): ActionGroup | null {
  const unwanted = volumes.flatMap((volume) => cancelUnwantedCopy(volume, context.view) ?? []);
  if (unwanted.length > 0) return unwanted;
  const isOptional = volumes.every(
    ({ transfer }) => transfer.isAutomatic && transfer.phase === "copying",
  );
  if (!isOptional || volumes.some((volume) => needsMove(volume, context))) return null;
  return volumes.map((volume) => updateRow("volumes", volume, { transfer: null }));
}

function startAutomaticMove(
  first: ManagedVolume,
  group: VolumeGroup,
  context: TransferContext,
  random: Random,
): ActionGroup {
  const { view, now, requeueAt, promisedNodeIds } = context;
  const requiredNodeId = mustLeave(first, context) ? null : findPartnerNodeId(first, context);
  const canMove = ({ state, transfer, labels, nodeId }: ManagedVolume) =>
    state === "ready" &&
    transfer === null &&
    followsTasks(labels) &&
    view.table("nodes").get(nodeId ?? "")?.state === "ready";
  if (!group.volumes.every(canMove) || sourceProblem(first, view) !== null) return [];
  if (!group.volumes.every((volume) => hasRecovered(volume, context))) return [];
  const isAllowed = (nodeId: string) =>
    (requiredNodeId ?? nodeId) === nodeId &&
    group.volumes.every((volume) => retryTime(volume, nodeId, now) <= now);
  const nodeId = chooseTarget(group, isAllowed, view, now);
  if (nodeId === null) {
    requeueAt(after(now, targetRecheckMs));
    return [];
  }
  // The write that has taken the node makes the controller run again.
  if (promisedNodeIds.has(nodeId)) return [];
  promisedNodeIds.add(nodeId);
  return startMove(group, nodeId, true, random);
}

/** Returns the actions that start moving all volumes of a group to a node. */
export function startMove(
  { volumes, tasks }: VolumeGroup,
  nodeId: string,
  isAutomatic: boolean,
  random: Random,
): ActionGroup {
  const id = random.id();
  return volumes.map((volume) => {
    const fields = { id, kind: "move", nodeId, copyId: random.id(), isAutomatic } as const;
    const fallback = findCopy(volume, "fallback");
    const baseCopyId = fallback?.nodeId === nodeId ? fallback.copyId : undefined;
    const transfer = newTransfer({ ...fields, baseCopyId, index: volume.meta.version }, tasks);
    return updateRow("volumes", volume, { transfer, standbyRuns: withoutStandbyRun(volume) });
  });
}

/** Returns false for some time after a move has stopped the tasks in vain, because the next may do so too. */
function hasRecovered(volume: ManagedVolume, context: TransferContext): boolean {
  const pause = findPause(volume, volume.failures.at(-1)?.transferId ?? "");
  if (pause === undefined) return true;
  const delayMs = Math.min(downtimeBackOffMsMax, downtimeBackOffFactor * pause.durationMs);
  return hasElapsed(pause.endedAt, delayMs, context);
}

/** Returns when an automatic move may try this target again. */
function retryTime({ failures }: ManagedVolume, nodeId: string, now: InstantMs): InstantMs {
  const own = failures.filter((failure) => failure.nodeId === nodeId);
  const last = own.at(-1);
  if (last === undefined || isInFuture(last.at, now)) return now;
  return after(last.at, Math.min(retryDelayMsMax, retryDelayMs * 2 ** (own.length - 1)));
}

/** A user's transfer may have run detached, so its failure is shown for some time. */
function closeFailures(volume: ManagedVolume, context: TransferContext): Action | null {
  const open = listOpenFailures(volume);
  if (open.length === 0 || !isDataAvailable(volume, context.view) || needsMove(volume, context))
    return null;
  const past = open.filter(
    ({ isAutomatic, at }) => isAutomatic !== false || hasElapsed(at, manualFailureShownMs, context),
  );
  if (past.length === 0) return null;
  const failures = volume.failures.map((failure) =>
    past.includes(failure) ? ({ ...failure, isPast: true } as const) : failure,
  );
  return updateRow("volumes", volume, { failures });
}

/** Removes the copies on nodes that have left the swarm from the row. A standby run fails first. */
function dropLostCopies(volume: ManagedVolume, view: View): Action | null {
  const isRunning = volume.standbyRuns.runId !== null;
  const copies = volume.copies.filter(
    ({ nodeId, role }) =>
      view.table("nodes").get(nodeId) !== undefined || (isRunning && role === "next-standby"),
  );
  return copies.length === volume.copies.length ? null : updateRow("volumes", volume, { copies });
}
