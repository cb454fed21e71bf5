/** The JSON of the routes for reboots. */

export const rebootsApiPath = "/shoal/v1/reboots";

export interface RebootStatusJson {
  /** It is empty if no node is rebooted automatically. */
  readonly Window: string;
  readonly WindowIsOpen: boolean;
  readonly Current: RebootJson | null;
  readonly Pending: readonly PendingRebootJson[];
  /** The ID of the last reboot that ended well, or "". */
  readonly LastCompletedID: string;
}

export interface RebootJson {
  readonly ID: string;
  readonly NodeID: string;
  readonly Hostname: string;
  readonly State: "rebooting" | "recovering" | "failed";
  readonly StartedAt: string;
  /** Why the reboot has failed, or "". */
  readonly Error: string;
}

/** A node whose operating system requires a reboot. */
export interface PendingRebootJson {
  readonly NodeID: string;
  readonly Hostname: string;
  /** Why the node has not been rebooted yet. */
  readonly Reason: string;
}
