/**
 * Chooses which slots a replicated service keeps, removes and adds (swarmkit
 * manager/orchestrator/replicated/services.go).
 */
import { mapInSteps, type Steps, sortInSteps } from "../../lib/steps.ts";
import { isReplicaVolume } from "../../model/image-volumes.ts";
import type { ServiceSpec } from "../../model/service.ts";
import type { Slot } from "../common/slots.ts";

/**
 * Sorts slots by how much they are worth keeping, so that the last are removed first. All slots with
 * a running task come before all others, so that the service keeps serving. Within both groups,
 * slots are ranked within each node, which keeps the remaining tasks balanced. Low numbers come
 * first, and slots without a node or with several tasks come last.
 *
 * If each replica has the volumes of its image, only the numbers count, as in Compose. The first
 * replica has the data of the time when it was alone.
 */
export function* sortByKeepPriority(
  slots: readonly Slot[],
  { task }: ServiceSpec,
): Steps<readonly Slot[]> {
  if (task.container.mounts.some(isReplicaVolume)) {
    return yield* sortInSteps(slots, (a, b) => a.number - b.number);
  }
  const countByNode = new Map<string, number>();
  const ranked = yield* mapInSteps(yield* sortInSteps(slots, runningThenNumber), (slot) => {
    const nodeId = slotNodeId(slot);
    if (nodeId === null) return { slot, copy: Number.POSITIVE_INFINITY };
    const rank = (countByNode.get(nodeId) ?? 0) + 1;
    countByNode.set(nodeId, rank);
    return { slot, copy: rank };
  });
  // The sort is stable, so slots with the same rank keep the order from above.
  const sorted = yield* sortInSteps(
    ranked,
    (a, b) => runningFirst(a.slot, b.slot) || compare(a.copy, b.copy),
  );
  return sorted.map(({ slot }) => slot);
}

/** Returns the lowest `count` slot numbers, starting at 1, that are not in `taken`. */
export function freeSlotNumbers(taken: ReadonlySet<number>, count: number): readonly number[] {
  const free: number[] = [];
  for (let number = 1; free.length < count; number += 1) {
    if (!taken.has(number)) free.push(number);
  }
  return free;
}

function runningThenNumber(a: Slot, b: Slot): number {
  return runningFirst(a, b) || a.number - b.number;
}

function runningFirst(a: Slot, b: Slot): number {
  return Number(isRunning(b)) - Number(isRunning(a));
}

function isRunning(slot: Slot): boolean {
  return slot.live.some((task) => task.status.state === "running");
}

/** Returns the node of the slot's task, or null if it has no node or several live tasks. */
function slotNodeId(slot: Slot): string | null {
  if (slot.live.length > 1) return null;
  const task = slot.live[0] ?? slot.newest;
  return task?.nodeId ?? null;
}

function compare(a: number, b: number): number {
  return a === b ? 0 : a < b ? -1 : 1;
}
