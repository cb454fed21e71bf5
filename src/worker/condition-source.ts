/** The agent's view of the node's conditions. */
import { ShoalError } from "../lib/errors.ts";
import { isDiskFull } from "../lib/system-errors.ts";
import type { NodeCondition } from "../model/node.ts";
import { listKinds } from "../model/node-conditions.ts";
import { cannotStartTasks, nodeBlockedError, type TaskError } from "../model/task-reason.ts";
import type { AssignedTask } from "../wire/session.ts";

export interface ConditionSource {
  current(): readonly NodeCondition[];
  /** Measures immediately, because a task has failed to start. It never rejects. */
  examine(didNotFit: boolean): Promise<void>;
  /** Receives the leader's measurement of this node's clock. */
  setClockOffset(offsetMs: number, confirmedTimeMs?: number): void;
  /** Returns a function that unregisters the listener. */
  onChange(listener: () => void): () => void;
}

/** Returns the reason why this node starts no task, or null. */
export function blockedReason(source: ConditionSource | undefined): TaskError | null {
  const conditions = source?.current() ?? [];
  if (!conditions.some(({ effect }) => effect === "block")) return null;
  return blockedError(`(${listKinds(conditions)})`);
}

/**
 * Returns the condition that explains why a task did not start, or null. A task that did not fit
 * tries the other nodes first. If it comes back, it fails, so that its update can roll back.
 */
export async function findNodeFault(
  source: ConditionSource | undefined,
  task: Pick<AssignedTask, "nodeId" | "withdrawnFrom">,
  error: unknown,
): Promise<TaskError | null> {
  const didNotFit = isDiskFull(error);
  // A task that waits for something else is retried often, and the periodic measurement covers it.
  const isWaiting = error instanceof ShoalError && error.code === "unavailable" && !didNotFit;
  if (source === undefined || isWaiting) return null;
  await source.examine(didNotFit);
  if (!didNotFit) return blockedReason(source);
  if (task.withdrawnFrom?.includes(task.nodeId) === true) return null;
  const isLow = source.current().some(({ kind }) => kind === "disk-full");
  return blockedReason(source) ?? (isLow ? blockedError("of this size (disk-full)") : null);
}

function blockedError(detail: string): TaskError {
  return nodeBlockedError(`${cannotStartTasks("this node")} ${detail}`);
}
