/**
 * The state machine of a transfer up to its switch. Until then, any failure leaves the old copy valid
 * and lets the tasks start on it again. activation.ts has the step after the switch.
 */
import { after, type InstantMs } from "../../../lib/clock.ts";
import { findStopDeadline } from "../../../manager/common/removed-node.ts";
import { stopGraceMs } from "../../../manager/common/slots.ts";
import type { Task } from "../../../model/task.ts";
import { updateRow } from "../../../store/actions.ts";
import type { ActionGroup, View } from "../../../store/types.ts";
import type {
  Downtime,
  ManagedVolume,
  Transfer,
  TransferredVolume,
} from "../model/managed-volume.ts";
import { beginActivation } from "./activation.ts";
import {
  type DeadlineContext,
  findExcessDowntime,
  findStall,
  formatLimit,
  hasElapsed,
} from "./deadlines.ts";
import { copyAgeMsMax, turnMsMax, verifiedBytesPerSecondMin } from "./limits.ts";
import { tasksOnVolume } from "./lookup.ts";
import { withDowntime, withFailure } from "./outcomes.ts";
import { mustWaitForSiblings } from "./siblings.ts";
import { describeOutage, findGroup, sourceProblem, targetProblem } from "./targets.ts";

export interface TransferContext extends DeadlineContext {
  /** The services that a transfer has stopped or is about to stop. `stepTransfer` adds to it. */
  readonly stoppedServiceIds: Set<string>;
  /** The nodes whose room this decision has promised to tasks, which the view does not show yet. */
  readonly promisedNodeIds: Set<string>;
}

export function isTransferred(volume: ManagedVolume): volume is TransferredVolume {
  return volume.transfer !== null;
}

export function newTransfer(
  fields: Pick<Transfer, "id" | "kind" | "nodeId" | "copyId"> & Partial<Transfer>,
  tasks: readonly Task[],
): Transfer {
  return {
    phase: "copying",
    isPhaseDone: false,
    isAutomatic: false,
    serviceIds: [...new Set(tasks.map(({ serviceId }) => serviceId))],
    progress: null,
    error: null,
    ...fields,
  };
}

/** Returns the next write for the volumes of one transfer. It is empty while the transfer waits. */
export function stepTransfer(
  volumes: readonly TransferredVolume[],
  context: TransferContext,
): ActionGroup {
  const [first] = volumes;
  if (first === undefined) return [];
  const { view, now } = context;
  const error = volumes.map((volume) => findError(volume, view)).find((text) => text !== null);
  if (error !== undefined) return failTransfer(volumes, error, now);
  const { phase, startedAt, downtime } = first.transfer;
  if (startedAt === undefined) return update(volumes, { startedAt: now, progressAt: now });
  if (phase === "copying") return stepCopying(volumes, context);
  // A leader of an earlier release has entered the phase.
  if (downtime === undefined) return update(volumes, { downtime: newDowntime(volumes, context) });
  return stepDowntime(volumes, first.transfer, downtime, context);
}

/** Ends a transfer without a switch, and records the reason. */
export function failTransfer(
  volumes: readonly TransferredVolume[],
  reason: string,
  at: InstantMs,
  isCanceled = false,
): ActionGroup {
  return volumes.map((volume) => {
    const { id: transferId, nodeId, isAutomatic } = volume.transfer;
    const failures = withFailure(volume, {
      transferId,
      nodeId,
      reason,
      at,
      isAutomatic,
      ...(isCanceled && { isCanceled }),
    });
    const pauses = withDowntime(volume, volume.transfer, at);
    return updateRow("volumes", volume, { transfer: null, failures, pauses });
  });
}

function findError(volume: TransferredVolume, view: View): string | null {
  const { transfer, nodeId, state } = volume;
  if (transfer.error !== null) return transfer.error;
  const areTasksStopped = transfer.phase !== "copying";
  const problem = describeOutage(transfer.nodeId, areTasksStopped, view);
  if (problem !== null || transfer.kind !== "move") return problem;
  if (state !== "ready") return `the volume is ${state}`;
  const outage = describeOutage(nodeId ?? "", areTasksStopped, view);
  return outage ?? (areTasksStopped ? null : sourceProblem(volume, view));
}

/** Stops the tasks once the target has its copies, and it is their turn. */
function stepCopying(volumes: readonly TransferredVolume[], context: TransferContext): ActionGroup {
  const { view, now, stoppedServiceIds, promisedNodeIds } = context;
  const [first] = volumes;
  if (first === undefined || volumes.some(({ transfer }) => !transfer.isPhaseDone)) {
    const stall = findStalledCopy(volumes, context);
    return stall === null ? [] : failTransfer(volumes, stall, now);
  }
  const { nodeId, kind } = first.transfer;
  const copiedAt = latest(volumes.map(({ transfer }) => transfer.copiedAt));
  if (copiedAt === null) return update(volumes, { copiedAt: now, progressAt: now });
  if (hasElapsed(copiedAt, turnMsMax, context)) {
    const reason = `the other tasks of its services did not settle within ${formatLimit(turnMsMax)}`;
    return failTransfer(volumes, reason, now);
  }
  if (view.table("nodes").get(nodeId)?.state !== "ready" || promisedNodeIds.has(nodeId)) return [];
  const { tasks, problem } = checkTasks(volumes, first.transfer, context);
  if (problem !== null) return failTransfer(volumes, problem, now);
  if (kind === "move") {
    if (mustWaitForSiblings(tasks, copiedAt, context)) return [];
    const updatedAt = latest(volumes.map(({ transfer }) => transfer.progressAt)) ?? now;
    // The changes of a long wait would otherwise be copied while the tasks are stopped.
    if (now - updatedAt > copyAgeMsMax) return enterPhase(volumes, "copying", now);
  }
  for (const { serviceId } of tasks) stoppedServiceIds.add(serviceId);
  promisedNodeIds.add(nodeId);
  return enterPhase(volumes, "stopping", now, newDowntime(volumes, context));
}

