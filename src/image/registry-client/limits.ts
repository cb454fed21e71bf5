/** Limits and timeouts of the registry client. */

/** How long a registry may take to resolve a tag for a deployment. */
export const lookupMs = 20_000;
/**
 * The lookup timeout for an image that was built or loaded in the swarm. It is short so that such
 * images deploy quickly without a registry.
 */
export const localLookupMs = 3_000;
/**
 * How long an unresponsive registry is skipped for images that were built or loaded in the swarm.
 */
export const unreachableMs = 60_000;
/**
 * The response timeout for a mirror. It is shorter because the client can fall back to the
 * registry.
 */
export const mirrorResponseMs = 30_000;
/**
 * The timeout for the first byte of a blob, or for a registry to store one. Caches and virus
 * scanners can take minutes.
 */
export const blobWaitMs = 180_000;
/** Attempt N for a blob waits N times `blobWaitMs`, up to this factor. */
export const blobWaitFactorMax = 5;
/** @limit Images and archives: Manifest or index, in bytes. */
export const manifestBytesMax: number = 4 * 1024 * 1024;
/** Maximum size of a token response, tag list or error body, in bytes. */
export const responseBytesMax: number = 1024 * 1024;
/** Maximum number of origins to authenticate with for one request. */
export const challengesMax = 3;
/** Maximum number of attempts for a request that keeps getting a Retry-After response. */
export const attemptsMax = 5;
/**
 * Maximum random jitter added to a retry delay, so that the nodes of a service do not retry
 * simultaneously.
 */
export const retryJitterMs = 1_000;
/** The longest Retry-After delay that is honored. A longer one fails the request. */
export const retryAfterMsMax = 60_000;
/** How long no manifest is requested after a status 429. Each further one doubles it. */
export const rateLimitPauseMs = 10_000;
/** @limit Images and archives: Longest pause in the requests for manifests after a status 429, in milliseconds. */
export const rateLimitPauseMsMax = 300_000;
/** Maximum number of remembered pauses. */
export const rateLimitsMax = 1_000;
/** @limit Images and archives: Manifests and configurations that a node caches apart from its images. */
export const cachedManifestsMax = 1_000;
/** A larger manifest or configuration is not cached, in bytes. */
export const cachedManifestBytesMax: number = 64 * 1024;
/**
 * The lifetime of a token that specifies none or a shorter one. This is the minimum in the token
 * specification.
 */
export const tokenSecondsMin = 60;
/** Maximum number of cached authorizations. */
export const authorizationsMax = 1_000;
/** @limit Images and archives: Tags for `docker pull --all-tags`. */
export const tagsMax = 100_000;
/**
 * @limit Images and archives: Pages of a registry's list of tags.
 *
 * It allows `tagsMax` tags at 50 on each page.
 */
export const tagPagesMax = 2_000;
