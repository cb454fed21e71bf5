/** The timeouts and limits of a node's networking. */

/** How often the kernel's networks are read back and compared. */
export const networkReconcileMs = 60_000;
/** The time after which a difference from the kernel's networks is looked for again, before it is told. */
export const driftConfirmMs = 1_000;
/** How often it is tried to open a port that a process of this machine has. */
export const takenPortMs = 10_000;
/** Operations in one call to the core. */
export const networkOpsMax = 20_000;
/** How long a container that joins a network of the cluster waits for its node to be told of it. */
export const placeToldMs = 20_000;
/** How long the end of a container waits for its places on networks of the cluster to be free; then they are given back later. */
export const placeFreedMs = 2_000;
/** How long it takes until managers that could not be asked about a place are asked again. */
export const placeRetryMs = 5_000;
/** The first delay before a failed reconciliation is retried. It doubles up to the maximum. */
export const retryMsMin = 50;
export const retryMsMax = 2_000;
