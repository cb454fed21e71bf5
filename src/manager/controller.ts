/** A reconcile loop with the loop left out: pure functions that manager/controller-loop.ts runs on the leader. */

import type { InstantMs } from "../lib/clock.ts";
import type { Random } from "../lib/random.ts";
import { finish, type Steps } from "../lib/steps.ts";
import type { ActionGroup, Change, View } from "../store/types.ts";

export interface Controller {
  readonly name: string;
  /** Keys that a change makes worth another look. */
  keysForChange(change: Change, view: View): Iterable<string>;
  /** Keys to look at when this manager becomes leader. */
  keysAtStart(view: View): Iterable<string>;
  /** Decides what to write now for `key`, and when to reconcile it again at the latest. From any state, with nothing failing, it ends in noChange. */
  reconcile(key: string, view: View, now: InstantMs, random: Random): Decision;
  /** The same as `reconcile`, for keys that can concern many rows. The view stays the same between the steps. */
  reconcileInSteps?(key: string, view: View, now: InstantMs, random: Random): Steps<Decision>;
}
export interface Decision {
  readonly groups: readonly ActionGroup[];
  readonly requeueAt: InstantMs | null;
}
export const noChange: Decision = { groups: [], requeueAt: null };

/** Returns both `reconcile` methods of a controller that works in steps. */
export function inSteps(
  reconcileInSteps: NonNullable<Controller["reconcileInSteps"]>,
): Pick<Controller, "reconcile" | "reconcileInSteps"> {
  return { reconcileInSteps, reconcile: (...given) => finish(reconcileInSteps(...given)) };
}
