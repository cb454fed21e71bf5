/** The limits on the stack files that the dashboard sends. */

/** @limit Dashboard: Stack file, in characters. `shoal stack deploy` has no such limit. */
export const stackTextLengthMax: number = 1024 * 1024;
/** @limit Dashboard: Objects of a stack, as JSON, in characters. */
export const stackPlanLengthMax: number = 16 * 1024 * 1024;
/**
 * @limit Dashboard: Time to read a stack file, in milliseconds. The file is read on a separate
 * thread.
 */
export const stackPlanTimeoutMs = 20_000;
/** @limit Dashboard: Memory to read a stack file, in bytes. */
export const stackPlanHeapBytesMax: number = 384 * 1024 * 1024;
/** @limit Dashboard: Stack files that wait to be read. Status 503; try again. */
export const stackPlansMax = 8;
