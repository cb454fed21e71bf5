/** Derives the start, the end and the failure of the operations on a volume from a change of its row. */
import { findCopy } from "../model/copies.ts";
import { activationOf, type ManagedVolume, type Pause } from "../model/managed-volume.ts";
import { findPause } from "./outcomes.ts";

export interface OperationChange {
  readonly operation: Pause["cause"];
  readonly outcome: "start" | "end" | "fail";
  /** The node that receives the copy, or that runs the backup. */
  readonly nodeId: string;
  /** How long the containers were paused or stopped. */
  readonly pauseMs: number | undefined;
  readonly error: string | undefined;
}

interface RunningOperation {
  readonly id: string;
  readonly operation: Pause["cause"];
  readonly nodeId: string;
  /** Takes the row once the operation has left it. Returns the error, or null for a success. */
  readonly findError: (volume: ManagedVolume) => string | null;
}

export function findOperationChanges(
  before: ManagedVolume | null,
  after: ManagedVolume | null,
): readonly OperationChange[] {
  const [earlier, later] = [listOperations(before), listOperations(after)];
  const notIn = (others: readonly RunningOperation[]) => (one: RunningOperation) =>
    !others.some(({ id }) => id === one.id);
  const ended = earlier
    .filter(notIn(later))
    .map(({ id, operation, nodeId, findError }): OperationChange => {
      const error =
        (after === null ? "the volume is no longer managed" : findError(after)) ?? undefined;
      const pauseMs = after === null ? undefined : findPause(after, id)?.durationMs;
      return { operation, outcome: error === undefined ? "end" : "fail", nodeId, pauseMs, error };
    });
  const started = later.filter(notIn(earlier)).map(
    ({ operation, nodeId }): OperationChange => ({
      operation,
      outcome: "start",
      nodeId,
      pauseMs: undefined,
      error: undefined,
    }),
  );
  return [...ended, ...started];
}

function listOperations(volume: ManagedVolume | null): readonly RunningOperation[] {
  return volume === null
    ? []
    : [...listTransfers(volume), ...listStandbyRuns(volume), ...listBackups(volume)];
}

function listTransfers(volume: ManagedVolume): readonly RunningOperation[] {
  const activation = activationOf(volume);
  const transfers = [activation && { ...activation, nodeId: volume.nodeId ?? "" }, volume.transfer];
  return transfers
    .filter((transfer) => transfer !== null)
    .map(({ id, kind, nodeId, copyId }) => ({
      id,
      operation: kind,
      nodeId,
      findError: (row) =>
        row.copyId === copyId
          ? null
          : (row.failures.findLast(({ transferId }) => transferId === id)?.reason ??
            "it is no longer needed"),
    }));
}

function listStandbyRuns(volume: ManagedVolume): readonly RunningOperation[] {
  const { runId, failed } = volume.standbyRuns;
  const copy = findCopy(volume, "next-standby");
  if (runId === null || copy === undefined) return [];
  const findError = (next: ManagedVolume) => {
    if (findCopy(next, "standby")?.copyId === copy.copyId) return null;
    const hasFailed = (next.standbyRuns.failed?.count ?? 0) > (failed?.count ?? 0);
    return (hasFailed ? next.standbyRuns.error : null) ?? "it was interrupted";
  };
  return [{ id: runId, operation: "standby", nodeId: copy.nodeId, findError }];
}

function listBackups({ backup, nodeId }: ManagedVolume): readonly RunningOperation[] {
  if (backup?.job?.kind !== "backup") return [];
  const { id } = backup.job;
  const findError = ({ backup: next }: ManagedVolume) => {
    if (next?.last?.jobId === id) return null;
    return next?.failure?.jobId === id ? next.failure.reason : "it was interrupted";
  };
  return [{ id, operation: "backup", nodeId: nodeId ?? "", findError }];
}
