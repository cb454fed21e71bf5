/** The dashboard's limits; times in milliseconds. */

/** Between two looks at the cluster, while anybody watches. */
export const lookEveryMs: number = 500;
/** Between two looks at the load of nodes, which say it as often. */
export const loadEveryMs: number = 3_000;
/** Keep-alive messages let the server notice a lost browser, and the page a lost manager. */
export const keepAliveEveryMs: number = 3_000;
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
/** Longest stack file, in characters. */
export const stackTextLengthMax: number = 1024 * 1024;
/** Largest plan of a stack, as JSON, in characters. */
export const stackPlanLengthMax: number = 16 * 1024 * 1024;
/** Longest time for planning one stack. */
export const stackPlanMsMax = 20_000;
/** Largest heap of the thread that plans a stack, in bytes. */
export const stackPlanHeapBytesMax: number = 384 * 1024 * 1024;
/** Most stack files that are being planned or wait for it. */
export const stackPlansMax = 8;
