/** The size limits and timeouts of the Engine API. */

/**
 * The maximum size of a JSON request body. It is slightly larger than the largest Raft log entry
 * (1.5 MiB).
 */
export const jsonBodyBytesMax: number = 2 * 1024 * 1024;
/** The maximum size of the request that plans or deploys a whole stack. */
export const stackBodyBytesMax: number = 32 * 1024 * 1024;
/** The maximum number of services, networks, secrets or configs in that request. */
export const stackObjectsMax = 2_000;
/** The maximum length of a path parameter, in characters. */
export const pathParameterLengthMax = 4096;
/** The maximum combined size of the URL and headers. Filters are sent in the URL. */
export const headerBytesMax: number = 64 * 1024;
/** How long a client may take to send the request headers. */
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
 * The maximum number of entries in a string map, such as labels. The cluster state encoding
 * supports at most 65,535.
 */
export const mapEntriesMax = 20_000;
/** The maximum number of objects in a list in a request. */
export const listObjectsMax = 65_535;
/** The maximum number of ports that a container can expose: every port for both TCP and UDP. */
export const containerPortsMax: number = 2 * 65_535;
/** The maximum number of values in one filter. Each value is compared with every listed object. */
export const filterValuesMax = 2_000;
/** After a piece of an archive that is smaller than this, the next read waits for more to arrive. */
export const smallPieceBytes: number = 16 * 1024;
/** The Docker CLI needs longer than this to fill a socket's buffer with small files. */
export const gatherPiecesMs = 1;
