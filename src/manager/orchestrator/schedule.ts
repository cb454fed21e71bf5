/** The controller for schedules, which starts the next run of a job when it is due. */
import { getStack } from "../../features/access/model/user.ts";
import { after, type InstantMs, laterInstant } from "../../lib/clock.ts";
import { nextDueTime, parseSchedule, type Schedule } from "../../model/schedule.ts";
import { isTerminal } from "../../model/task-state.ts";
import { updateRow } from "../../store/actions.ts";
import { type Controller, type Decision, noChange } from "../common/controller.ts";
import { stackExpires } from "../common/expiring-stacks.ts";
import {
  clockCorrectionMsMin,
  lateRunMsMax,
  scheduleAheadMs,
  scheduleCheckMs,
} from "../common/limits.ts";
import { runEndedAt } from "./jobs.ts";

/** The controller's keys are service IDs. */
export const scheduleController: Controller = {
  name: "schedule",
  followsCalendar: true,
  *keysForChange(change, view) {
    if (change.table === "stackLifetimes" && change.after?.state === "permanent") {
      for (const { id } of view.table("services").by("stack", change.after.stack)) yield id;
    }
    if (change.table === "services" && change.after?.job?.scheduledAt !== undefined) {
      yield change.after.id;
    }
    // A task change may end the current run and so unblock the next one.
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
    if (schedule === null || stackExpires(view, getStack(service.spec.labels))) return noChange;
    const since = laterInstant(job.scheduledAt, job.startedAt ?? job.scheduledAt);
    const isFarInFuture = (at: InstantMs | null): boolean =>
      at !== null && at - now > clockCorrectionMsMin;
    if (isFarInFuture(since)) {
      const corrected = { ...job, scheduledAt: now, startedAt: job.startedAt && now };
      return { groups: [[updateRow("services", service, { job: corrected })]], requeueAt: now };
    }
    const endedAt = job.startedAt === null ? since : runEndedAt(service, view);
    const next = decideNextRun(schedule, since, isFarInFuture(endedAt) ? since : endedAt, now);
    if (next === null) return noChange;
    if (next !== "now") {
      return { groups: [], requeueAt: Math.min(next, now + scheduleCheckMs) as InstantMs };
    }
    const iteration = job.startedAt === null ? job.iteration : job.iteration + 1;
    const update = { job: { iteration, startedAt: now, scheduledAt: job.scheduledAt } };
    return { groups: [[updateRow("services", service, update)]], requeueAt: null };
  },
};

/**
 * Returns "now" if the next run must start, a time to check again, or null to wait for a change.
 * Only scheduled times after `since` count. `endedAt` is null while the current run has work left.
 */
export function decideNextRun(
  schedule: Schedule,
  since: InstantMs,
  endedAt: InstantMs | null,
  now: InstantMs,
): "now" | InstantMs | null {
  let from = since;
  if (schedule.overlap === "skip") {
    if (endedAt === null) return null;
    // Times that were due during the run are skipped permanently.
    from = laterInstant(from, endedAt);
  }
  if (schedule.missed === "skip") from = laterInstant(from, after(now, -lateRunMsMax));
  if (nextDueTime(schedule, from, now) !== null) return "now";
  const horizon = after(now, scheduleAheadMs);
  return nextDueTime(schedule, now, horizon) ?? horizon;
}
