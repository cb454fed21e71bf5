/** The limits and defaults of the swarm's backups. */

/** A swarm's state changes with every deployment and is small, so it is saved more often than a volume. */
export const defaultSchedule = "0 * * * *";
export const defaultKeep = "24h,7d,4w,6m";

/**
 * @limit Services and the swarm: Images in a scheduled swarm backup. It warns, and leaves out those
 * of the oldest revisions.
 *
 * One argument of restic has a tag for each of them.
 */
export const backedUpImagesMax = 2_000;

/** A drill takes no lock, so a snapshot stays for at least this long after the next one is made. */
export const supersededGraceMs: number = 30 * 60_000;
export const retryDelayMs: number = 10 * 60_000;
export const maintenanceIntervalMs: number = 7 * 24 * 3_600_000;
/** The time for one backup, including its wait for the backups of volumes. */
export const jobMsMax: number = 24 * 3_600_000;
/** The wall clock can be set, so the leader compares it with the schedule at least this often. */
export const scheduleCheckMs = 60_000;
/** The number of volumes that `shoal info` lists one by one. */
export const listedExposuresMax = 20;
/** The number of other snapshots that an error offers. */
export const offeredSnapshotsMax = 3;
export const reasonLengthMax = 1_000;
/** The free space that a restore leaves on each server. */
export const reserveBytes: number = 256 * 1024 * 1024;
/** A load holds an image's archive and its unpacked layers, which are larger. */
export const imageSpaceFactor = 3;
