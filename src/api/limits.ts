/** The size limits and timeouts of the Engine API. */

/**
 * @limit API requests: JSON body, in bytes. Archives are streamed and do not count as JSON bodies.
 *
 * It is slightly larger than the largest Raft log entry (1.5 MiB).
 */
export const jsonBodyBytesMax: number = 2 * 1024 * 1024;
/**
 * @limit Stacks and revisions: Request that plans or deploys a stack, in bytes. Includes secrets
 * and configs in base64.
 */
export const stackBodyBytesMax: number = 32 * 1024 * 1024;
/**
 * @limit Stacks and revisions: Services, networks, secrets or configs in the request of a stack.
 */
export const stackObjectsMax = 2_000;
/** @limit API requests: Name or ID in a path, in characters. */
export const pathParameterLengthMax = 4096;
/**
 * @limit API requests: URL and headers, in bytes. Status 431. Filters and build arguments are part
 * of the URL.
 */
export const headerBytesMax: number = 64 * 1024;
/** @limit API requests: Time to send the headers, in milliseconds. The connection is closed. */
export const headersTimeoutMs = 60_000;
/** How long an idle connection is kept open. */
export const idleConnectionMs = 120_000;
/** How long shutdown waits for in-flight requests before it closes their connections. */
export const closeGraceMs = 2_000;
/**
 * The timeout for probing an existing socket file. If the probe times out, the socket is assumed to
 * be in use.
 */
export const socketProbeMs = 1_000;
/**
 * The delay between the response headers and the first output, for clients that would otherwise
 * lose that output.
 */
export const firstOutputMs = 20;
/**
 * @limit API requests: Entries of a map of strings. Labels, options and sysctls.
 *
 * The cluster state encoding supports at most 65,535.
 */
export const mapEntriesMax = 20_000;
/** @limit API requests: Objects in one list. Also the entries of `PortBindings`. */
export const listObjectsMax = 65_535;
/**
 * @limit Containers: Exposed ports.
 *
 * The maximum number of ports that a container can expose: every port for both TCP and UDP.
 */
export const containerPortsMax: number = 2 * 65_535;
/**
 * @limit API requests: Values of one filter.
 *
 * Each value is compared with every listed object.
 */
export const filterValuesMax = 2_000;
/** After a piece of an archive that is smaller than this, the next read waits for more to arrive. */
export const smallPieceBytes: number = 16 * 1024;
/** The Docker CLI needs longer than this to fill a socket's buffer with small files. */
export const gatherPiecesMs = 1;

/**
 * @limit Dashboard: Time for a node to answer about its containers and images, in milliseconds. A
 * followed log only has to start in this time.
 */
export const nodeAnswerMsMax = 30_000;
/** A container can have a longer grace period than a node has for its answer. */
export const nodeStopWaitMs = 20_000;
