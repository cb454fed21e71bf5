/** The agent's view of the node's conditions. */
import type { NodeCondition } from "../model/node.ts";
import { blockedText, listKinds } from "../model/node-conditions.ts";

export interface ConditionSource {
  current(): readonly NodeCondition[];
  /** Measures immediately, because a task has failed to start with `error`. It never rejects. */
  examine(error: unknown): Promise<void>;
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
