/** The limits of upgrades and reboots. */

const minuteMs = 60_000;
const hourMs = 60 * minuteMs;

/** How long a node may stay ready after its reboot has begun. */
export const shutdownStartMsMax: number = 5 * minuteMs;
/** The order to reboot is repeated at this interval until the node shuts down. */
export const orderRepeatMs = 15_000;
/**
 * @limit Upgrades and reboots: Nodes that wait for the reboot window. Further ones are considered
 * after these.
 */
export const pendingRebootsMax = 200;
/** How long a node may take to stop its containers, reboot and become ready. */
export const rebootMsMax: number = 30 * minuteMs;
/** How long the services may take to recover after a node has come back. */
export const recoveryMsMax: number = 10 * minuteMs;
/** How long a node and the services must stay well before the next node is taken. */
export const settleMs = 10_000;
/** The window reboots a node at most once in this time, even if it still requires a reboot. */
export const rebootIntervalMsMin: number = 20 * hourMs;
/** A required reboot that has waited for this long is reported as a failure. */
export const rebootOverdueMs: number = 15 * 24 * hourMs;
/** An upgrade whose command has been gone for this long is reported as stopped. */
export const upgradeAbandonedMs: number = 10 * minuteMs;
