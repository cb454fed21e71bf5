/** The interfaces through which the backends read and write the store. */

import type { OnCommit } from "../../backend/access.ts";
import type { UserSpec } from "../../features/access/model/user.ts";
import type { Identity } from "../../features/login/model/identity.ts";
import type { Author, RevisionSource } from "../../features/stacks/model/revision-source.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import type { Steps } from "../../lib/steps.ts";
import type { Manager } from "../../manager/manager.ts";
import type { ActionGroup, View } from "../../store/types.ts";

/** The hooks through which access control takes part in one request. */
export interface RequestHooks {
  /** The user who sent the request. It is absent for a caller with full access. */
  readonly user?: UserSpec;
  /** The person or the pipeline that has logged in as the user. */
  readonly identity?: Identity;
  /** True if the store has caught up with the leader since the request arrived. */
  readonly isSynchronized?: boolean;
  /** Returns the view that the request reads. Changes are still computed from all rows. */
  readonly restrict?: (view: View) => View;
  /** Throws to refuse the group. The returned actions are committed before the group's own. */
  readonly review?: (view: View, group: ActionGroup) => ActionGroup;
  readonly onCommit?: OnCommit;
}

export interface StoreChange {
  readonly group: ActionGroup;
  /** Set if the change is a step of a deployment or a rollback. */
  readonly revisionSource?: Omit<RevisionSource, keyof Author>;
  /** Set for a step of a deployment. The ID is that of the stack's lifetime, or null if it is permanent. */
  readonly deployment?: { readonly lifetimeId: string | null };
}

export interface StoreAccess {
  /** The caller, as revisions record it. */
  readonly author: Author;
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
  change<T extends StoreChange>(
    name: string,
    buildActions: (view: View, manager: Manager) => T,
  ): Promise<T>;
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
