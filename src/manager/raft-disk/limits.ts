/**
 * The thresholds at which the disk of a Raft log counts as slow, hung or full. Durations are in
 * Raft ticks of 100 ms, because ticks do not accumulate while the process is paused.
 */

/** One save of this length makes a disk slow. */
export const verySlowSaveTicks = 20;
/** `slowSavesMin` consecutive saves of this length also make it slow. */
export const slowSaveTicks = 8;
export const slowSavesMin = 3;
/** A disk stays slow for this long after its last slow save. */
export const slowHoldTicks = 600;
/** A save of this length counts as hung. Its proposal has timed out by then. */
export const hungSaveTicks = 100;
/**
 * A leader waits this long before it hands over. The wait exceeds the interval of the space checks,
 * so that managers whose disks fill up together learn of each other first.
 */
export const handoverDelayTicks = 12;
/** The same wait for a leader that cannot write at all. */
export const failedHandoverDelayTicks = 2;
/** The interval between two attempts to hand over. Writes wait during an attempt. */
export const handoverRetryTicks = 50;
/** A handover that has not succeeded after one election timeout has been abandoned. */
export const handoverTicks = 10;
/** A manager that lacks more committed entries than this is no successor. */
export const successorLagMax = 64;
/** The time for which the report of another manager is valid. */
export const reportValidTicks = 20;
/** The last part of the log's reserve, which is not spent on new tasks. */
export const removalReserveBytes: number = 4 * 1024 * 1024;
/** A full disk stays full until this much more is free, so that its state does not oscillate. */
export const fullHysteresisBytes: number = 4 * 1024 * 1024;
