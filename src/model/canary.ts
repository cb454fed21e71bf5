/** Canaries are additional tasks with a new spec, which an update starts before it replaces any task. */
import { listCandidateNames } from "./depends-on.ts";
import { isExclusive } from "./exclusive.ts";
import { isRouted } from "./http-routes.ts";
import { invalidLabel, labelText, readLabel, shoalLabels } from "./labels.ts";
import { isSticky } from "./placement-labels.ts";
import type { CanaryTraffic, Service, ServiceSpec } from "./service.ts";
import type { Labels } from "./stored.ts";
import { localVolumes } from "./task-volumes.ts";
import { declaredWriters } from "./volume-declarations.ts";
import { writtenMounts } from "./volume-writers.ts";

export interface CanaryPolicy {
  readonly count: number;
  /** True if there are at least as many canaries as replicas, so that they can take over at once. */
  readonly isBlueGreen: boolean;
  /** The time without a failure after which the canaries are promoted, or null for a manual promotion. */
  readonly promoteAfterMs: number | null;
  /** The job that must succeed before a promotion, as the label names it, or null. */
  readonly checkJob: string | null;
  /** The number of requests that the canaries must answer before they are promoted automatically. */
  readonly requestsMin: number;
}

export const canaryRequestsDefault = 20;

/** A leader of an earlier release recognizes a user's abort by this text. */
export const userAbortReason = "a user requested it";

/** Returns null if the service does not use canaries. */
export function readCanaryPolicy({ labels, mode }: ServiceSpec): CanaryPolicy | null {
  const size = readLabel(shoalLabels.canary, labels);
  if (size === null || mode.kind !== "replicated" || mode.replicas === 0) return null;
  const wanted = size.isPercent ? Math.ceil((mode.replicas * size.value) / 100) : size.value;
  const checkJob = readLabel(shoalLabels.canaryCheck, labels);
  // A check job promotes by itself unless a time or `manual` is set as well.
  const promote = readLabel(shoalLabels.canaryPromote, labels) ?? (checkJob ? 0 : "manual");
  return {
    count: Math.min(wanted, mode.replicas),
    isBlueGreen: wanted >= mode.replicas,
    promoteAfterMs: promote === "manual" ? null : promote,
    checkJob,
    requestsMin: readRequestsMin(labels),
  };
}

/** Canaries get requests to count only if the service has a route and they have a share. */
function readRequestsMin(labels: Labels): number {
  if (!isRouted(labels)) return 0;
  const hasShare = readLabel(shoalLabels.canaryTraffic, labels) !== 0;
  return readLabel(shoalLabels.canaryRequests, labels) ?? (hasShare ? canaryRequestsDefault : 0);
}

/** Returns what the proxies have reported about the canaries of the service's current spec. */
export function currentTraffic({ canary, specVersion }: Service): CanaryTraffic | undefined {
  return canary?.traffic?.specVersion === specVersion ? canary.traffic : undefined;
}

/**
 * Returns the check job of a service with these labels. A job of the same stack has priority.
 * `findJob` receives a name in lower case.
 */
export function findCheckJob<T>(
  labels: Labels,
  findJob: (name: string) => T | undefined,
): T | undefined {
  const name = readLabel(shoalLabels.canaryCheck, labels);
  if (name === null) return undefined;
  return listCandidateNames(name, labels)
    .map(findJob)
    .find((job) => job !== undefined);
}

/** Returns the percentage of new connections for the canaries, or null if every task gets an equal share. */
export function canaryShare({ canary, spec, updateStatus }: Service): number | null {
  switch (canary?.phase) {
    case "starting":
    case "holding": {
      // The labels are then those of another spec, and the leader is about to end the phase.
      const isEnding = updateStatus?.state === "rollback_started" || !usesCanaryLabels(spec.labels);
      return isEnding ? 0 : readLabel(shoalLabels.canaryTraffic, spec.labels);
    }
    case "switched":
    case "adopting":
      return 100;
    case "aborting":
      return 0;
    default:
      return null;
  }
}

export function usesCanaryLabels(labels: Labels): boolean {
  return findCanaryLabel(labels) !== undefined;
}

/** Throws ShoalError("invalid") if a service with a canary label cannot run additional tasks. */
export function validateCanary(spec: ServiceSpec): void {
  const { canaryRequests } = shoalLabels;
  const requests = labelText(canaryRequests, spec.labels);
  if (requests !== undefined && readCanaryPolicy(spec)?.promoteAfterMs === null) {
    const reason =
      "it applies only to an automatic promotion; set shoal.canary.promote to a duration, or remove it";
    throw invalidLabel(canaryRequests.key, requests, reason);
  }
  const label = findCanaryLabel(spec.labels);
  const conflict = label === undefined ? null : findConflict(spec);
  if (label === undefined || conflict === null) return;
  throw invalidLabel(label.key, labelText(label, spec.labels) ?? "", conflict);
}

function findCanaryLabel(labels: Labels) {
  const { canary, canaryTraffic, canaryPromote, canaryCheck, canaryHeader, canaryRequests } =
    shoalLabels;
  return [canaryTraffic, canaryPromote, canaryCheck, canaryHeader, canaryRequests, canary].find(
    (label) => labelText(label, labels) !== undefined,
  );
}

function findConflict(spec: ServiceSpec): string | null {
  const { labels, mode, ports, task, endpointMode } = spec;
  if (labelText(shoalLabels.canary, labels) === undefined) return "it requires shoal.canary";
  if (mode.kind !== "replicated") return `a service with the mode ${mode.kind} has no canaries`;
  const additional = "canaries are additional tasks";
  if (isExclusive(labels)) return `${additional}, which shoal.exclusive does not allow`;
  if (isSticky(spec)) return `${additional}, which have no data of a sticky slot`;
  if (ports.some((port) => port.mode === "host")) return `${additional}, which need the host ports`;
  const written = writtenMounts(task.container);
  const soleWriter = written.find(({ volume }) => declaredWriters(volume?.labels ?? {}) === "one");
  const [volume = soleWriter?.source] = localVolumes({ mounts: written });
  if (volume !== undefined)
    return `${additional}, which would write to volume ${volume}; mount it read-only, or remove the canary labels`;
  const hasShare = labelText(shoalLabels.canaryTraffic, labels) !== undefined;
  return hasShare && endpointMode === "dnsrr" && !isRouted(labels)
    ? "a share of the traffic needs a virtual IP, and the endpoint mode is dnsrr"
    : null;
}
