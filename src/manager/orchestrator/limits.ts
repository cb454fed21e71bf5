/** Limits of the orchestrator, each with its unit. */

/** Time beyond its stop grace after which a stopping task's successor starts anyway: a node that hangs must not block the slot. */
export const stopMarginMs = 60_000;
/** Time after which a slot of an update that neither runs nor fails counts as failed: else the update would never end. */
export const progressDeadlineMs = 600_000;
/** Tasks of one service that one decision may create; the rest follow in the next one. */
export const createsPerDecisionMax = 1_000;
/** Each decision reads all tasks of its service, so a large service grows by larger steps. */
export function createsPerDecision(existingSlots: number): number {
  return Math.max(createsPerDecisionMax, Math.floor(existingSlots / 8));
}
/** The highest slot whose data location is kept while it is scaled away. The locations are part of the service's row. */
export const rememberedSlotsMax = 1_000;
/** Failures that a slot's next task is told of: more than placement needs to prefer another node. */
export const pastFailuresMax = 10;
/** Time after which a job's scheduled run counts as missed: enough for a new leader. */
export const lateRunMsMax = 60_000;
/** How far ahead a schedule is worked out; then it is looked at again. */
export const scheduleAheadMs = 86_400_000;
/** History of a slot when there is no cluster row to say. */
export const defaultTaskHistoryLimit = 5;
/** Longest wait of a schedule before it looks at the wall clock again, which may have been set meanwhile. */
export const scheduleLookMs = 60_000;
/** A clock that is set back by less repeats no scheduled run; by more, the new time counts at once. As in cron. */
export const clockCorrectionMsMin = 10_800_000;
/** Most that managers' clocks are taken to differ. A row's time that lies further ahead comes from a clock that was wrong. */
export const clockSkewMsMax = 10_000;
