/** Limits of this node's registry, each with its unit. */

/** Largest manifest or index, in bytes. */
export const manifestBytesMax: number = 4 * 1024 * 1024;
/** Largest blob, in bytes. */
export const blobBytesMax: number = 64 * 1024 ** 3;
/** Uploads that are open at the same time. */
export const uploadsMax = 1_000;
/** How long an upload that stopped, and a blob that no manifest needs, wait for the next push. */
export const keptMs: number = 24 * 3_600_000;
/** How often what waited too long is looked for, in milliseconds. */
export const cleanEveryMs = 3_600_000;
/** How long Docker Hub may take to name a manifest. */
export const hubAnswerMs = 15_000;
/** How long such an answer counts. */
export const hubFreshMs = 10_000;
/** How long a copy of a Docker Hub image stays after it was last asked for, and how exactly that is written down. */
export const copyKeptMs: number = 7 * 24 * 3_600_000;
export const usedStepMs: number = 24 * 3_600_000;
/** Wait before another manager's images are asked for again, in milliseconds. */
export const copyAgainMs = 30_000;
/** Names in one answer. */
export const pageMax = 1_000;
/** Largest file of passwords, in bytes. */
export const passwordsBytesMax: number = 1024 * 1024;
/** Passwords that were found right and need not be worked out again. */
export const knownPasswordsMax = 1_000;
