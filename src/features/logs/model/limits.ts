/** The limits of the log archive, its copies and its search. */

/**
 * @limit Logs: Lines of one log search. The search names the time from which to continue. New lines
 * of `--follow` do not count.
 */
export const resultLinesMax = 1_000_000;
/**
 * @limit Logs: Text of one log search, in bytes. The search names the time from which to continue.
 */
export const resultBytesMax: number = 256 * 1024 * 1024;
/**
 * @limit Logs: Time of one node for a log search, in milliseconds. The search names the time from
 * which to continue. `docker service logs` has no limit on lines, text or time.
 *
 * The time that one node spends on a search. Waiting for a slow client does not count.
 */
export const scanMsMax = 60_000;
/**
 * @limit Logs: `shoal logs --tail`, in lines. With a higher value, `docker service logs --since`
 * reads only existing containers.
 *
 * The last lines are collected in memory.
 */
export const tailLinesMax = 10_000;
/** @limit Logs: Text of the lines of `--tail`, in bytes. */
export const tailBytesMax: number = 32 * 1024 * 1024;
/** @limit Logs: Services that a log search names. */
export const namedServicesMax = 100;
/**
 * @limit Logs: Archived stacks, and services, that the dashboard's filters offer. `shoal logs` finds
 * the others by name.
 */
export const listedNamesMax = 1_000;
/**
 * @limit Logs: Log searches on one node at a time. Further ones get a warning instead of that
 * node's lines.
 */
export const nodeSearchesMax = 256;

/**
 * @limit Logs: Files in a node's log archive. A task has at least one.
 *
 * Each file counts as at least this fraction of the space, which limits their number.
 */
export const archivedFilesMax = 20_000;
/** @limit Logs: Log archive on a low disk, in bytes. A full disk keeps none. */
export const lowDiskBytesMax: number = 16 * 1024 * 1024;

/** @limit Logs: Logs that a node copies in a second, in bytes. The rest is sent later. */
export const copyBytesPerSecondMax: number = 8 * 1024 * 1024;
export const copyRoundBytesMax: number = 1024 * 1024;
export const copyRoundFilesMax = 200;
