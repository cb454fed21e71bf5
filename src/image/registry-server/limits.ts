/** Limits and timeouts of this node's registry. */

/** @limit Built-in registry: Pushed manifest, in bytes. */
export const manifestBytesMax: number = 4 * 1024 * 1024;
/** @limit Built-in registry: Pushed blob, in bytes. */
export const blobBytesMax: number = 64 * 1024 ** 3;
/** @limit Built-in registry: Open uploads. */
export const uploadsMax = 1_000;
/** How long stalled uploads and unreferenced blobs are retained for a later push. */
export const retentionMs: number = 24 * 3_600_000;
/** The interval between cleanups of expired uploads and blobs. */
export const cleanupIntervalMs = 3_600_000;
/** The timeout for fetching a manifest from Docker Hub. */
export const hubTimeoutMs = 15_000;
/** How long the result of a Docker Hub manifest lookup is cached. */
export const hubLookupCacheMs = 10_000;
/**
 * A cached copy of a Docker Hub manifest is retained for `copyRetentionMs` after its last use. The
 * time of that use is updated at most once per `lastUsedResolutionMs`.
 */
export const copyRetentionMs: number = 7 * 24 * 3_600_000;
export const lastUsedResolutionMs: number = 24 * 3_600_000;
/** The delay before retrying to copy another manager's images. */
export const copyRetryMs = 30_000;
/** @limit Built-in registry: Names in one page of a list. The response links to the next page. */
export const pageSizeMax = 1_000;
/** Maximum size of the password file, in bytes. */
export const passwordsBytesMax: number = 1024 * 1024;
/** Maximum number of cached successful password checks. */
export const verifiedPasswordsMax = 1_000;
/**
 * @limit Connections: Registry requests that wait for a password check. Further ones get status
 * 429. A password that was verified before does not wait.
 */
export const pendingPasswordsMax = 64;
