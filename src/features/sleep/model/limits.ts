/** Limits and timeouts of sleep and wake. */

/**
 * @limit Services and the swarm: Time that a client waits for a sleeping service, in milliseconds.
 * It is then refused. A node holds 1,024 clients for each service, and further ones wait by
 * retransmitting.
 */
export const holdMsMax = 60_000;
/**
 * @limit Services and the swarm: Time that a route's client waits for a sleeping service with a long
 * `shoal.http.timeout`, in milliseconds. It then gets the status 503.
 */
export const routeWaitMsMax = 600_000;
/**
 * Linux gives up a connection after 127 seconds, so the HTTP proxy waits in several attempts. The node
 * holds each for its share of the wait, and the proxy pauses between them.
 */
export const proxyAttempts = { count: 5, pauseMs: 1_000 } as const;
/** @limit Services and the swarm: Entries of `shoal.sleep.ignore`. */
export const ignoredEntriesMax = 100;
/** @limit Services and the swarm: Words of the User-Agent in `shoal.sleep.ignore`. */
export const ignoredAgentsMax = 20;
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
