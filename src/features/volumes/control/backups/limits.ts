/** The limits and intervals of volume backups. */

/** The delay before a scheduled backup that has failed is tried again. */
export const backupRetryMs: number = 10 * 60_000;
/** The number of consecutive failures after which only the schedule starts the next backup. */
export const backupAttemptsMax = 3;
/** The time after which a job is canceled, so that other volumes can use the repository. */
export const jobMsMax: number = 24 * 3_600_000;
/** The maximum time for which the mode `stop` keeps tasks stopped. */
export const stoppedMsMax: number = 30 * 60_000;
/** The interval at which a repository is pruned and checked. */
export const maintenanceIntervalMs: number = 7 * 24 * 3_600_000;
/** The minimum delay before a prune and check that has failed is tried again. */
export const maintenanceRetryMs: number = 12 * 3_600_000;
/** The share of a repository's data that each check reads, unless a label sets it. */
export const checkPercentDefault = 10;
/** The time without a report after which a job is canceled. A working job reports every minute. */
export const jobSilenceMsMax: number = 30 * 60_000;
/** The minimum time between two writes of a report that only shows that a job is alive. */
export const aliveIntervalMs = 30_000;
/** The number of snapshots that a refused restore offers. */
export const restoreChoicesMax = 5;
