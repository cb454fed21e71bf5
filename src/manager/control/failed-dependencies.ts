/**
 * Holds a version that has waited in vain for the release steps or the job of a dependency. The
 * decision is stored as a failed release, so that scaling and labels cannot start the version.
 */
import type { InstantMs } from "../../lib/clock.ts";
import { parseDependencies } from "../../model/depends-on.ts";
import type { FailedDependency, Release } from "../../model/release.ts";
import { isJob, type Service, type ServiceSpec } from "../../model/service.ts";
import { isEquivalentSpec } from "../../model/spec-comparison.ts";
import type { View } from "../../store/types.ts";
import {
  hasCompleted,
  hasVersionStarted,
  isRolledBack,
  listAwaitedJobs,
  listDependencies,
  waitsForRejectedRun,
} from "../common/dependencies.ts";
import { isLive } from "../common/slots.ts";
import { keepsFailedSteps } from "../earlier-releases/failed-steps.ts";
import { newRelease } from "./next-release.ts";
import { hasOutdatedTasks, isNewVersion, isSameVersion } from "./rollback-target.ts";

/** Returns a dependency that was rolled back while the service's version waited for it, unless that is stored. */
export function findFailedDependency(service: Service, view: View): Service | undefined {
  const { release, specVersion } = service;
  const storedVersion = ({ spec }: Service) =>
    release?.failedDependencies?.find(({ name }) => name === spec.name)?.failedVersion ?? 0;
  return listDependencies(service, view).find((other) => {
    const { failedSteps: steps } = other;
    if (steps != null) {
      const isPending =
        specVersion <= steps.endedVersion && storedVersion(other) <= steps.endedVersion;
      return isPending && hasWaitedSince(service, steps.requestedVersion, view);
    }
    if (release?.isAtomic || storedVersion(other) >= other.specVersion) return false;
    if (keepsFailedSteps(view) || !waitsForRejectedRun(service, other, view)) return false;
    const runVersion = [...view.table("tasks").by("service", other.id)].find(
      ({ jobIteration }) => jobIteration === other.job?.iteration,
    )?.specVersion;
    return hasWaitedSince(service, (runVersion ?? other.specVersion) - 1, view);
  });
}

/** Returns whether the service has a new version that has waited for what was requested at this Raft index. */
function hasWaitedSince(service: Service, requestedVersion: number, view: View): boolean {
  const { id, spec, specVersion, release } = service;
  if (release?.failedDependencies !== undefined) return true;
  if (release?.phase === "failed") return false;
  if (isJob(spec)) return specVersion > requestedVersion;
  if (isRolledBack(service) || hasVersionStarted(service, view)) return false;
  if (hasOutdatedTasks(view, service)) return true;
  if (!isNewVersion(service)) return false;
  if (specVersion > requestedVersion || release != null) return true;
  return [...view.table("tasks").by("service", id)].some(
    (task) => isLive(task) && (task.meta.createdVersion ?? 0) <= requestedVersion,
  );
}

/** Returns the cause in the form "failure of …". */
export function describeFailedDependency({ spec }: Service): string {
  return `failure of ${isJob(spec) ? "job" : "the release of service"} ${spec.name}`;
}

/** Returns the release that holds the service's version until `dependency` succeeds or is deployed again. */
export function holdForDependency(
  view: View,
  service: Service,
  dependency: Service,
  now: InstantMs,
  failure = `update paused due to ${describeFailedDependency(dependency)}`,
): Release {
  const { name } = dependency.spec;
  const { isDeployedAgain: _, ...release } = service.release ?? {
    ...newRelease(view, service, now),
    isAtomic: false,
  };
  const others = (release.failedDependencies ?? []).filter((one) => one.name !== name);
  const failedDependencies = [...others, { name, failedVersion: view.index }];
  return { ...release, phase: "failed", task: null, failure, failedDependencies };
}

/** Returns the release that holds the service's version after a user has written `spec`, or null. */
export function keepDependencyHold(
  view: View,
  service: Service,
  spec: ServiceSpec,
  now: InstantMs,
): Pick<Service, "release"> | null {
  if (keepsFailedSteps(view) || !isSameVersion(service.spec, spec)) return null;
  // The write may precede the leader's decision.
  const failed = findFailedDependency(service, view);
  const release = failed ? holdForDependency(view, service, failed, now) : service.release;
  if (release?.failedDependencies === undefined) return null;
  const isDeployedAgain = isEquivalentSpec(service.spec, spec);
  return { release: { ...release, ...(isDeployedAgain && { isDeployedAgain }) } };
}

/** Returns the changes that let a held version continue, or null if it must wait. */
export function endDependencyHold(
  view: View,
  service: Service,
  now: InstantMs,
): Partial<Service> | null {
  const { release, job } = service;
  if (release?.failedDependencies === undefined) return null;
  if (!release.failedDependencies.every((one) => isResolved(one, service, view))) return null;
  // Only a user's request repeats a step of the service itself.
  const hasSteps = release.nextStep !== null;
  if (hasSteps && release.beganVersion !== undefined && !release.isDeployedAgain) return null;
  const steps = { isAtomic: false, phase: "steps", nextStep: 0 } as const;
  return {
    release: hasSteps ? { ...newRelease(view, service, now), ...steps } : null,
    updateStatus: null,
    // The wait does not count toward the timeout of a job's run.
    ...(job !== undefined && job.scheduledAt === undefined && { job: { ...job, startedAt: now } }),
  };
}

function isResolved(
  { name, failedVersion }: FailedDependency,
  service: Service,
  view: View,
): boolean {
  const other = listDependencies(service, view).find(({ spec }) => spec.name === name);
  if (other === undefined) return !namesDependency(service.spec, name);
  if (other.release != null || other.failedSteps != null) return false;
  if (isJob(other.spec)) {
    return hasCompleted(other, view) || !listAwaitedJobs(service, view).includes(other);
  }
  if ((other.passedSteps?.at(-1)?.index ?? 0) >= failedVersion) return true;
  // The Docker CLI writes a stack's services in any order, and the dependency's write may request steps.
  return service.release?.isDeployedAgain === true && isDeployedSince(other, failedVersion);
}

function namesDependency({ labels }: ServiceSpec, name: string): boolean {
  return parseDependencies(labels).some(({ serviceNames }) =>
    serviceNames.includes(name.toLowerCase()),
  );
}

/** Returns whether the service's last update came after this Raft index, and was not for its scale or labels. */
function isDeployedSince(service: Service, index: number): boolean {
  const { spec, specVersion, previousSpec } = service;
  if (specVersion <= index || isRolledBack(service)) return false;
  return isNewVersion(service) || (previousSpec !== null && isEquivalentSpec(previousSpec, spec));
}
