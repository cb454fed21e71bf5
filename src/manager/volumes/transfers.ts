/**
 * The state machine of a transfer. The switch is its only commit point: before it, any failure
 * leaves the old copy valid and lets the tasks start on it again.
 */
import { after, type InstantMs } from "../../lib/clock.ts";
import type { ManagedVolume, Transfer, TransferredVolume } from "../../model/managed-volume.ts";
import type { Task } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import { updateRow } from "../../store/actions.ts";
import type { ActionGroup, View } from "../../store/types.ts";
import { failuresMax, siblingStartMsMax } from "./limits.ts";
import { nodeName, tasksOnVolume, taskVolumes } from "./lookup.ts";
import { switchCopies } from "./switch.ts";
import { findGroup, targetProblem, type VolumeUsers } from "./targets.ts";

export interface TransferContext {
  readonly view: View;
  readonly now: InstantMs;
  readonly users: VolumeUsers;
  /** The services that a transfer has stopped or is about to stop. `stepTransfer` adds to it. */
  readonly stoppedServiceIds: Set<string>;
  readonly requeueAt: (at: InstantMs) => void;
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
  const { phase, kind } = first.transfer;
  if (phase === "stopping") {
    if (!volumes.every((volume) => isReleased(volume, view))) return [];
    return kind === "move" ? enterPhase(volumes, "last-pass") : switchCopies(volumes, view);
  }
  if (!volumes.every(({ transfer }) => transfer.isPhaseDone)) return [];
  return phase === "last-pass" ? switchCopies(volumes, view) : beginStopping(volumes, context);
}

/** Ends a transfer without a switch, and records the reason. */
export function failTransfer(
  volumes: readonly TransferredVolume[],
  reason: string,
  at: InstantMs,
): ActionGroup {
  return volumes.map((volume) => {
    const { id: transferId, nodeId } = volume.transfer;
    const failures = [...volume.failures, { transferId, nodeId, reason, at }].slice(-failuresMax);
    return updateRow("volumes", volume, { transfer: null, failures });
  });
}

function findError({ transfer, nodeId, state }: TransferredVolume, view: View): string | null {
  if (transfer.error !== null) return transfer.error;
  const problem = describeOutage(transfer.nodeId, transfer, view);
  if (problem !== null || transfer.kind !== "move") return problem;
  if (state !== "ready") return `the volume is ${state}`;
  return describeOutage(nodeId ?? "", transfer, view);
}

function describeOutage(nodeId: string, { phase }: Transfer, view: View): string | null {
  const state = view.table("nodes").get(nodeId)?.state;
  if (state === undefined) return `node ${nodeId} was removed from the swarm`;
  // A daemon may restart while the data is copied, but stopped tasks do not wait for one.
  const hasFailed = state === "down" || (state === "disconnected" && phase !== "copying");
  return hasFailed ? `node ${nodeName(view, nodeId)} is ${state}` : null;
}

/** Stops the tasks, unless they would not fit on the target or their services would lose a quorum. */
function beginStopping(
  volumes: readonly TransferredVolume[],
  context: TransferContext,
): ActionGroup {
  const { view, now, users, stoppedServiceIds } = context;
  const groups = volumes.map((volume) => findGroup(volume, users, view));
  const tasks = [...new Map(groups.flatMap((group) => group.tasks).map(keyById)).values()];
  const { nodeId, kind } = volumes[0]?.transfer ?? { nodeId: "", kind: "move" };
  if (view.table("nodes").get(nodeId)?.state !== "ready") return [];
  if (kind === "move") {
    const linked = groups.flatMap((group) => group.volumes).find(({ transfer }) => !transfer);
    const problem =
      linked === undefined
        ? targetProblem({ volumes, tasks }, nodeId, view, now)
        : `a task has begun to use volume ${linked.name} together with it`;
    if (problem !== null) return failTransfer(volumes, problem, now);
    if (mustWaitForSiblings(tasks, context)) return [];
  }
  for (const { serviceId } of tasks) stoppedServiceIds.add(serviceId);
  return enterPhase(volumes, "stopping");
}

/**
 * Returns true while another task of the same services is stopped for a transfer or is still
 * starting. A replicated database therefore loses only one member at a time.
 */
function mustWaitForSiblings(tasks: readonly Task[], context: TransferContext): boolean {
  const { view, now, stoppedServiceIds, requeueAt } = context;
  const ownSlots = new Set(tasks.map(({ serviceId, slot }) => `${serviceId}/${slot}`));
  for (const serviceId of new Set(tasks.map((task) => task.serviceId))) {
    if (stoppedServiceIds.has(serviceId)) return true;
    for (const other of view.table("tasks").by("service", serviceId)) {
      const isStarting = !isTerminal(other.desired) && other.status.state !== "running";
      if (!isStarting || ownSlots.has(`${serviceId}/${other.slot}`)) continue;
      const deadline = after(other.meta.createdAt, siblingStartMsMax);
      if (deadline <= now || taskVolumes(other, view).length === 0) continue;
      requeueAt(deadline);
      return true;
    }
  }
  return false;
}

/**
 * Returns true if no task uses the volume. The tasks of a lost node count as stopped, except for a
 * move, which fails in that case.
 */
function isReleased(volume: TransferredVolume, view: View): boolean {
  const node = view.table("nodes").get(volume.nodeId ?? "");
  return node === undefined || node.state === "down" || tasksOnVolume(volume, view).length === 0;
}

function enterPhase(volumes: readonly TransferredVolume[], phase: Transfer["phase"]): ActionGroup {
  return volumes.map((volume) =>
    updateRow("volumes", volume, { transfer: { ...volume.transfer, phase, isPhaseDone: false } }),
  );
}

function keyById(task: Task): [string, Task] {
  return [task.id, task];
}
