/** Controller of schedules: begins the next run of a job when its labels say so. */
import { after, type InstantMs, laterInstant } from "../../lib/clock.ts";
import { nextDueTime, parseSchedule, type Schedule } from "../../model/schedule.ts";
import { isTerminal } from "../../model/task-state.ts";
import { updateRow } from "../../store/actions.ts";
import { type Controller, type Decision, noChange } from "../controller.ts";
import { runEndedAt } from "./jobs.ts";
import { clockCorrectionMsMin, lateRunMsMax, scheduleAheadMs, scheduleLookMs } from "./limits.ts";

/** Keys are ids of services. */
export const scheduleController: Controller = {
  name: "schedule",
  *keysForChange(change) {
    if (change.table === "services" && change.after?.job?.scheduledAt !== undefined) {
      yield change.after.id;
    }
    // A run may be over, and the next one is no longer in its way.
    if (change.table !== "tasks") return;
    const task = change.after ?? change.before;
    if (task?.jobIteration === undefined) return;
    if (change.after === null || isTerminal(change.after.status.state)) yield task.serviceId;
  },
  *keysAtStart(view) {
    for (const { id, job } of view.table("services").all()) {
      if (job?.scheduledAt !== undefined) yield id;
    }
  },
  reconcile(key, view, now): Decision {
    const service = view.table("services").get(key);
    const job = service?.job;
    if (service === undefined || job?.scheduledAt === undefined) return noChange;
    const schedule = parseSchedule(service.spec.labels);
    if (schedule === null) return noChange;
    const since = laterInstant(job.scheduledAt, job.startedAt ?? job.scheduledAt);
    const isWrong = (at: InstantMs | null): boolean =>
      at !== null && at - now > clockCorrectionMsMin;
    if (isWrong(since)) {
      const corrected = { ...job, scheduledAt: now, startedAt: job.startedAt && now };
      return { groups: [[updateRow("services", service, { job: corrected })]], requeueAt: now };
    }
    const endedAt = job.startedAt === null ? since : runEndedAt(service, view);
    const next = nextRunOf(schedule, since, isWrong(endedAt) ? since : endedAt, now);
    if (next === null) return noChange;
    if (next !== "now") {
      return { groups: [], requeueAt: Math.min(next, now + scheduleLookMs) as InstantMs };
    }
    const iteration = job.startedAt === null ? job.iteration : job.iteration + 1;
    const begun = { job: { ...job, iteration, startedAt: now } };
    return { groups: [[updateRow("services", service, begun)]], requeueAt: null };
  },
};

/**
 * Whether the next run of a job begins now, or when to look again; null: when something changed. Only times behind `since`
 * count. `endedAt` is null while the present run has work left.
 */
export function nextRunOf(
  schedule: Schedule,
  since: InstantMs,
  endedAt: InstantMs | null,
  now: InstantMs,
): "now" | InstantMs | null {
  let from = since;
  if (schedule.overlap === "skip") {
    if (endedAt === null) return null;
    // Times that came during the run are left out for good.
    from = laterInstant(from, endedAt);
  }
  if (schedule.missed === "skip") from = laterInstant(from, after(now, -lateRunMsMax));
  if (nextDueTime(schedule, from, now) !== null) return "now";
  const ahead = after(now, scheduleAheadMs);
  return nextDueTime(schedule, now, ahead) ?? ahead;
}
