/** Restores an earlier spec of a service. Every rollback, abort and revision goes through it. */

import { keepDecidedCount } from "../../features/scaling/model/count.ts";
import type { InstantMs } from "../../lib/clock.ts";
import { isDeepEqual } from "../../lib/deep-equal.ts";
import { ShoalError } from "../../lib/errors.ts";
import { featureLevels } from "../../model/feature-level.ts";
import { scheduleLabel } from "../../model/schedule.ts";
import {
  isJob,
  nextJobStatus,
  type Service,
  type ServiceSpec,
  specVersionOfThisWrite,
} from "../../model/service.ts";
import type { ActionGroup, View } from "../../store/types.ts";
import { hasCompleted } from "../common/dependencies.ts";
import { managersHaveLevel } from "../common/feature-levels.ts";
import { withCurrentFileNames } from "../common/file-names.ts";
import { withKeptState } from "../common/kept-state.ts";
import { hasReleaseSteps } from "../common/passed-steps.ts";
import { hooksOf } from "../hooks.ts";
import { requireRoomForTasks } from "../swarm-size.ts";
import { markFailedSteps } from "./next-release.ts";
import { hasNeverStarted, isNewVersion, isSameVersion } from "./rollback-target.ts";
import { checkFiles } from "./secrets.ts";
import { checkServiceLabels } from "./service-labels.ts";
import { planEndpoint } from "./service-ports.ts";
import { checkDependencies, requireSameMode, resolveNetworks } from "./service-references.ts";

export interface RestoredSpec {
  readonly changes: Partial<Service> & Pick<Service, "spec" | "specVersion">;
  /** The actions that make the write fail if a secret, config or network is removed meanwhile. */
  readonly checks: ActionGroup;
  /** True if the earlier ports are not available. */
  readonly keepsNewPorts: boolean;
}

/**
 * Throws if the swarm can no longer run the spec. A user is also refused if another service has
 * taken one of its ports or host names, and can free it. The leader restores the spec without it,
 * because the failed version would stay otherwise.
 */
export function restoreSpec(
  view: View,
  service: Service,
  earlier: ServiceSpec,
  now: InstantMs,
  requester: "user" | "leader",
): RestoredSpec {
  requireSameMode(earlier, service);
  const kept = withKeptState(view, service, earlier);
  const named = keepDecidedCount(withCurrentFileNames(view, kept), service);
  const { networks, checks } = resolveNetworks(view, named, service.spec);
  const resolved = { ...named, task: { ...named.task, networks } };
  const keepsNewPorts = requester === "leader" && !arePortsFree(view, service, resolved);
  const { ports, endpointMode } = service.spec;
  const spec = keepsNewPorts ? { ...resolved, ports, endpointMode } : resolved;
  checkDependencies(view, spec);
  checkServiceLabels(view, spec, service.spec);
  for (const hooks of requester === "user" ? hooksOf(view, "admission") : []) {
    hooks.checkRollback?.(view, spec, service);
  }
  const fileChecks = checkFiles(view, spec);
  requireRoomForTasks(view, spec, service);
  const keepsEndpoint = requester === "leader" && isDeepEqual(spec.ports, ports);
  const changes = {
    spec,
    // With the old version, only timestamps would distinguish this rollback's tasks from earlier ones.
    specVersion: specVersionOfThisWrite,
    endpoint: keepsEndpoint ? service.endpoint : planEndpoint(view, { ...service, spec }),
    renewedAt: null,
    ...endRelease(view, service, spec),
    ...restoredJobStatus(view, spec, service, now),
  };
  return { changes, checks: [...checks, ...fileChecks], keepsNewPorts };
}

/**
 * A rollback runs no steps, so a service whose steps have never succeeded stays held. Its first steps
 * continue if they belong to the restored version, and so does its wait for those of a dependency.
 */
function endRelease(
  view: View,
  service: Service,
  spec: ServiceSpec,
): Pick<Service, "release" | "failedSteps"> {
  const { release = null } = service;
  if (release === null) return {};
  if (release.failedDependencies && isNewVersion(service) && isSameVersion(service.spec, spec))
    return {};
  const lacksSteps = hasNeverStarted(service) && release.nextStep !== null && hasReleaseSteps(spec);
  if (lacksSteps && !release.isAtomic && isSameVersion(service.spec, spec)) return {};
  const failure = "update paused, because no version has passed its release steps; deploy it again";
  return {
    release: lacksSteps ? { ...release, phase: "failed", task: null, failure } : null,
    ...markFailedSteps(view, service),
  };
}

/** A rollback is no request to run a job. `service` is null if the rollback creates the job again. */
export function restoredJobStatus(
  view: View,
  spec: ServiceSpec,
  service: Service | null,
  now: InstantMs,
): Pick<Service, "job"> {
  if (!isJob(spec)) return {};
  const { scheduledAt: _, ...run } = service?.job ?? { iteration: 0, startedAt: null };
  if (spec.labels[scheduleLabel] !== undefined) return { job: { ...run, scheduledAt: now } };
  if (managersHaveLevel(view, featureLevels.releases)) {
    const tasks = [...view.table("tasks").by("service", service?.id ?? "none")];
    const hasSucceeded =
      service === null || tasks.some(({ status }) => status.state === "complete");
    const restored = {
      restoredAt: now,
      ...(hasSucceeded && ({ hasCompletedBefore: true } as const)),
    };
    return { job: { ...run, startedAt: run.startedAt ?? now, ...restored } };
  }
  // A leader of an earlier release would let the job's dependents wait for ever.
  return service && hasCompleted(service, view) ? { job: run } : nextJobStatus(spec, service, now);
}

function arePortsFree(view: View, service: Service, spec: ServiceSpec): boolean {
  if (isDeepEqual(spec.ports, service.spec.ports)) return true;
  try {
    planEndpoint(view, { ...service, spec });
    return true;
  } catch (error) {
    if (!(error instanceof ShoalError)) throw error;
    return false;
  }
}
