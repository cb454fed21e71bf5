/** Labels of a service that say how its tasks are placed and moved; docker's command carries them along. */
import { readLabel, shoalLabels } from "./labels.ts";
import type { ServiceSpec } from "./service.ts";
import type { Labels } from "./stored.ts";
import { isPerSlot, localVolumes, writableExternalMounts } from "./task-volumes.ts";

/** Returns the priority of a service. Tasks of a lower priority are evicted to make room for it. */
export function priorityOf(labels: Labels): number {
  return readLabel(shoalLabels.priority, labels);
}

/** Where a service's tasks may go beside others, and which node is taken first. Names are lower-cased, as services are found by them. */
export interface Company {
  readonly isPacked: boolean;
  readonly near: readonly string[];
  readonly apart: readonly string[];
}
const noCompany: Company = { isPacked: false, near: [], apart: [] };

export function companyOf(labels: Labels): Company {
  const near = readLabel(shoalLabels.affinity, labels);
  const apart = readLabel(shoalLabels.antiAffinity, labels);
  const isPacked = readLabel(shoalLabels.placement, labels) === "binpack";
  if (near === null && apart === null && !isPacked) return noCompany;
  return { isPacked, near: near ?? [], apart: apart ?? [] };
}

export function isSticky({ labels }: Pick<ServiceSpec, "labels">): boolean {
  return readLabel(shoalLabels.sticky, labels);
}

/** Whether the replacements of tasks on a drained node are to run first. */
export function leavesStartFirst({
  labels,
  update,
}: Pick<ServiceSpec, "labels" | "update">): boolean {
  // There is no other node that a sticky one could start on.
  return (
    !isSticky({ labels }) &&
    (readLabel(shoalLabels.drain, labels) ?? update?.order) === "start-first"
  );
}

/**
 * Returns true if the replacements of tasks on a host that is shutting down are to run first.
 * Replicas without data of their own already run side by side, so one more does no harm.
 */
export function startsFirstAtShutdown(spec: ServiceSpec): boolean {
  if (leavesStartFirst(spec)) return true;
  const { labels, mode, task } = spec;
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
