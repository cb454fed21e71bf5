/** The timeouts and size limits of `shoal import docker`. */

/** The time that an engine has to respond to an ordinary request. */
export const requestTimeoutMs = 20_000;
/** The time that an engine has to create, join or leave a swarm, or to start a container. */
export const slowRequestTimeoutMs = 120_000;
/** The time limit for copying one image or volume that keeps making progress. */
export const copyTimeoutMs: number = 24 * 3_600_000;
/** The time without data that ends the copy of an image. dockerd sends none while it packs one. */
export const imageIdleMs = 600_000;
/** The time without progress that ends the copy of a volume, for which its group is stopped. */
export const copyIdleMs = 120_000;
/** The time limit for measuring a volume or removing an incomplete copy, and for flushing a copy. */
export const treeTimeoutMs = 1_800_000;
/** The time that an operation on a volume waits for that of a killed command. */
export const volumeLockWaitMs = 60_000;
/** The interval at which a node is pinged while it performs an operation. */
export const heartbeatIntervalMs = 5_000;
/** The number of unanswered pings after which the connection to a node is closed. */
export const missedHeartbeatsMax = 6;
/** The time for which the journal must be untouched before the watchdog recovers a group. */
export const recoveryDelayMs = 30_000;
/** The time for which the watchdog waits for a node to respond again. */
export const watchdogLifetimeMs: number = 24 * 3_600_000;
/** The time that the SSH connection may add to an operation. */
export const transportTimeoutMs = 10_000;
/** The default time that a group has to stop or to start. */
export const defaultWaitMs = 120_000;
/** The time for which the same tasks must keep running before a switch counts as successful. */
export const settleMs = 3_000;
/** The same time for going back. It also lets Docker place tasks before their constraints are removed. */
export const backSettleMs = 1_000;
/** The time after its grace period within which a task that is being stopped must be reported as ended. */
export const taskEndMs = 10_000;
export const pollIntervalMs = 150;
/** The maximum size of an engine's response. */
export const responseBytesMax: number = 256 * 1024 * 1024;
/** The time after which the secret reader exits, in case the command was killed. */
export const secretReaderSeconds = 300;
