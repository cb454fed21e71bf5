/** Records the failures and pauses of a volume in its row. */
import type { InstantMs } from "../../../lib/clock.ts";
import type { ManagedVolume, Pause, Transfer, TransferFailure } from "../model/managed-volume.ts";
import { failuresMax, pausesPerCauseMax } from "./limits.ts";

export function withFailure(
  { failures }: ManagedVolume,
  failure: TransferFailure,
): readonly TransferFailure[] {
  return [...failures, failure].slice(-failuresMax);
}

/** Frequent standby runs do not displace the pauses of moves. */
export function withPause({ pauses = [] }: ManagedVolume, pause: Pause): readonly Pause[] {
  const dropped = pauses
    .filter(({ cause }) => cause === pause.cause)
    .slice(0, 1 - pausesPerCauseMax);
  return [...pauses.filter((other) => !dropped.includes(other)), pause];
}

/** Returns the pauses after a transfer has ended, successfully or not. */
export function withDowntime(
  volume: ManagedVolume,
  { id: jobId, kind: cause, downtime }: Pick<Transfer, "id" | "kind" | "downtime">,
  endedAt: InstantMs,
): ManagedVolume["pauses"] {
  if (downtime?.hasStoppedTasks !== true) return volume.pauses;
  const durationMs = Math.max(0, endedAt - downtime.startedAt);
  return withPause(volume, { cause, jobId, endedAt, durationMs });
}

export function findPause({ pauses }: ManagedVolume, jobId: string): Pause | undefined {
  return pauses?.findLast((pause) => pause.jobId === jobId);
}
