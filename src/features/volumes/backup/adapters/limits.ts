/** The limits of the programs that back up and restore volumes. */

export interface BackupTimeouts {
  /** The time for listing snapshots. */
  readonly listMs: number;
  /** The time without work after which a program is interrupted. */
  readonly stallMs: number;
  /** How long a backup waits for an exclusive lock. A dead host's lock is stale after 30 minutes. */
  readonly exclusiveLockMs: number;
  /** How long the paused pass, or a command that removes something, waits for other locks. */
  readonly sharedLockMs: number;
}

export const backupTimeouts: BackupTimeouts = {
  listMs: 45_000,
  stallMs: 5 * 60_000,
  exclusiveLockMs: 35 * 60_000,
  sharedLockMs: 6_000,
};

/**
 * @limit Services and the swarm: List of a volume's snapshots, as restic prints it, in bytes.
 * Backups and restores fail. Remove snapshots with `restic forget`.
 *
 * The maximum length of a line of output. The longest one is the list of a volume's snapshots.
 */
export const outputLineBytesMax: number = 32 * 1024 * 1024;
/** The free space that a restore and a verification leave to the containers of their node. */
export const restoreReserveBytes: number = 16 * 1024 * 1024;
export const verifyReserveBytes: number = 256 * 1024 * 1024;
/** The maximum number of lists of snapshots that a node reads at a time, and how long another one waits. */
export const listingsMax = 4;
export const listingQueueMsMax = 5_000;
