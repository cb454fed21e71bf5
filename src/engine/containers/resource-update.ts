/**
 * Applies `docker update` to a container's limits and restart policy. The result holds the new
 * record fields and the resources to send to the core (moby container/container_unix.go
 * UpdateContainer).
 */
import type { ResourceChange } from "../../backend/containers.ts";
import { failure } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";
import type { HostResources } from "../../model/host-config.ts";
import { memorySwapLimit } from "../../model/resources.ts";
import { type OciResources, toOciResources } from "../oci/resources.ts";

export interface ResourceUpdate {
  readonly container: Pick<Container, "limits" | "host" | "hasUpdatedPids">;
  readonly resources: OciResources;
}

/**
 * Computes the update. Throws "conflict" with Docker's wording if the change conflicts with the
 * container's current settings.
 */
export function computeResourceUpdate(
  container: Pick<Container, "id" | "limits" | "host">,
  change: ResourceChange,
): ResourceUpdate {
  const { limits, host: hostConfig } = container;
  const problem = findConflict(container, change);
  if (problem !== null) {
    throw failure("conflict", `Cannot update container ${container.id}: ${problem}`);
  }
  // If no swap limit is set, memory plus swap defaults to twice the memory limit, as it does at
  // creation.
  const memorySwapBytes =
    change.memorySwapBytes ?? (currentSwapLimit(container) || 2 * (change.memoryBytes ?? 0));
  const changesMemory = change.memoryBytes !== null || change.memorySwapBytes !== null;
  const resources = hostConfig && {
    ...hostConfig.resources,
    memoryReservationBytes:
      change.memoryReservationBytes ?? hostConfig.resources.memoryReservationBytes,
    memorySwapBytes,
    cpuShares: change.cpuShares ?? hostConfig.resources.cpuShares,
    cpuPeriod: change.cpuPeriod ?? hostConfig.resources.cpuPeriod,
    cpuQuota: change.cpuQuota ?? hostConfig.resources.cpuQuota,
    cpuRealtimePeriod: change.cpuRealtimePeriod ?? hostConfig.resources.cpuRealtimePeriod,
    cpuRealtimeRuntime: change.cpuRealtimeRuntime ?? hostConfig.resources.cpuRealtimeRuntime,
    cpusetCpus: change.cpus ?? hostConfig.resources.cpusetCpus,
    cpusetMems: change.memoryNodes ?? hostConfig.resources.cpusetMems,
    blockWeight: change.blockWeight ?? hostConfig.resources.blockWeight,
  };
  return {
    container: {
      limits: {
        ...limits,
        memoryBytes: change.memoryBytes ?? limits.memoryBytes,
        nanoCpus: change.nanoCpus ?? limits.nanoCpus,
        pids: Math.max(0, change.pids ?? limits.pids),
      },
      ...(change.pids !== null && { hasUpdatedPids: true }),
      ...(hostConfig &&
        resources && {
          host: { ...hostConfig, resources, restart: change.restart ?? hostConfig.restart },
        }),
    },
    // cgroup v2 limits swap separately from memory, so the core needs the combined limit again
    // whenever the memory limit changes.
    resources: toOciResources({
      ...change,
      memorySwapBytes: changesMemory ? memorySwapBytes : null,
    }),
  };
}

/** Returns the container's current limit on memory plus swap, or 0 if no limit was ever set. */
function currentSwapLimit({
  limits,
  host: hostConfig,
}: Pick<Container, "limits" | "host">): number {
  return hostConfig?.resources.memorySwapBytes || memorySwapLimit(limits);
}

function findConflict(
  container: Pick<Container, "limits" | "host">,
  change: ResourceChange,
): string | null {
  const current: Partial<HostResources> = container.host?.resources ?? {};
  const swapLimit = currentSwapLimit(container);
  const isPositive = (value: number | null) => (value ?? 0) > 0;
  const conflicts: readonly (readonly [boolean, string])[] = [
    [
      isPositive(change.nanoCpus) && (current.cpuPeriod ?? 0) > 0,
      "Conflicting options: Nano CPUs cannot be updated as CPU Period has already been set",
    ],
    [
      isPositive(change.nanoCpus) && (current.cpuQuota ?? 0) > 0,
      "Conflicting options: Nano CPUs cannot be updated as CPU Quota has already been set",
    ],
    [
      isPositive(change.cpuPeriod) && container.limits.nanoCpus > 0,
      "Conflicting options: CPU Period cannot be updated as NanoCPUs has already been set",
    ],
    [
      isPositive(change.cpuQuota) && container.limits.nanoCpus > 0,
      "Conflicting options: CPU Quota cannot be updated as NanoCPUs has already been set",
    ],
    [
      container.host?.autoRemove === true && (change.restart?.name ?? "no") !== "no",
      "Restart policy cannot be updated because AutoRemove is enabled for the container",
    ],
    [
      swapLimit > 0 && (change.memoryBytes ?? 0) > swapLimit && change.memorySwapBytes === null,
      "Memory limit should be smaller than already set memoryswap limit, update the memoryswap at the same time",
    ],
  ];
  return conflicts.find(([applies]) => applies)?.[1] ?? null;
}
