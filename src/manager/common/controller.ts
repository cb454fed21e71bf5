/**
 * The interface of a controller. It consists of pure functions, which manager/controller-loop.ts
 * runs on the leader.
 */

import type { InstantMs } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import { runToCompletion, type Steps } from "../../lib/steps.ts";
import type { ActionGroup, Change, View } from "../../store/types.ts";

export interface Controller {
  readonly name: string;
  /** True if the controller only does work that a schedule makes due. A rehearsal leaves it out. */
  readonly followsCalendar?: true;
  /**
   * True if the controller also runs on the uncommitted decisions of a pass that creates tasks
   * (merged-pass.ts). It must not store a row's version or the view's index, which are not final.
   */
  readonly readsDrafts?: true;
  /** Returns the keys that must be reconciled after a change. */
  keysForChange(change: Change, view: View): Iterable<string>;
  /** Returns the keys to reconcile when this manager becomes the leader. */
  keysAtStart(view: View): Iterable<string>;
  /** Like `keysAtStart`, for a controller that reads all tasks to find its keys. */
  keysAtStartInSteps?(view: View): Steps<Iterable<string>>;
  /**
   * Returns the actions to write for `key`, and the latest time to reconcile it again. Without
   * failures, repeated calls must converge to `noChange` from any state.
   */
  reconcile(key: string, view: View, now: InstantMs, random: Random): Decision;
  /**
   * Like `reconcile`, for keys that can involve many rows. The view stays the same between the
   * steps.
   */
  reconcileInSteps?(key: string, view: View, now: InstantMs, random: Random): Steps<Decision>;
}
export interface Decision {
  readonly groups: readonly ActionGroup[];
  readonly requeueAt: InstantMs | null;
  /** The reasons for the decision, by the ID of the task that each concerns. Predictions show them. */
  readonly explanations?: ReadonlyMap<string, string>;
}
export const noChange: Decision = { groups: [], requeueAt: null };

/** Reconciles a key, in steps if the controller has them. */
export function* reconcileInSteps(
  controller: Controller,
  ...args: Parameters<Controller["reconcile"]>
): Steps<Decision> {
  if (controller.reconcileInSteps === undefined) return controller.reconcile(...args);
  return yield* controller.reconcileInSteps(...args);
}

/** Returns both `reconcile` methods of a controller that works in steps. */
export function inSteps(
  reconcileInSteps: NonNullable<Controller["reconcileInSteps"]>,
): Pick<Controller, "reconcile" | "reconcileInSteps"> {
  return { reconcileInSteps, reconcile: (...args) => runToCompletion(reconcileInSteps(...args)) };
}

/** Returns both `keysAtStart` methods of a controller that finds its keys in steps. */
export function startInSteps(
  keysAtStartInSteps: NonNullable<Controller["keysAtStartInSteps"]>,
): Pick<Controller, "keysAtStart" | "keysAtStartInSteps"> {
  return { keysAtStartInSteps, keysAtStart: (view) => runToCompletion(keysAtStartInSteps(view)) };
}
