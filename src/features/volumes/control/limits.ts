/** The limits and intervals of managed volumes. */

/** The maximum number of managed volumes in a swarm. */
export const managedVolumesMax = 5_000;
/** The maximum number of automatic moves that leave one node concurrently. */
export const movesPerNodeMax = 2;
/** The delay before an automatic move tries a target again. It doubles with every failure. */
export const retryDelayMs = 15_000;
export const retryDelayMsMax: number = 10 * 60_000;
/** The number of failed transfers that a row keeps. */
export const failuresMax = 8;
/** How long the failure of a transfer that a user has started is shown, if the volume is usable. */
export const manualFailureShownMs: number = 10 * 60_000;
/** How long a move waits for another task of the same service to start before it stops its own. */
export const siblingStartMsMax: number = 5 * 60_000;
/** How long a finished copy may wait for its turn to stop the tasks. */
export const turnMsMax: number = 30 * 60_000;
/** After a longer wait for its turn, a move copies the changes again before it stops the tasks. */
export const copyAgeMsMax = 30_000;
/** How long a transfer or a standby run may make no progress. */
export const stalledMsMax: number = 15 * 60_000;
/** The same limit for a node of an earlier release, which reports only a part of its progress. */
export const earlierReleaseStalledMsMax: number = 6 * 3_600_000;
/** restic reports no progress while it verifies a restore, which is assumed to be at least this fast. */
export const verifiedBytesPerSecondMin = 20_000_000;
/** After a failed move has stopped tasks, no automatic one starts for this many times as long. */
export const downtimeBackOffFactor = 10;
export const downtimeBackOffMsMax: number = 3_600_000;
/** The delay after a failed standby run, unless its interval is shorter. It doubles with every failure. */
export const standbyRetryMs = 60_000;
export const standbyRetryMsMax: number = 3_600_000;
/** The number of pauses of each cause that a row keeps. */
export const pausesPerCauseMax = 5;
/** How often the leader looks again for a target when no node is suitable. */
export const targetRecheckMs = 10_000;
/** The maximum length of an error that a node reports, in characters. */
export const reportedErrorLengthMax = 1_024;
/** @limit Services and the swarm: Volumes with `shoal.volume.from` that one node fills at a time. The others wait. */
export const initialCopiesPerNodeMax = 4;
/** How often an initial copy is tried with one snapshot and one version of its services. */
export const initialCopyAttemptsMax = 3;
/** The delay between two attempts of an initial copy. */
export const initialCopyRetryMs = 2_000;
