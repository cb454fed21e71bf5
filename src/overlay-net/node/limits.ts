/** The timeouts and limits of a node's networking. */

/** The interval at which the kernel's network state is read and compared with the desired state. */
export const networkReconcileMs = 60_000;
/**
 * The delay before drift in the kernel's network state is checked a second time. Only confirmed
 * drift is reported.
 */
export const driftConfirmMs = 1_000;
/** The interval for retrying a port that another process on the host is using. */
export const portInUseRetryMs = 10_000;
/** The maximum number of operations in one call to the core. */
export const networkOpsMax = 20_000;
/** How long a container that joins a swarm network waits for its node to receive the attachment. */
export const attachmentAssignedTimeoutMs = 20_000;
/**
 * How long a container's exit waits for its host ports and swarm network attachments to be
 * released. After that, they are released in the background.
 */
export const releaseTimeoutMs = 2_000;
/** The delay before a failed attachment request to the managers is retried. */
export const attachmentRetryMs = 5_000;
/** The first delay before a failed reconciliation is retried. It doubles up to the maximum. */
export const retryMsMin = 50;
export const retryMsMax = 2_000;
