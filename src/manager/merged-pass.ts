/**
 * Creates, allocates and places new tasks in one write. The allocator and the placement controller
 * read the decisions of a pass before they are committed, and add their own. The leader and every
 * rehearsal do this (design/decisions/0046-a-pass-is-merged.md).
 */

import type { InstantMs } from "../lib/clock.ts";
import type { Random } from "../lib/random.ts";
import type { Steps } from "../lib/steps.ts";
import { canDraft, Draft } from "../store/draft.ts";
import type { ActionGroup, Change, View } from "../store/types.ts";
import { type Controller, reconcileInSteps } from "./common/controller.ts";
import {
  draftRoundsMax,
  groupsPerEntryMax,
  jsonBytesPerEntryMax,
  unplacedTasksPerDraftMax,
} from "./loop-limits.ts";

export interface MergedPass {
  /** It is atomic, because each decision relies on the earlier ones. */
  readonly group: ActionGroup;
  /** The positions of the groups that were left out after a conflict. Their keys must be repeated. */
  readonly conflicts: readonly number[];
  /** The keys that were reconciled on the draft. */
  readonly keys: readonly { readonly controller: Controller; readonly key: string }[];
}

export function createsTask(group: ActionGroup): boolean {
  return group.some(({ table, expect }) => table === "tasks" && expect === null);
}

/**
 * Returns one group that replaces all `groups` of a pass, or null if they must be proposed as they
 * are. No earlier decision of a controller that reads drafts may be in flight.
 */
export function* mergePass(
  groups: readonly ActionGroup[],
  controllers: readonly Controller[],
  { view, now, random }: { readonly view: View; readonly now: InstantMs; readonly random: Random },
): Steps<MergedPass | null> {
  if (!fitsInDraft(groups) || !groups.some(createsTask)) return null;
  const tasks = view.table("tasks");
  const unplacedCount = tasks.count("state", "new") + tasks.count("state", "pending");
  if (unplacedCount > unplacedTasksPerDraftMax) return null;
  const draft = new Draft(view, now);
  const changes: Change[] = [];
  const write = (group: ActionGroup): boolean => {
    const written = draft.write(group);
    changes.push(...(written ?? []));
    return written !== null;
  };
  const conflicts = groups.flatMap((group, position) => (write(group) ? [] : position));
  const keys: { controller: Controller; key: string }[] = [];
  for (const controller of controllers.filter(({ readsDrafts }) => readsDrafts)) {
    for (let round = 0, seen = 0; round < draftRoundsMax && seen < changes.length; round++) {
      const unseen = changes.slice(seen);
      seen = changes.length;
      const ready = unseen.flatMap((change) => [...controller.keysForChange(change, draft.view())]);
      for (const key of new Set(ready)) {
        yield;
        const decision = yield* reconcileInSteps(controller, key, draft.view(), now, random);
        if (decision.requeueAt !== null || !fitsInDraft(decision.groups)) return null;
        if (!decision.groups.every(write)) return null;
        if (decision.groups.length > 0) keys.push({ controller, key });
      }
    }
  }
  if (keys.length === 0) return null;
  const group = draft.merge();
  return JSON.stringify(group).length > jsonBytesPerEntryMax ? null : { group, conflicts, keys };
}

function fitsInDraft(groups: readonly ActionGroup[]): boolean {
  return groups.length <= groupsPerEntryMax && groups.every(canDraft);
}
