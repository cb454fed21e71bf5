/**
 * The deadlines of transfers and standby runs. They follow from times in the row, so a new leader
 * continues them. A clock that jumps can only end a wait early, which leaves the data where it was.
 */
import { after, type InstantMs } from "../../../lib/clock.ts";
import { formatGoDuration } from "../../../lib/format-duration.ts";
import { nodeName } from "../../../manager/common/lookup.ts";
import { isInFuture } from "../../../manager/common/slots.ts";
import { taskVolumes } from "../../../manager/common/task-volumes.ts";
import { featureLevels, hasLevel } from "../../../model/feature-level.ts";
import { readLabel, shoalLabels } from "../../../model/labels.ts";
import { isTerminal } from "../../../model/task-state.ts";
import type { View } from "../../../store/types.ts";
import type { Downtime, ManagedVolume } from "../model/managed-volume.ts";
import { earlierReleaseStalledMsMax, stalledMsMax } from "./limits.ts";
import type { VolumeUsers } from "./targets.ts";

export interface DeadlineContext {
  readonly view: View;
  readonly now: InstantMs;
  readonly users: VolumeUsers;
  readonly requeueAt: (at: InstantMs) => void;
}

/** Returns true if `limitMs` has passed since `since`. Otherwise, the controller runs again then. */
export function hasElapsed(
  since: InstantMs,
  limitMs: number,
  { now, requeueAt }: DeadlineContext,
): boolean {
  const deadline = after(since, limitMs);
  if (deadline <= now || isInFuture(since, now)) return true;
  requeueAt(deadline);
  return false;
}

/** Returns an error if a node has reported no progress for too long. */
export function findStall(
  nodeId: string,
  progressAt: InstantMs,
  context: DeadlineContext,
  extraMs = 0,
): string | null {
  const { view } = context;
  const isCurrent = hasLevel(view.table("nodes").get(nodeId), featureLevels.dataSafety);
  const limitMs = (isCurrent ? stalledMsMax : earlierReleaseStalledMsMax) + extraMs;
  if (!hasElapsed(progressAt, limitMs, context)) return null;
  return `node ${nodeName(view, nodeId)} has made no progress for ${formatLimit(limitMs)}`;
}

/** Returns an error if a task has waited for one of the volumes for longer than its label allows. */
export function findExcessDowntime(
  volumes: readonly ManagedVolume[],
  { startedAt, limitStartsAt }: Downtime,
  context: DeadlineContext,
): string | null {
  const awaited = volumes.filter((volume) => isAwaited(volume, context));
  if (awaited.length === 0) return null;
  const limitMs = Math.min(...awaited.map(downtimeLimitMs));
  if (!hasElapsed(startedAt, limitStartsAt - startedAt + limitMs, context)) return null;
  return (
    `it did not finish within the downtime limit of ${formatLimit(limitMs)}; raise the label ` +
    `${shoalLabels.volumeMaxDowntime.key}, or scale the services to 0 while the volume moves`
  );
}

export function downtimeLimitMs({ labels }: ManagedVolume): number {
  return readLabel(shoalLabels.volumeMaxDowntime, labels);
}

export function formatLimit(durationMs: number): string {
  return formatGoDuration(durationMs * 1e6);
}

function isAwaited(volume: ManagedVolume, { view, users }: DeadlineContext): boolean {
  if (users.has(volume.id)) return true;
  // The users do not include the tasks of global services.
  return [...view.table("tasks").by("node", volume.nodeId ?? "")].some(
    (task) => !isTerminal(task.desired) && taskVolumes(task, view).includes(volume),
  );
}
