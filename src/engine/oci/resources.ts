/**
 * Converts a container's limits to OCI resources, both at its start and for updates while it runs.
 */
import type { ResourceChange } from "../../backend/containers.ts";
import type { DeviceLimit, HostResources } from "../../model/host-config.ts";
import { type Limits, memorySwapLimit, requestedSwappiness } from "../../model/resources.ts";
import type { OciSpec, OciThrottle } from "../../wire/oci.ts";
import type { ResolvedDevices } from "./host-resources.ts";

export type OciResources = OciSpec["linux"]["resources"];

/** The CFS scheduling period that Docker uses for `--cpus`. */
const cpuPeriodUs = 100_000;
const noMemoryLimits = { limit: null, reservation: null, swap: null };

/**
 * Returns the resources that a container starts with. `hostResources` holds the additional limits
 * of a standalone container.
 */
export function buildInitialResources(
  limits: Limits | null,
  hostResources: HostResources | null,
  resolvedDevices: ResolvedDevices | null,
): OciResources {
  const memoryBytes = nullIfUnset(limits?.memoryBytes);
  const swap = nullIfUnset(hostResources?.memorySwapBytes);
  const base = toOciResources({
    memoryBytes,
    memoryReservationBytes: nullIfUnset(hostResources?.memoryReservationBytes),
    // If no swap limit is set, memory plus swap defaults to twice the memory limit (moby daemon
    // adaptContainerSettings).
    memorySwapBytes: swap ?? (limits && nullIfUnset(memorySwapLimit(limits))),
    nanoCpus: nullIfUnset(limits?.nanoCpus),
    cpuShares: nullIfUnset(hostResources?.cpuShares),
    cpuQuota: nullIfUnset(hostResources?.cpuQuota),
    cpuPeriod: nullIfUnset(hostResources?.cpuPeriod),
    cpus: hostResources?.cpusetCpus || null,
    pids: nullIfUnset(limits?.pids),
    ...(hostResources === null ? {} : additionalHostLimits(hostResources)),
  });
  const swappiness = limits && requestedSwappiness(limits);
  const common =
    swappiness === null
      ? base
      : { ...base, memory: { ...(base.memory ?? noMemoryLimits), swappiness } };
  return hostResources === null
    ? common
    : withStartOnlyLimits(common, hostResources, resolvedDevices);
}

/** Converts a change of limits to OCI resources. A null value leaves that limit unchanged. */
export function toOciResources(change: ResourceChange): OciResources {
  const { memoryBytes, memoryReservationBytes, memorySwapBytes, nanoCpus, pids } = change;
  const { memoryNodes, cpuRealtimePeriod, cpuRealtimeRuntime, blockWeight } = change;
  const memory = [memoryBytes, memoryReservationBytes, memorySwapBytes];
  const quota = nanoCpus === null ? change.cpuQuota : Math.round((nanoCpus / 1e9) * cpuPeriodUs);
  const period = nanoCpus === null ? change.cpuPeriod : cpuPeriodUs;
  const cpu = {
    shares: change.cpuShares,
    quota,
    period,
    cpus: change.cpus,
    ...(memoryNodes ? { mems: memoryNodes } : {}),
    ...(cpuRealtimePeriod ? { realtimePeriod: cpuRealtimePeriod } : {}),
    ...(cpuRealtimeRuntime ? { realtimeRuntime: cpuRealtimeRuntime } : {}),
  };
  return {
    memory: memory.every((value) => value === null)
      ? null
      : { limit: memoryBytes, reservation: memoryReservationBytes, swap: memorySwapBytes },
    cpu: Object.values(cpu).every((value) => value === null) ? null : cpu,
    pids: pids === null ? null : { limit: pids },
    ...(blockWeight ? { blockIO: { weight: blockWeight } } : {}),
  };
}

function additionalHostLimits(hostResources: HostResources): Partial<ResourceChange> {
  return {
    memoryNodes: hostResources.cpusetMems || null,
    cpuRealtimePeriod: nullIfUnset(hostResources.cpuRealtimePeriod),
    cpuRealtimeRuntime: nullIfUnset(hostResources.cpuRealtimeRuntime),
    blockWeight: nullIfUnset(hostResources.blockWeight),
  };
}

/** Adds the limits that can only be set when the container starts. */
function withStartOnlyLimits(
  base: OciResources,
  hostResources: HostResources,
  resolvedDevices: ResolvedDevices | null,
): OciResources {
  const memory = {
    ...(hostResources.memorySwappiness === null
      ? {}
      : { swappiness: hostResources.memorySwappiness }),
    ...(hostResources.oomKillDisable ? { disableOOMKiller: true } : {}),
  };
  const deviceNumbers = (path: string) => {
    const [device] = resolvedDevices?.devices.get(path) ?? [];
    return { major: device?.major ?? 0, minor: device?.minor ?? 0 };
  };
  const throttles = (limits: readonly DeviceLimit[]): readonly OciThrottle[] =>
    limits.map(({ path, value }) => ({ ...deviceNumbers(path), rate: value }));
  const devices = {
    weightDevice: hostResources.blockWeightDevices.map(({ path, value }) => ({
      ...deviceNumbers(path),
      weight: value,
    })),
    throttleReadBpsDevice: throttles(hostResources.blockReadBytes),
    throttleWriteBpsDevice: throttles(hostResources.blockWriteBytes),
    throttleReadIOPSDevice: throttles(hostResources.blockReadOperations),
    throttleWriteIOPSDevice: throttles(hostResources.blockWriteOperations),
  };
  const deviceLimits = Object.fromEntries(
    Object.entries(devices).filter(([, list]) => list.length > 0),
  );
  const blockIO = { ...base.blockIO, ...deviceLimits };
  return {
    ...base,
    ...(Object.keys(memory).length === 0
      ? {}
      : { memory: { ...(base.memory ?? noMemoryLimits), ...memory } }),
    ...(Object.keys(blockIO).length === 0 ? {} : { blockIO }),
  };
}

/** Returns null for 0 and undefined, which both mean that the limit is not set. */
function nullIfUnset(value: number | undefined): number | null {
  return value === undefined || value === 0 ? null : value;
}