function stepDowntime(
  volumes: readonly TransferredVolume[],
  transfer: Transfer,
  downtime: Downtime,
  context: TransferContext,
): ActionGroup {
  const { now } = context;
  const isStopping = transfer.phase === "stopping";
  const areReleased = isStopping && volumes.every((volume) => isReleased(volume, context));
  const limitStartsAt = Math.min(now, downtime.limitStartsAt) as InstantMs;
  if (areReleased && transfer.kind !== "move") {
    return beginActivation(volumes, { ...downtime, limitStartsAt }, context);
  }
  const excess = findExcessDowntime(volumes, downtime, context);
  if (excess !== null) return failTransfer(volumes, excess, now);
  if (areReleased) return enterPhase(volumes, "last-pass", now, { ...downtime, limitStartsAt });
  if (isStopping) {
    const graceMs = downtime.limitStartsAt - downtime.startedAt;
    const stall = findStall(volumes[0]?.nodeId ?? "", downtime.startedAt, context, graceMs);
    return stall === null ? [] : failTransfer(volumes, stall, now);
  }
  const isCopied = volumes.every((volume) => volume.transfer.isPhaseDone);
  // Other tasks may have taken the room on the target meanwhile.
  const problem = isCopied
    ? checkTasks(volumes, transfer, context).problem
    : findStalledCopy(volumes, context);
  if (problem !== null) return failTransfer(volumes, problem, now);
  return isCopied ? beginActivation(volumes, downtime, context) : [];
}

function findStalledCopy(
  volumes: readonly TransferredVolume[],
  context: TransferContext,
): string | null {
  for (const { transfer } of volumes) {
    if (transfer.isPhaseDone) continue;
    const restoredBytes = transfer.restore?.snapshot.sizeBytes ?? 0;
    const verifyMs = 1_000 * Math.round(restoredBytes / verifiedBytesPerSecondMin);
    const stall = findStall(transfer.nodeId, transfer.progressAt ?? context.now, context, verifyMs);
    if (stall !== null) return stall;
  }
  return null;
}

/** Returns the tasks of the volumes, and the reason why a move could not start them on its target. */
function checkTasks(
  volumes: readonly TransferredVolume[],
  { kind, nodeId }: Transfer,
  { view, now, users }: TransferContext,
): { readonly tasks: readonly Task[]; readonly problem: string | null } {
  const groups = volumes.map((volume) => findGroup(volume, users, view));
  const tasks = [...new Map(groups.flatMap((group) => group.tasks).map(keyById)).values()];
  if (kind !== "move") return { tasks, problem: null };
  const linked = groups.flatMap((group) => group.volumes).find(({ transfer }) => !transfer);
  const problem =
    linked === undefined
      ? targetProblem({ volumes, tasks }, nodeId, view, now)
      : `a task has begun to use volume ${linked.name} together with it`;
  return { tasks, problem };
}

function newDowntime(volumes: readonly TransferredVolume[], context: TransferContext): Downtime {
  const { view, now } = context;
  const tasks = volumes.flatMap((volume) =>
    isReleased(volume, context) ? [] : tasksOnVolume(volume, view),
  );
  const graceMs = tasks.reduce((longest, task) => Math.max(longest, stopGraceMs(task)), 0);
  return { startedAt: now, limitStartsAt: after(now, graceMs), hasStoppedTasks: tasks.length > 0 };
}

/**
 * Returns true if no task uses the volume. The tasks of a lost node count as stopped, unless a
 * removed node is still stopping them. A move fails in that case.
 */
function isReleased(volume: TransferredVolume, { view, now, requeueAt }: TransferContext): boolean {
  const node = view.table("nodes").get(volume.nodeId ?? "");
  const tasks = tasksOnVolume(volume, view);
  if (node !== undefined) return node.state === "down" || tasks.length === 0;
  const deadline = latest(tasks.map((task) => findStopDeadline(task, now) ?? undefined));
  if (deadline !== null) requeueAt(deadline);
  return deadline === null;
}

function enterPhase(
  volumes: readonly TransferredVolume[],
  phase: Transfer["phase"],
  now: InstantMs,
  downtime?: Downtime,
): ActionGroup {
  return update(volumes, {
    phase,
    isPhaseDone: false,
    progressAt: now,
    ...(downtime && { downtime }),
  });
}

function update(volumes: readonly TransferredVolume[], changes: Partial<Transfer>): ActionGroup {
  return volumes.map((volume) =>
    updateRow("volumes", volume, { transfer: { ...volume.transfer, ...changes } }),
  );
}

function latest(times: readonly (InstantMs | undefined)[]): InstantMs | null {
  const known = times.filter((time) => time !== undefined);
  return known.length === 0 ? null : (Math.max(...known) as InstantMs);
}

function keyById(task: Task): [string, Task] {
  return [task.id, task];
}
