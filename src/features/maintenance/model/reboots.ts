/** The swarm's reboot window, the reboot in progress, and the reboots that wait. */
import type { InstantMs } from "../../../lib/clock.ts";
import type { Stored } from "../../../model/stored.ts";
import type { Shortfalls } from "./shortfalls.ts";

/** The ID of the only row of the table `reboots`. */
export const rebootStateId = "default";

/** The row does not exist until something is stored in it. */
export interface RebootState extends Stored {
  /** The text that `parseRebootWindow` reads, or null if no node is rebooted automatically. */
  readonly window: string | null;
  /** It is also the lock: no other node is rebooted or upgraded while it is set. */
  readonly current: Reboot | null;
  /** The nodes that require a reboot. The list is empty without a window. */
  readonly pending: readonly PendingReboot[];
  /** The reboots of the last hours that the window began. */
  readonly recent: readonly { readonly nodeId: string; readonly at: InstantMs }[];
  /** The last reboot that ended well. */
  readonly lastCompletedId: string | null;
}

export interface Reboot {
  /** Identifies the request, so that a node runs its reboot command once for it. */
  readonly id: string;
  readonly nodeId: string;
  /** The hostname is copied, because the node may be removed. */
  readonly hostname: string;
  /** The node's boot ID before the reboot. */
  readonly bootId: string;
  /** True if an admin has accepted the risks to the quorum and the services. */
  readonly isForced: boolean;
  readonly startedAt: InstantMs;
  /** When the leader last ordered the node to reboot. */
  readonly orderedAt: InstantMs | null;
  /** When the node was first ready with another boot ID. */
  readonly returnedAt: InstantMs | null;
  /** Since when the node and the services have been well again. */
  readonly wellSince: InstantMs | null;
  readonly shortfalls: Shortfalls;
  /** Why the reboot has not ended well. Only an admin clears a failed reboot. */
  readonly failure: string | null;
}

export interface PendingReboot {
  readonly nodeId: string;
  readonly since: InstantMs;
  /** What last prevented the reboot during the window, or null. */
  readonly obstacle: string | null;
  /** True once the node has waited for longer than `rebootOverdueMs`. */
  readonly isOverdue: boolean;
}
