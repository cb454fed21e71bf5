/** The limits of the routes to the dashboard and the registry. Times are in milliseconds. */

/**
 * @limit Connections: Connections of one entry node to the dashboard or the registry. Further ones
 * get status 503.
 */
export const builtInConnectionsMax = 512;
/** How often a node checks the managers that it is connected to, or that did not answer. */
export const managerCheckIntervalMs = 3_000;
/** A manager that needs longer than this to fail is asked last, until it answers a check. */
export const slowFailureMs = 1_000;
export const listenRetryMs = 5_000;
/** How long a refused client may take to read the reason. */
export const refusalLingerMs = 1_000;
