/** Limits and timeouts of the HTTP proxy. */
import { passwordLoadMsMax } from "../model/passwords.ts";

/**
 * @limit HTTP routes: Time to send a site the headers of a request, in milliseconds. The client
 * gets the status 408.
 *
 * The time in which a client must complete the TLS handshake, and then the headers of a request.
 */
export const requestHeadersMs = 10_000;
/**
 * @limit HTTP routes: URL and headers of a request to a site, or the headers of its response, in bytes.
 * The proxy keeps about 2 KiB of it. A larger request gets the status 400 or 431, or with HTTP/2 a
 * protocol error. A larger response becomes a 502.
 *
 * The buffer for the request line and all headers. 2 KiB of it are kept for the proxy's headers.
 */
export const headerBufferBytes: number = 32 * 1024;
/** @limit HTTP routes: Headers of a request to a site. */
export const headersMax = 200;
/**
 * @limit HTTP routes: Time in which a client sends or accepts no data, in milliseconds. The
 * connection is closed. This also applies to a silent gRPC stream.
 *
 * How long a client may neither send nor accept data, also between requests.
 */
export const clientIdleMs = 300_000;
/**
 * @limit HTTP routes: Time in which a WebSocket carries no data, in milliseconds. The connection is
 * closed.
 */
export const webSocketIdleMs = 3_600_000;
export const connectTimeoutMs = 1_000;
/** A connection to a task whose node does not answer these TCP probes ends after 25 seconds. */
export const keepAlive = { idleSeconds: 10, intervalSeconds: 5, probes: 3 } as const;
/** Further attempts to reach a task. With a single task, they are a second apart. */
export const retriesMax = 7;
/** The same upload within this time after one that got no response counts as its repetition. */
export const abortedUploadMs = 1_000;
/** For this long after a service has lost its last task, requests wait for the next one. */
export const taskWaitMs = 15_000;
/**
 * @limit HTTP routes: Wrong passwords of a client in a minute. Further attempts get the status 429.
 */
export const wrongPasswordsMax = 20;
/** How long a password that was correct is accepted without computing its hash again. */
export const passwordCacheMs = 300_000;
/** A process that a reload has replaced closes its remaining connections after this time. */
export const oldProcessMsMax: number = 24 * 3_600_000;
/** The requests of this many such processes are counted. */
export const countedOldProcessesMax = 8;
/** Such a process waits this long for the next reading of its counters before it may exit. */
export const lastReadingMsMax = 30_000;

/** The proxy accepts one connection for each this many bytes of the node's memory. */
export const bytesPerConnection: number = 128 * 1024;
/**
 * @limit HTTP routes: Connections to the proxy of one node. It is at most one for each 128 KiB of
 * the node's memory, and a quarter of the daemon's limit of open files. Further clients wait.
 */
export const connectionsMax = 100_000;
export const threadsMax = 8;
/** A reload waits until this many process IDs are free. */
export const reloadProcessIdsMin: number = 2 * threadsMax;

/** The number of backend slots at the start. It doubles, by a reload, when 3/4 are in use. */
export const slotsMin = 256;
/** Disabled servers stay in the process, and a reload removes them when there are this many. */
export const disabledServersMax = 2_000;

/** How often the counters are read, and a failed step is tried again. */
export const pollMs = 2_000;
export const commandTimeoutMs = 5_000;
/** A master that does not answer in this time is taken to be loading a configuration. */
export const masterTimeoutMs = 1_000;
/** A start that takes longer fails. A reload that does is reported, and continues. */
export const startTimeoutMs = 30_000;
/** Changes of routes and tasks wait this long for a reload. After that, they go to the last worker. */
export const reloadWaitMs = 2_000;
/** How often a slower reload is checked. Its worker has the tasks of the reload's beginning until then. */
export const reloadPollMs = 250;
/** A new proxy starts with the quickest password files that it loads in this time. */
export const startPasswordsMsMax = 500;
/** Earlier releases had no limit but `startTimeoutMs`, so this covers what a fast CPU loaded in that time. */
export const loadedPasswordsMsMax: number = 3 * passwordLoadMsMax;
/** A proxy that has answered no command for this long is replaced. */
export const unresponsiveMsMax = 20_000;
/** New tasks wait this long for the node's networks, which then know their addresses. */
export const networksWaitMs = 500;
/** When the host shuts down, the open requests get this long to finish. */
export const stopTimeoutMs = 5_000;

/** A node without a session tests whether it is cut off once this many requests have reached no task. */
export const isolationFailuresMin = 3;
/** Earlier requests lose weight beyond this many. */
export const isolationRequestsMax = 20;
export const isolationPeersMax = 256;
export const isolationPingMs = 1_000;

/**
 * @limit HTTP routes: Time in which the service of `shoal.http.forward-auth` must answer, in
 * milliseconds. The client gets the status 503.
 */
export const forwardAuthMsMax = 30_000;
/**
 * @limit HTTP routes: Refusal by the service of `shoal.http.forward-auth`, in bytes. A larger one is
 * passed on without its body.
 */
export const forwardAuthBytesMax: number = 28 * 1024;
/** A longer path would not fit into the redirect to the login. The manager applies a lower limit. */
export const loginReturnLengthMax = 2_048;
/** @limit HTTP routes: Clients that a node's rate limits remember, for each period. The oldest are forgotten. */
export const ratedClientsMax = 200_000;
/** Only this much of a User-Agent is searched for the words of `shoal.sleep.ignore`. */
export const ignoredAgentBytesMax = 512;
