/**
 * Service labels that control how tasks are placed and moved. Labels are used because the Docker
 * CLI passes them through.
 */
import { isExclusive } from "./exclusive.ts";
import { readLabel, shoalLabels } from "./labels.ts";
import type { ServiceSpec } from "./service.ts";
import type { Labels } from "./stored.ts";
import { isPerSlot, localVolumes, writableExternalMounts } from "./task-volumes.ts";

/** Returns the priority of a service. Tasks of a lower priority are evicted to make room for it. */
export function servicePriority(labels: Labels): number {
  return readLabel(shoalLabels.priority, labels);
}

/**
 * A service's placement rules. `requiredServices` lists the services that must run on the same node (affinity), and `avoidedServices` lists those that must not (anti-affinity). `binpack` selects bin-packing instead of spreading. Service names are in lower case, as
 * in service lookups.
 */
export interface AffinityRules {
  readonly binpack: boolean;
  readonly requiredServices: readonly string[];
  readonly avoidedServices: readonly string[];
}
const noAffinityRules: AffinityRules = {
  binpack: false,
  requiredServices: [],
  avoidedServices: [],
};

export function parseAffinityRules(labels: Labels): AffinityRules {
  const affinity = readLabel(shoalLabels.affinity, labels);
  const antiAffinity = readLabel(shoalLabels.antiAffinity, labels);
  const isBinpack = readLabel(shoalLabels.placement, labels) === "binpack";
  if (affinity === null && antiAffinity === null && !isBinpack) return noAffinityRules;
  return {
    binpack: isBinpack,
    requiredServices: affinity ?? [],
    avoidedServices: antiAffinity ?? [],
  };
}

export function isSticky({ labels }: Pick<ServiceSpec, "labels">): boolean {
  return readLabel(shoalLabels.sticky, labels);
}

/** Returns whether tasks on a drained node stop only after their replacements are running. */
export function usesStartFirstOnDrain({
  labels,
  update,
}: Pick<ServiceSpec, "labels" | "update">): boolean {
  // A drain must not wait for room on another node unless a user has asked for that.
  const stated = update?.isDefaultOrder ? undefined : update?.order;
  // A sticky task cannot start on any other node.
  return (
    !isSticky({ labels }) && (readLabel(shoalLabels.drain, labels) ?? stated) === "start-first"
  );
}

/**
 * Returns whether tasks on a host that is shutting down stop only after their replacements are
 * running. Replicas without their own data already run concurrently, so an extra one is harmless.
 */
export function usesStartFirstOnShutdown(spec: ServiceSpec): boolean {
  if (usesStartFirstOnDrain(spec)) return true;
  const { labels, mode, task } = spec;
  if (isExclusive(labels)) return false;
  if (isSticky(spec) || readLabel(shoalLabels.drain, labels) === "stop-first") return false;
  const hasOwnData =
    localVolumes(task.container).length > 0 ||
    writableExternalMounts(task.container).some(isPerSlot);
  return mode.kind === "replicated" && mode.replicas > 1 && !hasOwnData;
}

/** Returns the rebalancing mode that a service or the swarm sets, or null if it sets none. */
export function rebalanceMode(
  spec: { readonly labels: Labels } | undefined,
): "auto" | "off" | null {
  return readLabel(shoalLabels.rebalance, spec?.labels ?? {});
}
