/** Limits and timeouts of the HTTP client. */

/** The timeout for opening a connection, including the TLS handshake. */
export const connectMs = 30_000;
/** How long one address of a host may take to accept a connection before the next address is tried. */
export const addressAttemptMs = 2_500;
/** The timeout for a manifest, a token or any other small response. */
export const responseMs = 120_000;
/** Maximum number of redirects for one request. */
export const redirectsMax = 5;
/** Maximum number of bytes read from a discarded body so that its connection can be reused. */
export const droppedBytesMax: number = 64 * 1024;
/** The idle timeout for a download by `ADD` or `docker import`. */
export const downloadIdleTimeoutMs = 300_000;
/** Maximum number of redirects for a download by `ADD` or `docker import`. */
export const downloadRedirectsMax = 20;
