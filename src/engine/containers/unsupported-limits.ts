/** Discards the limits for which the host has no cgroup controller, with dockerd's warnings. */
import type { ResourceChange } from "../../backend/containers.ts";
import { failure } from "../../lib/errors.ts";
import type { CgroupSupport } from "../../model/cgroup-support.ts";
import type { HostResources } from "../../model/host-config.ts";
import type { Limits } from "../../model/resources.ts";

const formatWarning = (feature: string, result: string) =>
  `Your kernel does not support ${feature} or the cgroup is not mounted. ${result}.`;

const messages = {
  memory: formatWarning("memory limit capabilities", "Limitation discarded"),
  swap: formatWarning("swap limit capabilities", "Memory limited without swap"),
  swappiness: formatWarning("memory swappiness capabilities", "Memory swappiness discarded"),
  reservation: formatWarning("memory soft limit capabilities", "Limitation discarded"),
  oomKill: "Your kernel does not support OomKillDisable. OomKillDisable discarded.",
  pids: formatWarning("PIDs limit capabilities", "PIDs limit discarded"),
  shares: formatWarning("CPU shares", "Shares discarded"),
  quota: "Your kernel does not support CPU CFS scheduler. CPU period/quota discarded.",
  cpuset: formatWarning("cpuset", "Cpuset discarded"),
};

/**
 * A rule consists of a warning, whether it applies to the request, and the values that replace the
 * requested ones if it does.
 */
type Rule<T> = readonly [warning: string, applies: boolean, replacement: Partial<T>];

export interface SupportedLimits<R> {
  readonly limits: Limits;
  readonly resources: R;
  readonly warnings: readonly string[];
}

/**
 * Returns the limits that the host supports, with a warning for each discarded one. `resources` is
 * null for a task, which has only `limits`.
 */
export function supportedLimits<R extends HostResources | null>(
  limits: Limits,
  resources: R,
  cgroupSupport: CgroupSupport,
): SupportedLimits<R> {
  const hasMemory = limits.memoryBytes > 0;
  const limitsSwap = hasMemory && limits.swapBytes !== -1 && resources?.memorySwapBytes !== -1;
  const dropsSwap = cgroupSupport.memory && !cgroupSupport.swap && limitsSwap;
  const commonResult = applyRules<Limits>(limits, [
    [messages.memory, !cgroupSupport.memory && hasMemory, { memoryBytes: 0, swapBytes: 0 }],
    [messages.swap, dropsSwap, { swapBytes: -1 }],
    [
      messages.swappiness,
      !cgroupSupport.memory && (limits.swappiness ?? -1) >= 0,
      { swappiness: -1 },
    ],
    [messages.pids, !cgroupSupport.pids && limits.pids > 0, { pids: 0 }],
    [messages.quota, !cgroupSupport.cpuQuota && limits.nanoCpus > 0, { nanoCpus: 0 }],
  ]);
  if (resources === null)
    return { limits: commonResult.value, resources, warnings: commonResult.warnings };
  const { memorySwapBytes, memorySwappiness, memoryReservationBytes, oomKillDisable } = resources;
  const { cpuShares, cpuPeriod, cpuQuota, cpusetCpus, cpusetMems } = resources;
  const lacksMemoryController = !cgroupSupport.memory;
  const hostResult = applyRules<HostResources>(resources, [
    [messages.memory, lacksMemoryController && memorySwapBytes !== 0, { memorySwapBytes: 0 }],
    [messages.swap, dropsSwap, { memorySwapBytes: -1 }],
    [
      messages.swappiness,
      lacksMemoryController && memorySwappiness !== null,
      { memorySwappiness: null },
    ],
    [
      messages.reservation,
      lacksMemoryController && memoryReservationBytes !== 0,
      { memoryReservationBytes: 0 },
    ],
    [messages.oomKill, lacksMemoryController && oomKillDisable, { oomKillDisable: false }],
    [messages.shares, !cgroupSupport.cpuShares && cpuShares !== 0, { cpuShares: 0 }],
    [
      messages.quota,
      !cgroupSupport.cpuQuota && (cpuPeriod !== 0 || cpuQuota !== 0),
      { cpuPeriod: 0, cpuQuota: 0 },
    ],
    [
      messages.cpuset,
      !cgroupSupport.cpuset && (cpusetCpus !== "" || cpusetMems !== ""),
      { cpusetCpus: "", cpusetMems: "" },
    ],
  ]);
  return {
    limits: commonResult.value,
    resources: { ...resources, ...hostResult.value },
    warnings: [...new Set([...commonResult.warnings, ...hostResult.warnings])],
  };
}

/** Like `supportedLimits`, but for `docker update`, where null leaves a limit unchanged. */
export function supportedChange(
  change: ResourceChange,
  cgroupSupport: CgroupSupport,
): { readonly value: ResourceChange; readonly warnings: readonly string[] } {
  const changesAny = (...fields: (keyof ResourceChange)[]) =>
    fields.some((field) => (change[field] ?? null) !== null);
  const setsMemory = changesAny("memoryBytes", "memorySwapBytes");
  return applyRules<ResourceChange>(change, [
    [
      messages.memory,
      !cgroupSupport.memory && setsMemory,
      { memoryBytes: null, memorySwapBytes: null },
    ],
    [
      messages.swap,
      cgroupSupport.memory && !cgroupSupport.swap && setsMemory && change.memorySwapBytes !== -1,
      { memorySwapBytes: -1 },
    ],
    [
      messages.reservation,
      !cgroupSupport.memory && changesAny("memoryReservationBytes"),
      { memoryReservationBytes: null },
    ],
    [messages.pids, !cgroupSupport.pids && changesAny("pids"), { pids: null }],
    [messages.shares, !cgroupSupport.cpuShares && changesAny("cpuShares"), { cpuShares: null }],
    [
      messages.quota,
      !cgroupSupport.cpuQuota && changesAny("cpuPeriod", "cpuQuota"),
      { cpuPeriod: null, cpuQuota: null },
    ],
    [
      messages.cpuset,
      !cgroupSupport.cpuset && changesAny("cpus", "memoryNodes"),
      { cpus: null, memoryNodes: null },
    ],
  ]);
}

/** dockerd refuses `--cpus` in a create or update request instead of discarding it. */
export function checkNanoCpus(nanoCpus: number | null, cgroupSupport: CgroupSupport): void {
  if (cgroupSupport.cpuQuota || (nanoCpus ?? 0) <= 0) return;
  throw failure(
    "invalid",
    "NanoCPUs can not be set, as your kernel does not support CPU CFS scheduler or the cgroup is not mounted",
  );
}

function applyRules<T extends object>(
  requested: T,
  rules: readonly Rule<T>[],
): { readonly value: T; readonly warnings: readonly string[] } {
  const applied = rules.filter(([, applies]) => applies);
  return {
    value: Object.assign({}, requested, ...applied.map(([, , replacement]) => replacement)),
    warnings: applied.map(([warning]) => warning),
  };
}
