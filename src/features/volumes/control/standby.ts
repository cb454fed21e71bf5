/** Schedules the runs that update the standby copy of a volume. */

import { after, type InstantMs } from "../../../lib/clock.ts";
import type { Random } from "../../../lib/random.ts";
import { nodeName } from "../../../manager/common/lookup.ts";
import { isInFuture } from "../../../manager/common/slots.ts";
import { readLabel, shoalLabels } from "../../../model/labels.ts";
import { updateRow } from "../../../store/actions.ts";
import type { Action } from "../../../store/types.ts";
import { compareZones } from "../../distance/model/zones.ts";
import type { ManagedVolume, Standby, VolumeCopy } from "../model/managed-volume.ts";
import { findStall } from "./deadlines.ts";
import { standbyRetryMs, standbyRetryMsMax, targetRecheckMs } from "./limits.ts";
import { isDataAvailable } from "./status.ts";
import { chooseTarget, findGroup, nodeProblem } from "./targets.ts";
import type { TransferContext } from "./transfers.ts";

const noStandby: Standby = {
  complete: null,
  spare: null,
  runId: null,
  startedAt: null,
  error: null,
};

/** Returns the next write for the standby copy of a volume that is not being transferred, or null. */
export function stepStandby(
  volume: ManagedVolume,
  context: TransferContext,
  random: Random,
): Action | null {
  const { view, now, requeueAt } = context;
  const intervalMs = readLabel(shoalLabels.volumeStandby, volume.labels);
  if (intervalMs === null) {
    // While the volume's node is away, the standby copy may be the only one.
    const isDropped = volume.standby !== null && isDataAvailable(volume, view);
    return isDropped ? updateRow("volumes", volume, { standby: null }) : null;
  }
  const standby = volume.standby ?? noStandby;
  const update = (changes: Partial<Standby>) =>
    updateRow("volumes", volume, { standby: { ...standby, ...changes } });
  const getNode = (id: string | null | undefined) => view.table("nodes").get(id ?? "");
  const isHolderReady = volume.state === "ready" && getNode(volume.nodeId)?.state === "ready";
  if (standby.runId !== null) {
    const nodeId = standby.spare?.nodeId ?? "";
    const problem = nodeProblem(getNode(nodeId));
    if (!isHolderReady || nodeId === volume.nodeId) return update({ runId: null });
    const error =
      problem === null
        ? findStall(nodeId, standby.progressAt ?? standby.startedAt ?? now, context)
        : `copying to ${nodeName(view, nodeId)}: ${problem}`;
    return error === null ? null : update(failRun(standby, error, now));
  }
  if (!isHolderReady) return null;
  const dueAt = nextRunTime(standby, volume, intervalMs, now);
  if (dueAt > now) {
    requeueAt(dueAt);
    return null;
  }
  const spare = chooseSpare(volume, standby, context, random);
  if (spare !== null) return update({ spare, runId: random.id(), startedAt: now, progressAt: now });
  requeueAt(after(now, targetRecheckMs));
  const error = "no other node can run the tasks of the volume";
  return standby.error === error ? null : update({ error });
}

/** Ends the run in progress with an error. */
export function failRun(standby: Standby, error: string, at: InstantMs): Standby {
  return {
    ...standby,
    runId: null,
    error,
    failed: { count: (standby.failed?.count ?? 0) + 1, at },
  };
}

function nextRunTime(
  { startedAt, error, complete, failed }: Standby,
  { nodeId }: ManagedVolume,
  intervalMs: number,
  now: InstantMs,
): InstantMs {
  if (startedAt === null || isInFuture(startedAt, now)) return now;
  const retryMs = Math.min(intervalMs, standbyRetryMs);
  if (failed !== undefined && !isInFuture(failed.at, now)) {
    // A failed run may have paused the containers for a long time.
    return after(failed.at, Math.min(standbyRetryMsMax, retryMs * 2 ** (failed.count - 1)));
  }
  // A copy on the volume's own node protects nothing, as after a move to the standby node.
  const isUrgent = error !== null || complete === null || complete.nodeId === nodeId;
  return after(startedAt, isUrgent ? retryMs : intervalMs);
}

/**
 * Prefers the existing spare copy, because only its differences are copied. A new copy goes to
 * another zone if possible.
 */
function chooseSpare(
  volume: ManagedVolume,
  { spare, complete }: Standby,
  { view, now, users }: TransferContext,
  random: Random,
): VolumeCopy | null {
  const group = findGroup(volume, users, view);
  const choose = (isAllowed: (nodeId: string) => boolean) =>
    chooseTarget(group, isAllowed, view, now);
  // The volumes of a task can only be promoted together if their copies are on the same node.
  const [anchor] = group.volumes
    .toSorted((a, b) => (a.id < b.id ? -1 : 1))
    .flatMap((other) => other.standby?.complete?.nodeId ?? other.standby?.spare?.nodeId ?? []);
  const nodes = view.table("nodes");
  const compareZone = (id: string) => compareZones(nodes.get(volume.nodeId ?? ""), nodes.get(id));
  const nodeId =
    choose((id) => id === anchor) ??
    choose((id) => id === (complete ?? spare)?.nodeId) ??
    choose((id) => compareZone(id) === "different") ??
    choose((id) => compareZone(id) === "unknown") ??
    choose(() => true);
  if (nodeId === null) return null;
  return spare?.nodeId === nodeId ? spare : { nodeId, copyId: random.id() };
}
