/** Limits of a container as the OCI configuration has them, at its start and when they are changed while it runs. */
import type { ResourceChange } from "../../backend/containers.ts";
import type { DeviceLimit, HostResources } from "../../model/host-config.ts";
import { type Limits, memorySwapLimit, requestedSwappiness } from "../../model/resources.ts";
import type { OciSpec, OciThrottle } from "../../wire/oci.ts";
import type { ResolvedDevices } from "./host-resources.ts";

export type OciResources = OciSpec["linux"]["resources"];

/** Length of a scheduling period, in microseconds, as docker's --cpus. */
const cpuPeriodUs = 100_000;
const noMemoryLimits = { limit: null, reservation: null, swap: null };

/** The limits that a container starts with. `host`: a user's container has more of them than a task. */
export function startResourcesOf(
  limits: Limits | null,
  host: HostResources | null,
  parts: ResolvedDevices | null,
): OciResources {
  const memoryBytes = orNull(limits?.memoryBytes);
  const swap = orNull(host?.memorySwapBytes);
  const base = resourcesOf({
    memoryBytes,
    memoryReservationBytes: orNull(host?.memoryReservationBytes),
    // Without an own number, swap may double the memory (moby daemon adaptContainerSettings).
    memorySwapBytes: swap ?? (limits && orNull(memorySwapLimit(limits))),
    nanoCpus: orNull(limits?.nanoCpus),
    cpuShares: orNull(host?.cpuShares),
    cpuQuota: orNull(host?.cpuQuota),
    cpuPeriod: orNull(host?.cpuPeriod),
    cpus: host?.cpusetCpus || null,
    pids: orNull(limits?.pids),
    ...(host === null ? {} : furtherCpu(host)),
  });
  const swappiness = limits && requestedSwappiness(limits);
  const own =
    swappiness === null
      ? base
      : { ...base, memory: { ...(base.memory ?? noMemoryLimits), swappiness } };
  return host === null ? own : withHostOnly(own, host, parts);
}

/** Limits that change, in the words of the OCI configuration; what is null stays as it is. */
export function resourcesOf(change: ResourceChange): OciResources {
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

function furtherCpu(host: HostResources): Partial<ResourceChange> {
  return {
    memoryNodes: host.cpusetMems || null,
    cpuRealtimePeriod: orNull(host.cpuRealtimePeriod),
    cpuRealtimeRuntime: orNull(host.cpuRealtimeRuntime),
    blockWeight: orNull(host.blockWeight),
  };
}

/** Adds what only a start can set. */
function withHostOnly(
  base: OciResources,
  host: HostResources,
  parts: ResolvedDevices | null,
): OciResources {
  const memory = {
    ...(host.memorySwappiness === null ? {} : { swappiness: host.memorySwappiness }),
    ...(host.oomKillDisable ? { disableOOMKiller: true } : {}),
  };
  const numbersOf = (path: string) => {
    const [device] = parts?.devices.get(path) ?? [];
    return { major: device?.major ?? 0, minor: device?.minor ?? 0 };
  };
  const throttles = (limits: readonly DeviceLimit[]): readonly OciThrottle[] =>
    limits.map(({ path, value }) => ({ ...numbersOf(path), rate: value }));
  const devices = {
    weightDevice: host.blockWeightDevices.map(({ path, value }) => ({
      ...numbersOf(path),
      weight: value,
    })),
    throttleReadBpsDevice: throttles(host.blockReadBytes),
    throttleWriteBpsDevice: throttles(host.blockWriteBytes),
    throttleReadIOPSDevice: throttles(host.blockReadOperations),
    throttleWriteIOPSDevice: throttles(host.blockWriteOperations),
  };
  const limited = Object.fromEntries(Object.entries(devices).filter(([, list]) => list.length > 0));
  const blockIO = { ...base.blockIO, ...limited };
  return {
    ...base,
    ...(Object.keys(memory).length === 0
      ? {}
      : { memory: { ...(base.memory ?? noMemoryLimits), ...memory } }),
    ...(Object.keys(blockIO).length === 0 ? {} : { blockIO }),
  };
}

/** 0 and absent say nothing. */
function orNull(value: number | undefined): number | null {
  return value === undefined || value === 0 ? null : value;
}
