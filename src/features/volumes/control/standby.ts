/** Schedules the runs that update the standby copy of a volume. */

import { after, type InstantMs } from "../../../lib/clock.ts";
import { isDeepEqual } from "../../../lib/deep-equal.ts";
import type { Random } from "../../../lib/random.ts";
import { stackExpires } from "../../../manager/common/expiring-stacks.ts";
import { nodeName } from "../../../manager/common/lookup.ts";
import { listAppliedSteps } from "../../../manager/common/missing-steps.ts";
import { isInFuture } from "../../../manager/common/slots.ts";
import { readLabel, shoalLabels } from "../../../model/labels.ts";
import { updateRow } from "../../../store/actions.ts";
import type { Action } from "../../../store/types.ts";
import { compareZones } from "../../distance/model/zones.ts";
import { findCopy, isStandbyCopy, type VolumeCopy, withoutRoles } from "../model/copies.ts";
import {
  currentOrder,
  type ManagedVolume,
  noStandbyRuns,
  type StandbyRuns,
} from "../model/managed-volume.ts";
import { findStall } from "./deadlines.ts";
import { standbyRetryMs, standbyRetryMsMax, targetRecheckMs } from "./limits.ts";
import { isDataAvailable } from "./status.ts";
import { chooseTarget, findGroup, nodeProblem } from "./targets.ts";
import type { TransferContext } from "./transfers.ts";

/** Returns the next write for the standby copy of a volume that is not being transferred, or null. */
export function stepStandby(
  volume: ManagedVolume,
  context: TransferContext,
  random: Random,
): Action | null {
  const { view, now, requeueAt } = context;
  const standby = volume.standbyRuns;
  const intervalMs = readLabel(shoalLabels.volumeStandby, volume.labels);
  if (intervalMs === null || stackExpires(view, volume.stack)) {
    // While the volume's node is away, the standby copy may be the only one.
    const hasStandby = volume.copies.some(isStandbyCopy) || !isDeepEqual(standby, noStandbyRuns);
    if (!hasStandby || !isDataAvailable(volume, view)) return null;
    const copies = withoutRoles(volume, "standby", "next-standby");
    return updateRow("volumes", volume, { standbyRuns: noStandbyRuns, copies });
  }
  const update = (changes: Partial<StandbyRuns>, copies = volume.copies) =>
    updateRow("volumes", volume, { standbyRuns: { ...standby, ...changes }, copies });
  const getNode = (id: string | null | undefined) => view.table("nodes").get(id ?? "");
  const isHolderReady = volume.state === "ready" && getNode(volume.nodeId)?.state === "ready";
  if (standby.runId !== null) {
    const nodeId = findCopy(volume, "next-standby")?.nodeId ?? "";
    const problem = nodeProblem(getNode(nodeId));
    if (!isHolderReady || nodeId === volume.nodeId) return update({ runId: null });
    const error =
      problem === null
        ? findStall(nodeId, standby.progressAt ?? standby.startedAt ?? now, context)
        : `copying to ${nodeName(view, nodeId)}: ${problem}`;
    return error === null ? null : update(failRun(standby, error, now));
  }
  if (!isHolderReady) return null;
  const dueAt = nextRunTime(volume, intervalMs, now);
  if (dueAt > now) {
    requeueAt(dueAt);
    return null;
  }
  const target = chooseNextCopy(volume, context, random);
  if (target !== null) {
    const steps = listAppliedSteps(volume, view);
    const next = {
      ...target,
      role: "next-standby",
      order: currentOrder(volume),
      takenAt: now,
      ...(steps && { steps }),
    } as const;
    const copies = [...withoutRoles(volume, "next-standby"), next];
    return update({ runId: random.id(), startedAt: now, progressAt: now }, copies);
  }
  requeueAt(after(now, targetRecheckMs));
  const error = "no other node can run the tasks of the volume";
  return standby.error === error ? null : update({ error });
}

/** Ends the run in progress with an error. */
export function failRun(standby: StandbyRuns, error: string, at: InstantMs): StandbyRuns {
  return {
    ...standby,
    runId: null,
    error,
    failed: { count: (standby.failed?.count ?? 0) + 1, at },
  };
}

function nextRunTime(volume: ManagedVolume, intervalMs: number, now: InstantMs): InstantMs {
  const { startedAt, error, failed } = volume.standbyRuns;
  const complete = findCopy(volume, "standby");
  if (startedAt === null || isInFuture(startedAt, now)) return now;
  const retryMs = Math.min(intervalMs, standbyRetryMs);
  if (failed !== undefined && !isInFuture(failed.at, now)) {
    // A failed run may have paused the containers for a long time.
    return after(failed.at, Math.min(standbyRetryMsMax, retryMs * 2 ** (failed.count - 1)));
  }
  // A copy on the volume's own node protects nothing, as after a move to the standby node.
  const isUrgent = error !== null || complete === undefined || complete.nodeId === volume.nodeId;
  return after(startedAt, isUrgent ? retryMs : intervalMs);
}

/**
 * Prefers the existing copy, because only its differences are copied. A new copy goes to
 * another zone if possible.
 */
function chooseNextCopy(
  volume: ManagedVolume,
  { view, now, users }: TransferContext,
  random: Random,
): VolumeCopy | null {
  const group = findGroup(volume, users, view);
  const choose = (isAllowed: (nodeId: string) => boolean) =>
    chooseTarget(group, isAllowed, view, now);
  // The volumes of a task can only be promoted together if their copies are on the same node.
  const [anchor] = group.volumes
    .toSorted((a, b) => (a.id < b.id ? -1 : 1))
    .flatMap((other) => findStandbyNodeId(other) ?? []);
  const nodes = view.table("nodes");
  const compareZone = (id: string) => compareZones(nodes.get(volume.nodeId ?? ""), nodes.get(id));
  const nodeId =
    choose((id) => id === anchor) ??
    choose((id) => id === findStandbyNodeId(volume)) ??
    choose((id) => compareZone(id) === "different") ??
    choose((id) => compareZone(id) === "unknown") ??
    choose(() => true);
  if (nodeId === null) return null;
  const next = findCopy(volume, "next-standby");
  return { nodeId, copyId: next?.nodeId === nodeId ? next.copyId : random.id() };
}

function findStandbyNodeId(volume: ManagedVolume): string | undefined {
  return (findCopy(volume, "standby") ?? findCopy(volume, "next-standby"))?.nodeId;
}
