/** Tells the event stream of a stack when to read the stack again. */
import type { StoreAccess } from "../../../daemon/common/store-access.ts";
import { after, type Clock, monotonic } from "../../../lib/clock.ts";
import type { Change } from "../../../store/types.ts";
import { stackLabel } from "../files/stack.ts";
import { syncIntervalMsMax } from "../model/stack-events.ts";

/** The changes within this time are sent together. */
const pauseMsMin = 50;
/** A stream pauses this many times as long as its last read has taken, which bounds its share of the CPU. */
const pausePerRead = 4;

/** Each value is followed by a read. It throws if this manager cannot confirm that its rows are current. */
export async function* watchStack(
  access: Pick<StoreAccess, "linearizedState">,
  wallClock: Clock,
  stack: string,
  signal: AbortSignal,
): AsyncGenerator<void> {
  const clock = monotonic(wallClock);
  const { manager } = await access.linearizedState();
  let hasChanged = false;
  let onChange = () => {};
  const unwatch = manager.store.watch(({ changes }) => {
    if (hasChanged || !changes.some((change) => concerns(change, stack))) return;
    hasChanged = true;
    onChange();
  });
  const pause = async (ms: number, endsOnChange: boolean) => {
    if (signal.aborted || (endsOnChange && hasChanged)) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    const end = () => resolve();
    const cancel = clock.wakeAt(after(clock.now(), ms), end);
    signal.addEventListener("abort", end);
    onChange = endsOnChange ? end : () => {};
    await promise;
    cancel();
    signal.removeEventListener("abort", end);
  };
  try {
    while (!signal.aborted) {
      hasChanged = false;
      const startedAt = clock.now();
      yield;
      const readMs = clock.now() - startedAt;
      const restMs = Math.min(syncIntervalMsMax, Math.max(pauseMsMin, pausePerRead * readMs));
      await pause(restMs, false);
      await pause(syncIntervalMsMax - restMs, true);
      // A user's reads are synchronized only once for each request, and this one lasts.
      if (!signal.aborted) await manager.raft.linearize();
    }
  } finally {
    unwatch();
  }
}

function concerns(change: Change, stack: string): boolean {
  switch (change.table) {
    case "services":
      return (change.after ?? change.before)?.spec.labels[stackLabel] === stack;
    case "tasks":
      return (change.after ?? change.before)?.serviceLabels[stackLabel] === stack;
    case "deployments":
      return (change.after ?? change.before)?.subject.id === stack;
    case "stackRevisions":
      return (change.after ?? change.before)?.stack === stack;
    default:
      return false;
  }
}
