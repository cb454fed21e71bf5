/** The backend's reads and writes of this manager's store. Every change to a row passes through here. */

import type { OnCommit, RowChange } from "../../backend/access.ts";
import { enforceQuotas } from "../../features/access/control/quotas.ts";
import { withAccessRecords } from "../../features/access/control/service-records.ts";
import type { UserSpec } from "../../features/access/model/user.ts";
import {
  recordRevisions,
  removeEmptyStackHistory,
} from "../../features/stacks/control/service-revisions.ts";
import type { RevisionSource } from "../../features/stacks/model/revision.ts";
import type { Clock, InstantMs } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import type { Steps } from "../../lib/steps.ts";
import { runInSlices } from "../../lib/time-slices.ts";
import { commit } from "../../manager/control/commit.ts";
import { retryOnConflict } from "../../manager/control/retry-on-conflict.ts";
import type { Manager } from "../../manager/manager.ts";
import type { SwarmNode } from "../../membership/swarm-node.ts";
import { readPinned } from "../../store/pinned-reads.ts";
import type { ActionGroup, Committed, View } from "../../store/types.ts";

/** The hooks through which access control takes part in one request. */
export interface RequestHooks {
  /** The user who sent the request. It is absent for a caller with full access. */
  readonly user?: UserSpec;
  /** True if the store has caught up with the leader since the request arrived. */
  readonly isSynchronized?: boolean;
  /** Returns the view that the request reads. Changes are still computed from all rows. */
  readonly restrict?: (view: View) => View;
  /** Throws to refuse the group. The returned actions are committed before the group's own. */
  readonly review?: (view: View, group: ActionGroup) => ActionGroup;
  readonly onCommit?: OnCommit;
}

interface Decision {
  readonly group: ActionGroup;
  /** Set if the change is a step of a deployment or a rollback. */
  readonly revisionSource?: Omit<RevisionSource, "user">;
}

export interface StoreAccess {
  /** The caller's name, which revisions record. */
  readonly userName: string;
  /** The user whose rights limit the request, or null for an admin. */
  readonly restrictedUser: UserSpec | null;
  /** Like `read`, but on all rows. The caller must filter the result for `restrictedUser`. */
  readAll<T>(steps: (view: View) => Steps<T>, signal?: AbortSignal): Promise<T>;
  /** Returns the manager and all rows, including everything that was committed before the call. */
  linearizedState(): Promise<{ readonly manager: Manager; readonly view: View }>;
  /** Returns the rows that the caller may read. */
  view(): Promise<View>;
  /** Runs a long read of those rows in time slices, on a single view. */
  read<T>(steps: (view: View) => Steps<T>): Promise<T>;
  /**
   * Computes a change from the current view and commits it. Retries if it conflicts with a
   * concurrent write.
   */
  change<T extends Decision>(
    name: string,
    buildActions: (view: View, manager: Manager) => T,
  ): Promise<T>;
}

export function createStoreAccess(
  swarm: Pick<SwarmNode, "manager">,
  clock: Clock,
  { user, isSynchronized = false, restrict = (view) => view, review, onCommit }: RequestHooks,
): StoreAccess {
  const linearize = async (): Promise<Manager> => {
    const manager = swarm.manager();
    if (!isSynchronized) await manager.raft.linearize();
    return manager;
  };
  const userName = user?.name ?? "root";
  const restrictedUser = user === undefined || user.role === "admin" ? null : user;
  return {
    userName,
    restrictedUser,
    async readAll(steps, signal) {
      const { view, release } = (await linearize()).store.pin();
      return await runInSlices(steps(view), signal).finally(release);
    },
    async linearizedState() {
      const manager = await linearize();
      return { manager, view: manager.store.view() };
    },
    view: async () => restrict((await linearize()).store.view()),
    read: async (steps) =>
      runInSlices(readPinned((await linearize()).store, (view) => steps(restrict(view)))),
    async change(name, buildActions) {
      const { decision } = await retryOnConflict(
        async () => {
          const manager = await linearize();
          const view = manager.store.view();
          const decision = buildActions(view, manager);
          const group = withAccessRecords(view, decision.group, restrictedUser);
          // The stack backend has checked that the user owns the stack of a revision.
          const reviewed = group.filter(({ table }) => table !== "stackRevisions");
          const checks = review?.(view, reviewed) ?? [];
          const history = updateHistory(view, decision, userName, clock.now());
          const quotas = enforceQuotas(view, group, decision.revisionSource !== undefined);
          const actions = [...checks, ...group, ...quotas, ...history];
          return { decision, actions };
        },
        async ({ decision, actions }) => {
          const committed = await commit(swarm.manager().raft, actions, name);
          onCommit?.(listOwnChanges(decision.group, committed));
        },
      );
      return decision;
    },
  };
}

function updateHistory(
  view: View,
  { group, revisionSource }: Decision,
  user: string,
  now: InstantMs,
): ActionGroup {
  const source = { user, message: "", rollbackTo: null, ...revisionSource };
  // A deployment may prune all services of a stack before it creates the new ones.
  const removals = revisionSource === undefined ? removeEmptyStackHistory(view, group) : [];
  return [...recordRevisions(view, group, source, now), ...removals];
}

/** Returns the changes to the rows of a group, in its order. The entry may contain other groups. */
function listOwnChanges(group: ActionGroup, { changes }: Committed): readonly RowChange[] {
  const byRow = new Map(
    changes.map((change) => [`${change.table}/${(change.after ?? change.before)?.id}`, change]),
  );
  return group.flatMap((action) => {
    if (action.kind === "check") return [];
    return byRow.get(`${action.table}/${action.kind === "put" ? action.row.id : action.id}`) ?? [];
  });
}

/** Read and write access to the manager's store. */
export interface SwarmAccess {
  readonly random: Random;
  readonly clock: Clock;
  /** Returns a view that includes everything that was committed before the call. */
  view(): Promise<View>;
  /**
   * Computes a change from the current view and commits it. Retries if it conflicts with a
   * concurrent write.
   */
  change<T extends { readonly group: ActionGroup }>(
    name: string,
    decide: (view: View) => T,
  ): Promise<T>;
}
