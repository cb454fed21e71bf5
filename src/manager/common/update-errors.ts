/** Reads what the responses of the HTTP proxies say about an update that has not ended. */
import { isDeepEqual } from "../../lib/deep-equal.ts";
import { readRouting } from "../../model/http-routes.ts";
import {
  readUpdateTraffic,
  type Service,
  type ServiceSpec,
  type UpdateStatus,
  type UpdateTraffic,
} from "../../model/service.ts";
import { withMessage } from "../../model/update-reason.ts";
import { isSameTaskSpec } from "./dirty.ts";

export function describeHttpErrors(failure: string): string {
  return `due to HTTP errors: ${failure}`;
}

/** Its `failure` is null while the responses since the pause show that the version works. */
export function readPausedTraffic({ updateStatus: status }: Service): UpdateTraffic | undefined {
  const isCurrent = status?.traffic?.startedVersion === status?.startedVersion;
  return isCurrent && status?.state === "paused" ? status.traffic : undefined;
}

/** Returns the record of an update that has failed, or that has not been cleared of a suspicion. */
export function findOpenErrors(service: Service): UpdateTraffic | undefined {
  const paused = readPausedTraffic(service);
  if (paused !== undefined) return paused.failure === null ? undefined : paused;
  const traffic = readUpdateTraffic(service);
  return traffic?.failure == null && traffic?.heldUntil == null ? undefined : traffic;
}

/**
 * Returns the status that a service keeps if `next` repeats a version with HTTP errors, or null.
 * Its tasks may all have been replaced, so a new update would succeed without being judged.
 */
export function keepFailingStatus(service: Service, next: ServiceSpec): UpdateStatus | null {
  const { spec, updateStatus: status } = service;
  const traffic = findOpenErrors(service);
  if (status === null || traffic === undefined) return null;
  if (next.update?.failureAction === "continue" || !isSameVersion(spec, next)) return null;
  if (status.state !== "paused" || traffic.failure === null) return status;
  const remark = "the same version stays paused until its responses show that it works";
  return withMessage(status, `update paused ${describeHttpErrors(traffic.failure)}; ${remark}`);
}

/** A spec that keeps none of the routes, for example by correcting their port, is another version. */
function isSameVersion(spec: ServiceSpec, next: ServiceSpec): boolean {
  const { routes } = readRouting(next.labels);
  return (
    isSameTaskVersion(spec.task, next.task) &&
    readRouting(spec.labels).routes.some((old) => routes.some((one) => isDeepEqual(old, one)))
  );
}

/** Returns the numbers in words if the leader has rolled the update back because of HTTP errors. */
export function readRollbackErrors(status: UpdateStatus | null): string | null {
  return status?.failure === undefined ? null : (status.traffic?.failure ?? null);
}

/** The Docker CLI can reorder the variables whenever it is given `--env-add`. */
export function isSameTaskVersion(a: ServiceSpec["task"], b: ServiceSpec["task"]): boolean {
  const sort = (task: ServiceSpec["task"]) => ({
    ...task,
    container: { ...task.container, env: task.container.env.toSorted() },
  });
  return isSameTaskSpec(sort(a), sort(b));
}
