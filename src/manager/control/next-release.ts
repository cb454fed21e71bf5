/** Decides whether a user's change of a service runs its release steps. */
import type { InstantMs } from "../../lib/clock.ts";
import { isDeepEqual } from "../../lib/deep-equal.ts";
import { shoalLabels } from "../../model/labels.ts";
import type { Release } from "../../model/release.ts";
import { isJob, type Service, type ServiceSpec } from "../../model/service.ts";
import type { ActionGroup, View } from "../../store/types.ts";
import { findMissingSteps } from "../common/missing-steps.ts";
import { hasReleaseSteps } from "../common/passed-steps.ts";
import { findRunningStep } from "../common/update-hold.ts";
import { findSlotMount } from "../one-off/one-off-task.ts";
import { rpcError } from "./commit.ts";
import { isSameVersion, selectRollbackSpec } from "./rollback-target.ts";

export function checkReleaseSteps(spec: ServiceSpec): void {
  if (!hasReleaseSteps(spec)) return;
  const refuse = (reason: string) =>
    rpcError("invalid", `service ${spec.name} cannot have ${shoalLabels.preStart.key}: ${reason}`);
  if (isJob(spec)) throw refuse("it is a job; put the steps into its command");
  const source = findSlotMount(spec);
  if (source === null) return;
  throw refuse(
    `its steps run once for all replicas, but each replica has its own ${source}; run them in the container's entrypoint`,
  );
}

/**
 * Returns the release after a user has written `spec`. `service` is null for a new service.
 * Steps that have failed, or that restored data lacks, run again unless the request only scales the service.
 */
export function nextRelease(
  view: View,
  service: Service | null,
  spec: ServiceSpec,
  now: InstantMs,
  isDeployment = false,
): Pick<Service, "release" | "failedSteps"> {
  const current = service?.release ?? null;
  if (current === null && !hasReleaseSteps(spec)) return {};
  if (service !== null && isSameVersion(service.spec, spec)) {
    const isScaled = !isDeployment && !isDeepEqual(service.spec.mode, spec.mode);
    const isMissing = awaitsRepetition(service, view);
    if ((current?.phase !== "failed" && !isMissing) || isScaled) return {};
    // Its own steps had succeeded when another part of its deployment failed.
    if (current?.nextStep === null && !isMissing) return { release: null };
  } else if (service !== null && isSameVersion(selectRollbackSpec(view, service, spec), spec)) {
    // The change takes back a version that was never accepted, as a rollback would.
    return { release: null, ...markFailedSteps(view, service) };
  }
  const isAtomic = current?.isAtomic === true && current.phase !== "failed";
  if (!hasReleaseSteps(spec) && !isAtomic) return { release: null };
  const release = newRelease(view, service, now);
  const nextStep = hasReleaseSteps(spec) ? 0 : null;
  const phase = isAtomic ? "queued" : "steps";
  // The services that have waited for the unfinished steps now wait for these.
  const isUnfinished =
    current?.nextStep != null && current.requestedVersion >= (service?.stepsAbortedVersion ?? 0);
  const { requestedVersion } = isUnfinished ? current : release;
  return { release: { ...release, nextStep, isAtomic, phase, requestedVersion } };
}

/** Returns true if restored data lacks the service's steps, and no request is running them. */
export function awaitsRepetition(service: Service, view: View): boolean {
  const { spec, release } = service;
  const isIdle = release == null || release.phase === "failed";
  return isIdle && hasReleaseSteps(spec) && findMissingSteps(service, view) !== null;
}

/** Returns true if the group writes a service whose first release step has yet to start. */
export function requestsSteps(group: ActionGroup): boolean {
  return group.some((action) => {
    const release = action.table === "services" && action.kind === "put" && action.row.release;
    return (
      !!release && release.nextStep === 0 && release.task === null && release.phase !== "failed"
    );
  });
}

/** Keeps the services that wait for the steps of a rejected version from starting without them. */
export function markFailedSteps(view: View, { release }: Service): Pick<Service, "failedSteps"> {
  if (release?.nextStep == null) return {};
  return { failedSteps: { requestedVersion: release.requestedVersion, endedVersion: view.index } };
}

/** Returns a release without steps that waits for an atomic deployment. */
export function newRelease(view: View, service: Service | null, now: InstantMs): Release {
  return {
    phase: "queued",
    isAtomic: true,
    nextStep: null,
    task: null,
    earlierTaskId: (service && findRunningStep(view, service.id)?.id) ?? null,
    startedAt: now,
    requestedVersion: view.index,
  };
}
