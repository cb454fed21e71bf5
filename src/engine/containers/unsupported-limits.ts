/** Discards the limits for which the host has no cgroup controller, with dockerd's warnings. */
import type { ResourceChange } from "../../backend/containers.ts";
import { failure } from "../../lib/errors.ts";
import type { CgroupSupport } from "../../model/cgroup-support.ts";
import type { HostResources } from "../../model/host-config.ts";
import type { Limits } from "../../model/resources.ts";

const unsupported = (feature: string, result: string) =>
  `Your kernel does not support ${feature} or the cgroup is not mounted. ${result}.`;

const messages = {
  memory: unsupported("memory limit capabilities", "Limitation discarded"),
  swap: unsupported("swap limit capabilities", "Memory limited without swap"),
  swappiness: unsupported("memory swappiness capabilities", "Memory swappiness discarded"),
  reservation: unsupported("memory soft limit capabilities", "Limitation discarded"),
  oomKill: "Your kernel does not support OomKillDisable. OomKillDisable discarded.",
  pids: unsupported("PIDs limit capabilities", "PIDs limit discarded"),
  shares: unsupported("CPU shares", "Shares discarded"),
  quota: "Your kernel does not support CPU CFS scheduler. CPU period/quota discarded.",
  cpuset: unsupported("cpuset", "Cpuset discarded"),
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
  support: CgroupSupport,
): SupportedLimits<R> {
  const hasMemory = limits.memoryBytes > 0;
  const limitsSwap = hasMemory && limits.swapBytes !== -1 && resources?.memorySwapBytes !== -1;
  const dropsSwap = support.memory && !support.swap && limitsSwap;
  const common = applyRules<Limits>(limits, [
    [messages.memory, !support.memory && hasMemory, { memoryBytes: 0, swapBytes: 0 }],
    [messages.swap, dropsSwap, { swapBytes: -1 }],
    [messages.swappiness, !support.memory && (limits.swappiness ?? -1) >= 0, { swappiness: -1 }],
    [messages.pids, !support.pids && limits.pids > 0, { pids: 0 }],
    [messages.quota, !support.cpuQuota && limits.nanoCpus > 0, { nanoCpus: 0 }],
  ]);
  if (resources === null) return { limits: common.value, resources, warnings: common.warnings };
  const { memorySwapBytes, memorySwappiness, memoryReservationBytes, oomKillDisable } = resources;
  const { cpuShares, cpuPeriod, cpuQuota, cpusetCpus, cpusetMems } = resources;
  const noMemory = !support.memory;
  const host = applyRules<HostResources>(resources, [
    [messages.memory, noMemory && memorySwapBytes !== 0, { memorySwapBytes: 0 }],
    [messages.swap, dropsSwap, { memorySwapBytes: -1 }],
    [messages.swappiness, noMemory && memorySwappiness !== null, { memorySwappiness: null }],
    [messages.reservation, noMemory && memoryReservationBytes !== 0, { memoryReservationBytes: 0 }],
    [messages.oomKill, noMemory && oomKillDisable, { oomKillDisable: false }],
    [messages.shares, !support.cpuShares && cpuShares !== 0, { cpuShares: 0 }],
    [
      messages.quota,
      !support.cpuQuota && (cpuPeriod !== 0 || cpuQuota !== 0),
      { cpuPeriod: 0, cpuQuota: 0 },
    ],
    [
      messages.cpuset,
      !support.cpuset && (cpusetCpus !== "" || cpusetMems !== ""),
      { cpusetCpus: "", cpusetMems: "" },
    ],
  ]);
  return {
    limits: common.value,
    resources: { ...resources, ...host.value },
    warnings: [...new Set([...common.warnings, ...host.warnings])],
  };
}

/** Like `supportedLimits`, but for `docker update`, where null leaves a limit unchanged. */
export function supportedChange(
  change: ResourceChange,
  support: CgroupSupport,
): { readonly value: ResourceChange; readonly warnings: readonly string[] } {
  const changesAny = (...fields: (keyof ResourceChange)[]) =>
    fields.some((field) => (change[field] ?? null) !== null);
  const setsMemory = changesAny("memoryBytes", "memorySwapBytes");
  return applyRules<ResourceChange>(change, [
    [messages.memory, !support.memory && setsMemory, { memoryBytes: null, memorySwapBytes: null }],
    [
      messages.swap,
      support.memory && !support.swap && setsMemory && change.memorySwapBytes !== -1,
      { memorySwapBytes: -1 },
    ],
    [
      messages.reservation,
      !support.memory && changesAny("memoryReservationBytes"),
      { memoryReservationBytes: null },
    ],
    [messages.pids, !support.pids && changesAny("pids"), { pids: null }],
    [messages.shares, !support.cpuShares && changesAny("cpuShares"), { cpuShares: null }],
    [
      messages.quota,
      !support.cpuQuota && changesAny("cpuPeriod", "cpuQuota"),
      { cpuPeriod: null, cpuQuota: null },
    ],
    [
      messages.cpuset,
      !support.cpuset && changesAny("cpus", "memoryNodes"),
      { cpus: null, memoryNodes: null },
    ],
  ]);
}

/** dockerd refuses `--cpus` in a create or update request instead of discarding it. */
export function checkNanoCpus(nanoCpus: number | null, support: CgroupSupport): void {
  if (support.cpuQuota || (nanoCpus ?? 0) <= 0) return;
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
