/** Limits of talking to registries, each with its unit. */

/** Opening a connection, with its TLS handshake. */
export const connectMs = 30_000;
/** How long a registry may take to resolve a tag for a deployment. */
export const lookupMs = 20_000;
/** The same for an image that was built or loaded in the swarm, which must deploy quickly without the registry. */
export const localLookupMs = 3_000;
/** How long a registry that did not answer is skipped for images that were built or loaded in the swarm. */
export const awayMs = 60_000;
/** How long one address of a host may take to accept a connection before the next address is tried. */
export const addressAttemptMs = 2_500;
/** The longest wait for a manifest, a token or any other small response. */
export const responseMs = 120_000;
/** The same for a mirror, because the registry itself can answer instead. */
export const mirrorResponseMs = 30_000;
/** The longest wait for the first byte of a blob, or for a registry to store one. Caches and virus scanners take minutes. */
export const blobWaitMs = 180_000;
/** Attempt N of a blob waits N times `blobWaitMs`, up to this factor. */
export const blobWaitFactorMax = 5;
/** The longest silence of a web server during `ADD` or `docker import`. */
export const downloadSilenceMs = 300_000;
/** Redirects that are followed for such a download. */
export const downloadRedirectsMax = 20;
/** Largest manifest or index, in bytes. */
export const manifestBytesMax: number = 4 * 1024 * 1024;
/** Largest answer of a token server, list of tags or error, in bytes. */
export const answerBytesMax: number = 1024 * 1024;
/** Redirects that are followed for one request. */
export const redirectsMax = 5;
/** Origins whose challenge is answered for one request. */
export const challengesMax = 3;
/** Attempts of one request while the registry names a time to come again. */
export const attemptsMax = 5;
/** Chance that is added to a wait, so that the nodes of one service do not come back together. */
export const retryChanceMs = 1_000;
/** A registry that asks for a longer wait than this has refused. */
export const retryAfterMsMax = 60_000;
/** Life of a token that says none, or says less (the token specification's own minimum). */
export const tokenSecondsMin = 60;
/** Authorizations that are kept. */
export const authorizationsMax = 1_000;
/** Tags of one name, for a pull of all of them. */
export const tagsMax = 100_000;
/** Bytes of an unwanted body that are read so that its connection can be used again. */
export const droppedBytesMax: number = 64 * 1024;
