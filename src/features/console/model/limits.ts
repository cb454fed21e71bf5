/** Limits and timeouts of `shoal service exec`, `forward` and `run`. */

/**
 * @limit Services and the swarm: Time that `shoal service exec`, `run` and each connection of `forward`
 * wait for a ready task, in milliseconds.
 */
export const readyTaskMsMax = 60_000;
/** @limit Services and the swarm: Open connections of one `shoal service forward`. It closes further ones. */
export const clientConnectionsMax = 64;
/** @limit Services and the swarm: Forwarded connections on one node. It refuses further ones. */
export const nodeConnectionsMax = 256;
/**
 * @limit Services and the swarm: Time that a forwarded connection stays open without traffic after its
 * client has stopped sending, in milliseconds.
 */
export const halfClosedMsMax = 300_000;
/** The time in which the core must report whether it has connected to a task. */
export const connectMsMax = 30_000;

/** @limit Services and the swarm: Tasks of `shoal service run` that one service can have at a time. */
export const liveRunsMax = 32;
/**
 * @limit Services and the swarm: Time after which a task of `shoal service run` is stopped if its client
 * is gone, in milliseconds.
 */
export const runLeaseMs = 60_000;
export const runRenewalMs = 15_000;
/**
 * @limit Services and the swarm: Time from the start of `shoal service run --detach` after which its task
 * is removed once it has ended, in milliseconds.
 */
export const detachedRunKeptMs = 3_600_000;
/** @limit Services and the swarm: Time that `shoal service run` waits for a node with room, in milliseconds. */
export const runPlacementMsMax = 10_000;
/**
 * @limit Services and the swarm: Time that `shoal service run` waits for its task to start, including the
 * pull of the image, in milliseconds.
 */
export const runStartMsMax = 600_000;
