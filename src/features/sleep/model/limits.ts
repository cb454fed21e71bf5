/** Limits and timeouts of sleep and wake. */

/**
 * @limit Services and the swarm: Time that a client waits for a sleeping service, in milliseconds.
 * It is then refused. A node holds 1,024 clients for each service, and further ones wait by
 * retransmitting.
 */
export const holdMsMax = 60_000;
/** A task that uses more cores than this keeps its service awake. */
export const idleCoresMax = 0.05;

/** The leader cancels a sleep that not all nodes have confirmed in this time. */
export const confirmationMsMax = 5_000;
/** A node stops holding clients for a sleep that the leader has neither begun nor canceled in this time. */
export const closingHoldMsMax = 10_000;
/** The services whose sleep the nodes are asked to confirm at a time. */
export const closingServicesMax = 32;
/** How often the leader looks for idle services, while one that can sleep is awake. */
export const idleCheckMs = 2_000;
/** The time between two attempts to put a service to sleep. */
export const attemptIntervalMs = 5_000;
/** A node that is down may still route clients, so it keeps services awake for this long. */
export const downNodeMsMax = 3_600_000;

/** How often a node repeats its request to wake a service, while clients wait. */
export const wakeRepeatMs = 1_000;
export const problemLengthMax = 300;
