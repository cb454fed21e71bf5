/** Lets the services of an atomic deployment run their steps, and then start their tasks. */

import { after, type InstantMs } from "../../../../lib/clock.ts";
import {
  hasCompleted,
  hasRunning,
  listAwaitedJobs,
  listDependencies,
} from "../../../../manager/common/dependencies.ts";
import { slotHasOneWriter } from "../../../../manager/common/writers.ts";
import { hasOutdatedTasks } from "../../../../manager/control/rollback-target.ts";
import { readCanaryPolicy } from "../../../../model/canary.ts";
import { isJob, type Service } from "../../../../model/service.ts";
import { updateRow } from "../../../../store/actions.ts";
import type { Action, View } from "../../../../store/types.ts";
import { type Deployment, isAtomic, isWriting, writingPauseMsMax } from "../../model/deployment.ts";
import type { StackRevision } from "../../model/revision.ts";
import { isRollingOut } from "../deployment/judge.ts";
import type { AtomicContext } from "./context.ts";
import { listUpdatedPredecessors, removePredecessors } from "./handovers.ts";

/** Returns the jobs that run before any task is replaced: those that any service of the stack awaits. */
export function listEarlyJobs(view: View, stack: string): readonly Service[] {
  const services = [...view.table("services").by("stack", stack)];
  return services.flatMap((service) => listAwaitedJobs(service, view));
}

/**
 * Starts the steps and the awaited jobs, with those of their dependencies that have no running task
 * to replace. Returns true once all have succeeded.
 */
export function runSteps(context: AtomicContext): boolean {
  const { revision, services, view, now, builder } = context;
  const watched = new Set(services);
  const jobs = new Set(listEarlyJobs(view, revision.stack).filter((job) => watched.has(job)));
  const needed = new Set([...jobs, ...services.filter(({ release }) => release?.nextStep != null)]);
  const early = new Set(jobs);
  for (const service of needed) {
    for (const dependency of listDependencies(service, view)) {
      if (!watched.has(dependency) || hasRunning(dependency, view)) continue;
      needed.add(dependency);
      early.add(dependency);
    }
    for (const other of early.has(service) ? listUpdatedPredecessors(context, service) : []) {
      needed.add(other);
      early.add(other);
    }
  }
  for (const service of services) {
    // Other steps run beside the predecessor, as they do beside the old tasks of their own service.
    const needsData =
      early.has(service) || (needed.has(service) && slotHasOneWriter(service, 1, view));
    if (needsData && !removePredecessors(context, service)) continue;
    const action = early.has(service) ? openGate(service, now) : beginSteps(service, now);
    if (action !== null) builder.add([action]);
  }
  const hasSteps = services.some(({ release }) => release?.nextStep != null);
  return !hasSteps && [...jobs].every((job) => job.release == null && hasCompleted(job, view));
}

/**
 * Returns true for a job that must not run yet, because the deployment is about to stop the tasks
 * of a service that it depends on. Canaries can hold an update for long, so they delay no job.
 */
export function awaitsUpdate({ services, view }: AtomicContext, job: Service): boolean {
  if (job.release == null || !isJob(job.spec) || job.job?.scheduledAt !== undefined) return false;
  return listDependencies(job, view).some(
    (other) =>
      services.includes(other) &&
      !isJob(other.spec) &&
      readCanaryPolicy(other.spec) === null &&
      isRollingOut(view, other) &&
      hasOutdatedTasks(view, other),
  );
}

/** Returns the write that frees a service from its deployment, or null. Its own steps still run first. */
export function openGate(service: Service, now: InstantMs): Action | null {
  const { release, job, specVersion } = service;
  if (release?.isAtomic !== true || release.phase === "failed") return null;
  if (release.nextStep !== null) {
    const startedAt = release.phase === "queued" ? now : release.startedAt;
    const next = { ...release, phase: "steps", startedAt, isAtomic: false } as const;
    return updateRow("services", service, { release: next });
  }
  // The wait does not count toward the timeout of a job's run.
  const run = job !== undefined && job.scheduledAt === undefined && { ...job, startedAt: now };
  const changes = isJob(service.spec) ? run && { job: run } : { pulledVersion: specVersion };
  return updateRow("services", service, { release: null, ...changes });
}

function beginSteps(service: Service, now: InstantMs): Action | null {
  const { release } = service;
  if (release?.phase !== "queued" || release.nextStep === null) return null;
  return updateRow("services", service, {
    release: { ...release, phase: "steps", startedAt: now },
  });
}

/** Decides on the services that still wait, although no atomic deployment is in progress. */
export function settleGates(
  { view, now, builder }: Pick<AtomicContext, "view" | "now" | "builder">,
  stack: string,
  revision: StackRevision | undefined,
  deployment: Deployment | undefined,
): void {
  const waiting = [...view.table("services").by("stack", stack)].filter(
    ({ release }) => release?.isAtomic && release.phase !== "failed",
  );
  if (waiting.length === 0) return;
  const writtenBy = revision && after(revision.meta.updatedAt, writingPauseMsMax);
  if (deployment && isWriting(deployment) && writtenBy && writtenBy > now) {
    builder.requeueAt(writtenBy);
    return;
  }
  const hasFailed = deployment !== undefined && isAtomic(deployment) && deployment.failure !== null;
  for (const service of waiting) {
    // Only a deployment that was written whole, and that names the service, asks for its version.
    const isRequested =
      revision?.state === "written" &&
      !hasFailed &&
      !revision.otherServices.includes(service.spec.name);
    const action = isRequested ? openGate(service, now) : closeGate(service, revision?.number ?? 0);
    if (action !== null) builder.add([action]);
  }
}

/** Keeps a version from ever starting if its deployment has failed and could not be undone. */
function closeGate(service: Service, number: number): Action | null {
  const { release } = service;
  if (release?.isAtomic !== true || release.phase === "failed") return null;
  const failure = `update paused due to failure of revision ${number} of its stack`;
  return updateRow("services", service, {
    release: { ...release, phase: "failed", task: null, failure },
  });
}
