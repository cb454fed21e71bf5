/** Waits for the removal of a stack. */

import type { StoreAccess } from "../../../daemon/common/store-access.ts";
import { after, type Clock } from "../../../lib/clock.ts";
import type { Store, View } from "../../../store/types.ts";
import { isBeingRemoved } from "../control/lookup.ts";

/**
 * @limit Stacks and revisions: Wait of a request for the removal of a stack, in milliseconds. The
 * removal then continues without it.
 */
const removalWaitMsMax = 120_000;

/** Resolves to false if the condition does not hold in time. */
export function waitUntil(
  store: Store,
  clock: Clock,
  isDone: (view: View) => boolean,
): Promise<boolean> {
  if (isDone(store.view())) return Promise.resolve(true);
  return new Promise((resolve) => {
    const finish = (result: boolean) => {
      unwatch();
      cancel();
      resolve(result);
    };
    const cancel = clock.wakeAt(after(clock.now(), removalWaitMsMax), () => finish(false));
    const unwatch = store.watch(() => {
      if (isDone(store.view())) finish(true);
    });
  });
}

/** A deployment that meets a removal waits, and then creates a new stack. */
export async function waitForName(
  access: Pick<StoreAccess, "linearizedState">,
  clock: Clock,
  stack: string,
): Promise<void> {
  const { manager } = await access.linearizedState();
  await waitUntil(manager.store, clock, (view) => !isBeingRemoved(view, stack));
}
