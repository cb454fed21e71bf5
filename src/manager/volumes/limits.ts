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
/** How long a move waits for another task of the same service to start before it stops its own. */
export const siblingStartMsMax: number = 5 * 60_000;
/** How often the leader looks again for a target when no node is suitable. */
export const targetRecheckMs = 10_000;
/** The maximum length of an error that a node reports, in characters. */
export const reportedErrorLengthMax = 1_024;
