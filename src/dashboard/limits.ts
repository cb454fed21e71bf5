/** The dashboard's limits. Times are in milliseconds. */

/** The interval at which the cluster state is polled while a browser is connected. */
export const pollIntervalMs: number = 500;
/** The interval at which node load is polled. Nodes report it at the same interval. */
export const loadPollIntervalMs: number = 3_000;
/**
 * Keep-alive messages let the server detect a lost browser, and let the page detect a lost manager.
 */
export const keepAliveIntervalMs: number = 3_000;
/**
 * The interval at which sign-in links for the other managers are resent, so that they do not
 * expire.
 */
export const linkRefreshIntervalMs: number = 5 * 60_000;
/**
 * A browser with more unsent data than this is disconnected. It then reconnects and receives the
 * full overview.
 */
export const unsentBytesMax: number = 32 * 1024 * 1024;
/** @limit Dashboard: Live views. Status 503. */
export const viewersMax: number = 200;
/** The maximum size of a sign-in request. */
export const signInBytesMax: number = 4096;
/** @limit Dashboard: Stack file with its secrets and configs, in bytes. Measured in base64. */
export const stackBytesMax: number = 8 * 1024 * 1024;
/** @limit Dashboard: Events on the events page. The newest are shown. */
export const eventRowsMax: number = 500;
/** The maximum age of the events on the events page. */
export const eventWindowMs: number = 3_600_000;
/** The events of the nodes are reused for this time per node, which bounds the rate of requests. */
export const eventCacheMsPerNode: number = 100;
