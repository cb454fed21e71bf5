/** Limits of the controller loop. */

/** Maximum number of action groups in one entry, which every manager applies without a pause. */
export const groupsPerEntryMax = 128;
/**
 * Maximum JSON size of one entry's groups, which overestimates their encoded size. A single larger
 * group gets its own entry.
 */
export const jsonBytesPerEntryMax = 250_000;
/** Maximum number of entries in flight. Further keys wait and are then reconciled together. */
export const entriesInFlightMax = 8;
/** The delay before the keys of a failed proposal are reconciled again. */
export const proposeRetryMs = 200;
/** Maximum number of keys that one controller reconciles in one pass. */
export const keysPerTurnMax = 4_096;
/**
 * The minimum time that each controller gets in one pass before it must leave keys for the next.
 */
export const turnMsMin = 50;
/** The time after which a pass pauses until the next event loop iteration. */
export const sliceMsMax = 10;
/** The delay before a key is reconciled again after the managers' disks refused its write. */
export const refusedRetryMs = 1_000;
/**
 * The longest time for which new tasks are kept back, so that the entry that creates them also places
 * them. A longer pass proposes them as they are.
 */
export const mergeMsMax = 250;
/**
 * How often one controller runs on the draft of a pass. The allocator needs one round for the
 * endpoint of a service, and one for its tasks.
 */
export const draftRoundsMax = 3;
/** With more unplaced tasks than this, a pass is not merged, because that would read them all again. */
export const unplacedTasksPerDraftMax = 1_024;
