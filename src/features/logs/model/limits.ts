/** The limits of the log archive, its copies and its search. */

/** A search ends after this many lines or bytes of text, and says where to continue. */
export const resultLinesMax = 1_000_000;
export const resultBytesMax: number = 256 * 1024 * 1024;
/** The time that one node spends on a search. Waiting for a slow client does not count. */
export const scanMsMax = 60_000;
/** The last lines are collected in memory. */
export const tailLinesMax = 10_000;
export const tailBytesMax: number = 32 * 1024 * 1024;
export const namedServicesMax = 100;
export const nodeSearchesMax = 256;

/** Each file counts as at least this fraction of the space, which limits their number. */
export const archivedFilesMax = 20_000;
/** The archive keeps this much on a disk that is low, and nothing on one that is full. */
export const lowDiskBytesMax: number = 16 * 1024 * 1024;

export const copyBytesPerSecondMax: number = 8 * 1024 * 1024;
export const copyRoundBytesMax: number = 1024 * 1024;
export const copyRoundFilesMax = 200;
