/** Starts and judges the runs of a user's job that creates and removes TXT records. */
import type { InstantMs } from "../../../../lib/clock.ts";
import { isLive } from "../../../../manager/common/slots.ts";
import { runEndedAt } from "../../../../manager/orchestrator/jobs.ts";
import { type JobStatus, type Service, startNextRun } from "../../../../model/service.ts";
import type { Task } from "../../../../model/task.ts";
import { isFailure } from "../../../../scheduler/node-view.ts";
import type { View } from "../../../../store/types.ts";

export type JobAction = "present" | "cleanup";

/** Returns the first service of these names, or the reason why it cannot answer challenges. */
export function findDnsJob(view: View, names: readonly string[]): Service | string {
  if (names.length === 0) {
    return "a DNS challenge needs a job that creates the record; name it with `shoal swarm update --acme-dns-job JOB`, or with the label shoal.http.tls=dns:JOB";
  }
  const [service] = names.flatMap((name) => [...view.table("services").by("name", name)]);
  if (service === undefined) return `the DNS job ${names.join(" or ")} does not exist; create it`;
  const { name, mode } = service.spec;
  return mode.kind === "replicated-job" && mode.totalCompletions > 0
    ? service
    : `the DNS job ${name} must have the mode replicated-job and at least one replica`;
}

/** Returns the status that starts the job's next run. */
export function startRun(
  { job }: Service,
  action: JobAction,
  hostName: string,
  value: string,
  now: InstantMs,
): JobStatus {
  const domain = hostName.replace(/^\*\./, "");
  const env = [
    `ACME_ACTION=${action}`,
    `ACME_DOMAIN=${domain}`,
    `ACME_RECORD=_acme-challenge.${domain}`,
    `ACME_VALUE=${value}`,
  ];
  const run = startNextRun(job, now);
  return { ...run, variables: { iteration: run.iteration, env } };
}

export interface RunState {
  readonly kind: "running" | "complete" | "failed";
  /** What the run's task reports. */
  readonly detail: string;
}

/** Judges the current run. Its first failed task decides, whatever the restart policy is. */
export function judgeRun(view: View, service: Service): RunState {
  const { job, spec } = service;
  if (job?.startedAt == null) return { kind: "complete", detail: "" };
  const tasks = [...view.table("tasks").by("service", service.id)].filter(
    ({ jobIteration }) => jobIteration === job.iteration,
  );
  const failed = tasks.find(isFailure);
  if (failed !== undefined) return { kind: "failed", detail: describeTask(failed) };
  if (job.timedOutAt !== undefined) return { kind: "failed", detail: "it has timed out" };
  if (runEndedAt(service, view) === null) {
    const live = tasks.find(isLive);
    return { kind: "running", detail: live === undefined ? "it has no task" : describeTask(live) };
  }
  const needed = spec.mode.kind === "replicated-job" ? spec.mode.totalCompletions : 1;
  return tasks.filter(({ status }) => status.state === "complete").length >= needed
    ? { kind: "complete", detail: "" }
    : { kind: "failed", detail: "its task was stopped" };
}

function describeTask({ status }: Task): string {
  return status.error?.slice(0, 300) ?? `its task is ${status.state}`;
}
