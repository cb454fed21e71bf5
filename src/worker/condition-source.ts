/** The agent's view of the node's conditions. */
import { errorMessage, ShoalError } from "../lib/errors.ts";
import type { NodeCondition } from "../model/node.ts";
import { blockedText, listKinds } from "../model/node-conditions.ts";
import type { AssignedTask } from "../wire/session.ts";

export interface ConditionSource {
  current(): readonly NodeCondition[];
  /** Measures immediately, because a task has failed to start. It never rejects. */
  examine(didNotFit: boolean): Promise<void>;
  /** Receives the leader's measurement of this node's clock. */
  setClockOffset(offsetMs: number): void;
  /** Returns a function that unregisters the listener. */
  onChange(listener: () => void): () => void;
}

/** Returns the reason why this node starts no task, or null. */
export function blockedReason(source: ConditionSource | undefined): string | null {
  const conditions = source?.current() ?? [];
  if (!conditions.some(({ effect }) => effect === "block")) return null;
  return `this node ${blockedText} (${listKinds(conditions)})`;
}

/**
 * Returns the condition that explains why a task did not start, or null. A task that did not fit
 * tries the other nodes first. If it comes back, it fails, so that its update can roll back.
 */
export async function findNodeFault(
  source: ConditionSource | undefined,
  task: Pick<AssignedTask, "nodeId" | "withdrawnFrom">,
  error: unknown,
): Promise<string | null> {
  const didNotFit = /no space left on device/i.test(errorMessage(error));
  // A task that waits for something else is retried often, and the periodic measurement covers it.
  const isWaiting = error instanceof ShoalError && error.code === "unavailable" && !didNotFit;
  if (source === undefined || isWaiting) return null;
  await source.examine(didNotFit);
  if (!didNotFit) return blockedReason(source);
  if (task.withdrawnFrom?.includes(task.nodeId) === true) return null;
  const isLow = source.current().some(({ kind }) => kind === "disk-full");
  return (
    blockedReason(source) ?? (isLow ? `this node ${blockedText} of this size (disk-full)` : null)
  );
}
