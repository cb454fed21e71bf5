/** Quotas, which limit the total resources of a stack, or of all stacks that match a pattern. */

import { readCanaryPolicy } from "../../../model/canary.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import type { Stored } from "../../../model/stored.ts";
import type { TaskSpec } from "../../../model/task.ts";
import { withLargestCount } from "../../scaling/model/count.ts";

export const quotaResources = ["nanoCpus", "memoryBytes", "tasks"] as const;
export type QuotaResource = (typeof quotaResources)[number];
export type QuotaUsage = Readonly<Record<QuotaResource, number>>;
/** Null means that the resource is not limited. */
export type QuotaLimits = Readonly<Record<QuotaResource, number | null>>;

export interface Quota extends Stored {
  /** The name of a stack, or a pattern that ends in `*`. */
  readonly stack: string;
  readonly limits: QuotaLimits;
}

/** A service as a quota counts it. */
export interface CountedService {
  readonly spec: ServiceSpec;
  /** The earlier task specs with which its replicas may run while canaries hold an update. */
  readonly heldTasks: readonly TaskSpec[];
}

export function isPattern(name: string): boolean {
  return name.endsWith("*");
}

/** Returns true if a stack has the name or matches the pattern `name`. */
export function coversStack(name: string, stack: string): boolean {
  return isPattern(name) ? stack !== "" && stack.startsWith(name.slice(0, -1)) : stack === name;
}

/** Returns true if some stack matches both names, each of which can be a pattern. */
export function overlaps(a: string, b: string): boolean {
  return coversStack(a, b) || coversStack(b, a);
}

/** Returns the amount of a resource that one task uses. */
export function measureTask({ limits, reservations }: TaskSpec, resource: QuotaResource): number {
  if (resource === "tasks") return 1;
  // A reservation above the limit still keeps other stacks from using those resources.
  return Math.max(limits?.[resource] ?? 0, reservations?.[resource] ?? 0);
}

/** Returns the total usage of services: each one's limits multiplied by its number of tasks. */
export function computeUsage(services: Iterable<CountedService>, nodeCount: number): QuotaUsage {
  const usage = { nanoCpus: 0, memoryBytes: 0, tasks: 0 };
  for (const { spec, heldTasks } of services) {
    const [replicas, canaries] = [countReplicas(spec, nodeCount), countCanaries(spec)];
    usage.tasks += replicas + canaries;
    for (const resource of ["nanoCpus", "memoryBytes"] as const) {
      const measure = (task: TaskSpec) => measureTask(task, resource);
      const amount = measure(spec.task);
      const largest = heldTasks.reduce((max, task) => Math.max(max, measure(task)), amount);
      usage[resource] += replicas * largest + canaries * amount;
    }
  }
  return usage;
}

/** Returns the largest number of tasks that a service runs at the same time, apart from rolling updates. */
export function countTasks(spec: ServiceSpec, nodeCount: number): number {
  return countReplicas(spec, nodeCount) + countCanaries(spec);
}

/** Canaries always count, so that the quota has room for them when an update starts. */
function countCanaries(spec: ServiceSpec): number {
  return readCanaryPolicy(withLargestCount(spec))?.count ?? 0;
}

function countReplicas(spec: ServiceSpec, nodeCount: number): number {
  const { mode } = withLargestCount(spec);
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
