/** The dashboard's limits; times in milliseconds. */

/** Between two looks at the cluster, while anybody watches. */
export const lookEveryMs: number = 500;
/** Between two looks at the load of nodes, which say it as often. */
export const loadEveryMs: number = 3_000;
/** A browser that went without a word is noticed by what is sent to it. */
export const keepAliveEveryMs: number = 15_000;
/** Links to the other managers are sent anew before they expire. */
export const linksEveryMs: number = 5 * 60_000;
/** A browser that reads too slowly is let go; it connects again and gets the whole. */
export const unsentBytesMax: number = 32 * 1024 * 1024;
/** Browsers at a time. */
export const viewersMax: number = 200;
/** Longest sign-in request. */
export const signInBytesMax: number = 4096;
/** Longest request with a stack file and the files that it names, in base64. */
export const stackBytesMax: number = 8 * 1024 * 1024;
