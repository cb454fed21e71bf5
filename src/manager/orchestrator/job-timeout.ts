/** The controller that ends a job's run when it has lasted longer than `shoal.job.timeout`. */
import { after, type InstantMs } from "../../lib/clock.ts";
import { readLabel, shoalLabels } from "../../model/labels.ts";
import type { Service } from "../../model/service.ts";
import { updateRow } from "../../store/actions.ts";
import { type Controller, type Decision, noChange } from "../common/controller.ts";
import { scheduleCheckMs } from "../common/limits.ts";
import { runEndedAt } from "./jobs.ts";

/** The controller's keys are service IDs. It only marks the run, and the job's controller stops it. */
export const jobTimeoutController: Controller = {
  name: "job-timeout",
  *keysForChange(change, view) {
    if (change.table === "services" && change.after !== null) {
      if (runDeadline(change.after) !== null) yield change.after.id;
    }
    // A global job that has ended gets another task when a node joins.
    if (change.table !== "tasks" || change.before !== null) return;
    const service = change.after && view.table("services").get(change.after.serviceId);
    if (service && runDeadline(service) !== null) yield service.id;
  },
  *keysAtStart(view) {
    for (const service of view.table("services").all()) {
      if (runDeadline(service) !== null) yield service.id;
    }
  },
  reconcile(key, view, now): Decision {
    const service = view.table("services").get(key);
    const deadline = service === undefined ? null : runDeadline(service);
    if (service?.job === undefined || deadline === null) return noChange;
    if (deadline > now) {
      return { groups: [], requeueAt: Math.min(deadline, now + scheduleCheckMs) as InstantMs };
    }
    if (runEndedAt(service, view) !== null) return noChange;
    const job = { ...service.job, timedOutAt: now };
    return { groups: [[updateRow("services", service, { job })]], requeueAt: null };
  },
};

function runDeadline({ spec, job, release }: Service): InstantMs | null {
  if (release != null && job?.scheduledAt === undefined) return null;
  if (job?.startedAt == null || job.timedOutAt !== undefined) return null;
  // The wait for an earlier run has a deadline of its own.
  if (job.wait !== undefined) return null;
  const timeoutMs = readLabel(shoalLabels.timeout, spec.labels);
  return timeoutMs === null ? null : after(job.startedAt, timeoutMs);
}
