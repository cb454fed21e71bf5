/**
 * Finds the quotas of a stack, and measures what they cover. A stack's own quota always counts all
 * its services. In that of a pattern, a stack that sleeps counts only those that keep running.
 */
import { listOneOffTasks } from "../../../manager/one-off/one-off-task.ts";
import { usesCanaryLabels } from "../../../model/canary.ts";
import { isJob, type Service } from "../../../model/service.ts";
import { canSleep, isAsleep } from "../../../model/sleep.ts";
import { isTerminal } from "../../../model/task-state.ts";
import type { View } from "../../../store/types.ts";
import {
  type CountedService,
  computeUsage,
  coversStack,
  isPattern,
  measureTask,
  type Quota,
  type QuotaResource,
  type QuotaUsage,
  quotaResources,
} from "../model/quota.ts";
import { getStack } from "../model/user.ts";

export type ServiceRow = Omit<Service, "meta">;

/** Returns the stack's own quota, and then those of the patterns that it matches. */
export function findQuotas(view: View, stack: string): readonly Quota[] {
  if (stack === "") return [];
  return [...view.table("quotas").all()]
    .filter((quota) => coversStack(quota.stack, stack))
    .sort((a, b) => Number(isPattern(a.stack)) - Number(isPattern(b.stack)));
}

/** Returns the services that a quota covers, by their stack. */
export function listCoveredStacks(
  view: View,
  quota: Quota,
): ReadonlyMap<string, readonly Service[]> {
  const table = view.table("services");
  const stacks = new Map<string, Service[]>();
  for (const service of isPattern(quota.stack) ? table.all() : table.by("stack", quota.stack)) {
    const stack = getStack(service.spec.labels) ?? "";
    if (!coversStack(quota.stack, stack)) continue;
    if (stacks.get(stack)?.push(service) === undefined) stacks.set(stack, [service]);
  }
  return stacks;
}

/**
 * Returns the services of one stack that count in a pattern's quota. One service that is awake makes
 * all count, because it may need the others.
 */
export function selectCounted(
  services: readonly Service[],
  sleeps: (service: Service) => boolean,
): readonly Service[] {
  const sleepers = new Set(services.filter(({ spec }) => canSleep(spec.labels)));
  if (sleepers.size === 0 || ![...sleepers].every(sleeps)) return services;
  return services.filter((service) => !sleepers.has(service) && !isJob(service.spec));
}

/** A service whose first release step has failed cannot sleep, but starts nothing until it is deployed again. */
function isDormant(view: View, service: Service): boolean {
  if (isAsleep(service)) return true;
  if (service.release?.phase !== "failed") return false;
  for (const { desired } of view.table("tasks").by("service", service.id)) {
    if (!isTerminal(desired)) return false;
  }
  return true;
}

/** Returns what services use once their updates have ended. */
export function computeSpecUsage(view: View, services: readonly ServiceRow[]): QuotaUsage {
  const counted = services.map((service) => toCountedService(view, service));
  return computeUsage(counted, view.table("nodes").size);
}

/**
 * Returns the usage of a quota, including the old tasks that updates have not replaced yet. The
 * stack `woken` counts even if it sleeps.
 */
export function computeQuotaUsage(
  view: View,
  quota: Quota,
  woken: string = quota.stack,
): QuotaUsage {
  const stacks = [...listCoveredStacks(view, quota)];
  const counted = stacks.flatMap(([stack, all]) =>
    stack === woken ? all : selectCounted(all, (one) => isDormant(view, one)),
  );
  const usage = { ...computeSpecUsage(view, counted) };
  for (const service of stacks.flatMap(([, all]) => all)) {
    for (const resource of quotaResources)
      usage[resource] +=
        measureOldTasks(view, service, resource) + measureRuns(view, service, resource);
  }
  return usage;
}

/**
 * Returns the resources of which a stack uses more after `rows` are written, and the usage of the
 * quota then. Waking is no growth, because quota-gate.ts delays it.
 */
export function measureGrowth(
  view: View,
  quota: Quota,
  stack: string,
  rows: readonly ServiceRow[],
): { readonly usage: QuotaUsage; readonly grown: readonly QuotaResource[] } {
  const before = [...view.table("services").by("stack", stack)];
  const after = [...new Map([...before, ...rows].map((row) => [row.id, row])).values()];
  const [oldUsage, usage] = [computeSpecUsage(view, before), computeSpecUsage(view, after)];
  const grown = quotaResources.filter((resource) => usage[resource] > oldUsage[resource]);
  if (grown.length === 0 || !isPattern(quota.stack)) return { usage, grown };
  const others = [...listCoveredStacks(view, quota)].flatMap(([other, services]) =>
    other === stack ? [] : selectCounted(services, (one) => isDormant(view, one)),
  );
  return { usage: computeSpecUsage(view, [...after, ...others]), grown };
}

/** Returns how much more the tasks of a service use than its spec accounts for. */
export function measureOldTasks(view: View, service: ServiceRow, resource: QuotaResource): number {
  const { spec, heldTasks } = toCountedService(view, service);
  if (resource === "tasks" || heldTasks.length > 0) return 0;
  const counted = measureTask(spec.task, resource);
  let excess = 0;
  for (const task of view.table("tasks").by("service", service.id)) {
    if (isTerminal(task.desired) || isTerminal(task.status.state)) continue;
    excess += Math.max(0, measureTask(task.spec, resource) - counted);
  }
  return excess;
}

/** Returns what the tasks of `shoal service run` use. */
function measureRuns(view: View, { id }: Service, resource: QuotaResource): number {
  return listOneOffTasks(view, id, "run")
    .filter(({ desired, status }) => !isTerminal(desired) && !isTerminal(status.state))
    .reduce((sum, { spec }) => sum + measureTask(spec, resource), 0);
}

/** While canaries hold an update, scaling adds tasks with the old spec, and an abort restores it. */
function toCountedService(view: View, service: ServiceRow): CountedService {
  const { id, spec, previousSpec, updateStatus, canary = null } = service;
  if (canary === null && !usesCanaryLabels(spec.labels)) return { spec, heldTasks: [] };
  const heldTasks = [...view.table("tasks").by("service", id)]
    .filter(({ desired }) => !isTerminal(desired))
    .map((task) => task.spec);
  if (canary !== null) heldTasks.push(canary.stableSpec.task);
  // The leader has not begun the update yet, and the rehearsal of a deployment has no tasks.
  else if (updateStatus === null && previousSpec !== null) {
    heldTasks.push(previousSpec.task, (view.table("services").get(id) ?? service).spec.task);
  }
  return { spec, heldTasks };
}
