/** Quotas, which limit the total resources that the services of a stack may use. */
import type { ServiceSpec } from "./service.ts";
import type { Stored } from "./stored.ts";

export const quotaResources = ["nanoCpus", "memoryBytes", "tasks"] as const;
export type QuotaResource = (typeof quotaResources)[number];
export type QuotaUsage = Readonly<Record<QuotaResource, number>>;
/** Null means that the resource is not limited. */
export type QuotaLimits = Readonly<Record<QuotaResource, number | null>>;

export interface Quota extends Stored {
  readonly stack: string;
  readonly limits: QuotaLimits;
}

/** Returns the total usage of services: each one's limits multiplied by its number of tasks. */
export function computeUsage(specs: Iterable<ServiceSpec>, nodeCount: number): QuotaUsage {
  const usage = { nanoCpus: 0, memoryBytes: 0, tasks: 0 };
  for (const spec of specs) {
    const tasks = countTasks(spec, nodeCount);
    const { limits, reservations } = spec.task;
    usage.tasks += tasks;
    // A reservation above the limit still keeps other stacks from using those resources.
    for (const resource of ["nanoCpus", "memoryBytes"] as const) {
      usage[resource] += tasks * Math.max(limits?.[resource] ?? 0, reservations?.[resource] ?? 0);
    }
  }
  return usage;
}

/** Returns the largest number of tasks that a service runs at the same time, apart from updates. */
export function countTasks({ mode }: ServiceSpec, nodeCount: number): number {
  switch (mode.kind) {
    case "replicated":
      return mode.replicas;
    case "replicated-job":
      return Math.min(mode.maxConcurrent || mode.totalCompletions, mode.totalCompletions);
    case "global":
    case "global-job":
      return nodeCount;
  }
}
