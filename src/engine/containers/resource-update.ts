/** A change of a container's limits and restart policy, as `docker update` asks for it: what is recorded, and what the core is told (moby container/container_unix.go UpdateContainer). */
import type { ResourceChange } from "../../backend/containers.ts";
import { failure } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";
import type { HostResources } from "../../model/host-config.ts";
import { memorySwapLimit } from "../../model/resources.ts";
import { type OciResources, resourcesOf } from "../oci/resources.ts";

export interface ResourceUpdate {
  readonly container: Pick<Container, "limits" | "host" | "hasUpdatedPids">;
  readonly resources: OciResources;
}

/** Throws conflict, in docker's words, for what contradicts the limits that the container has. */
export function resourceUpdateOf(
  container: Pick<Container, "id" | "limits" | "host">,
  change: ResourceChange,
): ResourceUpdate {
  const { limits, host } = container;
  const problem = conflictOf(container, change);
  if (problem !== null) {
    throw failure("conflict", `Cannot update container ${container.id}: ${problem}`);
  }
  // Without a number for swap, it may double the memory, as at the start.
  const memorySwapBytes =
    change.memorySwapBytes ?? (swapOf(container) || 2 * (change.memoryBytes ?? 0));
  const changesMemory = change.memoryBytes !== null || change.memorySwapBytes !== null;
  const resources = host && {
    ...host.resources,
    memoryReservationBytes: change.memoryReservationBytes ?? host.resources.memoryReservationBytes,
    memorySwapBytes,
    cpuShares: change.cpuShares ?? host.resources.cpuShares,
    cpuPeriod: change.cpuPeriod ?? host.resources.cpuPeriod,
    cpuQuota: change.cpuQuota ?? host.resources.cpuQuota,
    cpuRealtimePeriod: change.cpuRealtimePeriod ?? host.resources.cpuRealtimePeriod,
    cpuRealtimeRuntime: change.cpuRealtimeRuntime ?? host.resources.cpuRealtimeRuntime,
    cpusetCpus: change.cpus ?? host.resources.cpusetCpus,
    cpusetMems: change.memoryNodes ?? host.resources.cpusetMems,
    blockWeight: change.blockWeight ?? host.resources.blockWeight,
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
      ...(host &&
        resources && { host: { ...host, resources, restart: change.restart ?? host.restart } }),
    },
    // v2 counts swap by itself: it has to hear the sum again when the memory below it changes.
    resources: resourcesOf({ ...change, memorySwapBytes: changesMemory ? memorySwapBytes : null }),
  };
}

/** Memory and swap together, as the container has it now; 0: no limit was ever set. */
function swapOf({ limits, host }: Pick<Container, "limits" | "host">): number {
  return host?.resources.memorySwapBytes || memorySwapLimit(limits);
}

function conflictOf(
  container: Pick<Container, "limits" | "host">,
  change: ResourceChange,
): string | null {
  const has: Partial<HostResources> = container.host?.resources ?? {};
  const swap = swapOf(container);
  const asks = (value: number | null) => (value ?? 0) > 0;
  const conflicts: readonly (readonly [boolean, string])[] = [
    [
      asks(change.nanoCpus) && (has.cpuPeriod ?? 0) > 0,
      "Conflicting options: Nano CPUs cannot be updated as CPU Period has already been set",
    ],
    [
      asks(change.nanoCpus) && (has.cpuQuota ?? 0) > 0,
      "Conflicting options: Nano CPUs cannot be updated as CPU Quota has already been set",
    ],
    [
      asks(change.cpuPeriod) && container.limits.nanoCpus > 0,
      "Conflicting options: CPU Period cannot be updated as NanoCPUs has already been set",
    ],
    [
      asks(change.cpuQuota) && container.limits.nanoCpus > 0,
      "Conflicting options: CPU Quota cannot be updated as NanoCPUs has already been set",
    ],
    [
      container.host?.autoRemove === true && (change.restart?.name ?? "no") !== "no",
      "Restart policy cannot be updated because AutoRemove is enabled for the container",
    ],
    [
      swap > 0 && (change.memoryBytes ?? 0) > swap && change.memorySwapBytes === null,
      "Memory limit should be smaller than already set memoryswap limit, update the memoryswap at the same time",
    ],
    [
      container.host?.autoRemove === true && (change.restart?.name ?? "no") !== "no",
      "Restart policy cannot be updated because AutoRemove is enabled for the container",
    ],
  ];
  return conflicts.find(([is]) => is)?.[1] ?? null;
}
