/** Sets and removes the quotas of stacks, and enforces them when a service is written. */
import { closestNames } from "../../../lib/edit-distance.ts";
import { failure } from "../../../lib/errors.ts";
import type { Random } from "../../../lib/random.ts";
import { isSameTaskSpec } from "../../../manager/common/dirty.ts";
import { listOneOffTasks } from "../../../manager/one-off/one-off-task.ts";
import { usesCanaryLabels } from "../../../model/canary.ts";
import type { Service, ServiceSpec } from "../../../model/service.ts";
import { isTerminal } from "../../../model/task-state.ts";
import { insertRow, removeRow, updateRow } from "../../../store/actions.ts";
import type { ActionGroup, View } from "../../../store/types.ts";
import {
  type CountedService,
  computeUsage,
  countTasks,
  measureTask,
  type Quota,
  type QuotaLimits,
  type QuotaResource,
  type QuotaUsage,
  quotaResources,
} from "../model/quota.ts";
import { AccessDenied, getStack } from "../model/user.ts";

type ServiceRow = Omit<Service, "meta">;

const noLimits: QuotaLimits = { nanoCpus: null, memoryBytes: null, tasks: null };
const formats: Readonly<Record<QuotaResource, (amount: number) => string>> = {
  nanoCpus: (amount) => `${amount / 1e9} CPUs`,
  memoryBytes: (amount) => `${Number((amount / 1024 ** 2).toFixed(1))} MiB of memory`,
  tasks: (amount) => `${amount} tasks`,
};

/** Returns the actions that set the given limits and keep the others. */
export function setQuota(
  view: View,
  stack: string,
  changed: Partial<QuotaLimits>,
  random: Random,
): ActionGroup {
  if (!/^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,62}$/.test(stack)) {
    throw failure(
      "invalid",
      `invalid stack name ${JSON.stringify(stack)}: a quota applies to one stack, whose name consists of letters, digits and _.-`,
    );
  }
  const amounts = Object.values(changed);
  if (amounts.length === 0 || amounts.some((amount) => amount !== null && !(amount >= 0))) {
    throw failure(
      "invalid",
      `quota of stack ${stack}: specify CPUs, memory or tasks, with values that are not negative`,
    );
  }
  const [quota] = view.table("quotas").by("stack", stack);
  const limits = { ...(quota?.limits ?? noLimits), ...changed };
  return quota === undefined
    ? [insertRow("quotas", { id: random.id(), stack, limits })]
    : [updateRow("quotas", quota, { limits })];
}

/** Returns warnings about a stack's quota: a name that may be misspelled, and a usage above a limit. */
export function listQuotaWarnings(view: View, stack: string): readonly string[] {
  const services = [...view.table("services").all()];
  const known = new Set([
    ...services.flatMap(({ spec }) => getStack(spec.labels) ?? []),
    ...[...view.table("users").all()].flatMap(({ spec }) => spec.stacks),
  ]);
  if (!known.has(stack)) {
    const [similar] = closestNames(
      stack,
      [...known].filter((name) => !name.endsWith("*")),
    );
    const hint = similar === undefined ? "" : ` (did you mean ${similar}?)`;
    return [
      `stack ${stack} has no services${hint}; the quota applies once it is deployed, and \`shoal quota rm ${stack}\` removes it`,
    ];
  }
  const [quota] = view.table("quotas").by("stack", stack);
  const usage = computeStackUsage(view, stack);
  return quotaResources
    .filter((resource) => usage[resource] > (quota?.limits[resource] ?? Number.POSITIVE_INFINITY))
    .map(
      (resource) =>
        `stack ${stack} already uses ${formats[resource](usage[resource])}, which exceeds the quota; no task is stopped`,
    );
}

export function removeQuota(view: View, stack: string): ActionGroup {
  for (const quota of view.table("quotas").by("stack", stack)) return [removeRow("quotas", quota)];
  throw failure("not-found", `stack ${stack} has no quota`);
}

/** Returns what the services of a stack use once their updates have ended. */
export function computeSpecUsage(view: View, stack: string): QuotaUsage {
  return computeUsage(listServices(view, stack).values(), view.table("nodes").size);
}

/** Returns the usage of a stack, including the old tasks that its updates have not replaced yet. */
export function computeStackUsage(view: View, stack: string): QuotaUsage {
  const usage = { ...computeSpecUsage(view, stack) };
  for (const service of view.table("services").by("stack", stack)) {
    for (const resource of quotaResources)
      usage[resource] +=
        measureOldTasks(view, service, resource) + measureRuns(view, service, resource);
  }
  return usage;
}

/** Throws unless the stack has room for one more task of `spec`. */
function reserveRunQuota(view: View, spec: ServiceSpec): ActionGroup {
  const stack = getStack(spec.labels) ?? "";
  const [quota] = view.table("quotas").by("stack", stack);
  if (quota === undefined) return [];
  requireLimits(quota, undefined, spec, view.table("nodes").size);
  const usage = computeStackUsage(view, stack);
  for (const resource of quotaResources) {
    const [limit, format] = [quota.limits[resource], formats[resource]];
    const total = usage[resource] + measureTask(spec.task, resource);
    if (limit === null || total <= limit) continue;
    throw new AccessDenied(
      "forbidden",
      "quota",
      `stack ${stack} would exceed its quota: it would use ${format(total)}, and the quota is ${format(limit)}; use "shoal service exec ${spec.name} COMMAND", or ask an admin to raise it with \`shoal quota set\``,
    );
  }
  return [updateRow("quotas", quota, {})];
}

/** Returns what the tasks of `shoal service run` use. */
function measureRuns(view: View, { id }: Service, resource: QuotaResource): number {
  return listOneOffTasks(view, id, "run")
    .filter(({ desired, status }) => !isTerminal(desired) && !isTerminal(status.state))
    .reduce((sum, { spec }) => sum + measureTask(spec, resource), 0);
}

export function formatAmount(resource: QuotaResource, amount: number): string {
  return formats[resource](amount);
}

/**
 * Throws if the group makes a stack exceed its quota. Returns actions that rewrite the affected
 * quotas, so that two concurrent changes cannot both use the same remainder.
 *
 * The old tasks of unfinished updates count too. A deployment is judged by its end state, so it
 * counts only those of paused updates, and placement/quota-gate.ts delays its new tasks instead.
 */
export function enforceQuotas(view: View, group: ActionGroup, isDeployment = false): ActionGroup {
  if (view.table("quotas").size === 0) return [];
  for (const action of group) {
    if (action.table !== "tasks" || action.kind !== "put" || action.row.oneOff?.kind !== "run")
      continue;
    const service = view.table("services").get(action.row.serviceId);
    // The rest of such a group only wakes the service, whose quota is kept while it sleeps.
    if (service && !view.table("tasks").get(action.row.id))
      return reserveRunQuota(view, service.spec);
  }
  const written = group.flatMap((action) =>
    action.table === "services" && action.kind === "put" ? [action.row] : [],
  );
  const stacks = new Set(written.flatMap(({ spec }) => getStack(spec.labels) ?? []));
  return [...stacks].flatMap((stack) => {
    const [quota] = view.table("quotas").by("stack", stack);
    if (quota === undefined) return [];
    const rows = written.filter(({ spec }) => getStack(spec.labels) === stack);
    const current = new Map(
      [...view.table("services").by("stack", stack)].map((row) => [row.id, row]),
    );
    for (const { id, spec } of rows) {
      requireLimits(quota, current.get(id)?.spec, spec, view.table("nodes").size);
    }
    const { usage, grown } = measureGrowth(view, stack, rows);
    const after = new Map<string, ServiceRow>([
      ...current,
      ...rows.map((row) => [row.id, row] as const),
    ]);
    const unfinished = [...after.values()].filter(({ id, spec, updateStatus, isUpdatePaused }) => {
      // This write begins the update, which is how a service trades large tasks for more small ones.
      if (!isSameTaskSpec(spec.task, (current.get(id)?.spec ?? spec).task)) return false;
      return (
        !isDeployment || isUpdatePaused === true || updateStatus?.state.endsWith("paused") === true
      );
    });
    for (const resource of grown) {
      const limit = quota.limits[resource];
      if (limit === null) continue;
      const old = unfinished
        .map((row) => ({ name: row.spec.name, amount: measureOldTasks(view, row, resource) }))
        .filter(({ amount }) => amount > 0);
      const total = old.reduce((sum, { amount }) => sum + amount, usage[resource]);
      if (total <= limit) continue;
      const format = formats[resource];
      const hasCanaries = [...after.values()].some(({ spec }) => usesCanaryLabels(spec.labels));
      const canaryNote = hasCanaries ? " (canaries count as additional tasks)" : "";
      const advice =
        usage[resource] > limit
          ? "use less"
          : `the old tasks of ${old.map(({ name }) => name).join(", ")} count until they are replaced, so finish that update first`;
      throw new AccessDenied(
        "forbidden",
        "quota",
        `stack ${stack} would exceed its quota: it would use ${format(total)}, and the quota is ${format(limit)}${canaryNote}; ${advice}, or ask an admin to raise it with \`shoal quota set\``,
      );
    }
    return grown.length === 0 ? [] : [updateRow("quotas", quota, {})];
  });
}

/** Returns why the leader must not restore `spec`, because the stack has used its room since, or null. */
export function findQuotaExcess(view: View, service: Service, spec: ServiceSpec): string | null {
  const stack = getStack(spec.labels) ?? "";
  const [quota] = view.table("quotas").by("stack", stack);
  if (quota === undefined) return null;
  const { usage, grown } = measureGrowth(view, stack, [
    { ...service, spec, previousSpec: null, canary: null },
  ]);
  for (const resource of grown) {
    const limit = quota.limits[resource];
    if (limit === null || usage[resource] <= limit) continue;
    return `stack ${stack} would use ${formats[resource](usage[resource])}, and its quota is ${formats[resource](limit)}`;
  }
  return null;
}

/** Returns the usage of a stack after `rows` are written, and the resources of which it then uses more. */
function measureGrowth(view: View, stack: string, rows: readonly ServiceRow[]) {
  const nodeCount = view.table("nodes").size;
  const services = listServices(view, stack);
  const oldUsage = computeUsage(services.values(), nodeCount);
  for (const row of rows) services.set(row.id, toCountedService(view, row));
  const usage = computeUsage(services.values(), nodeCount);
  return {
    usage,
    grown: quotaResources.filter((resource) => usage[resource] > oldUsage[resource]),
  };
}

/** Returns how much more the tasks of a service use than its spec accounts for. */
function measureOldTasks(view: View, service: ServiceRow, resource: QuotaResource): number {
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

/** Rejects a service without a limit, unless it predates the quota and does not grow. */
function requireLimits(
  { stack, limits }: Quota,
  before: ServiceSpec | undefined,
  spec: ServiceSpec,
  nodeCount: number,
): void {
  for (const [resource, name, flag] of [
    ["nanoCpus", "CPU", "--limit-cpu"],
    ["memoryBytes", "memory", "--limit-memory"],
  ] as const) {
    const hasLimit = ({ task }: ServiceSpec) => (task.limits?.[resource] ?? 0) > 0;
    if (limits[resource] === null || hasLimit(spec)) continue;
    const isExempt =
      before !== undefined &&
      !hasLimit(before) &&
      countTasks(spec, nodeCount) <= countTasks(before, nodeCount);
    if (isExempt) continue;
    throw new AccessDenied(
      "forbidden",
      "quota",
      `stack ${stack} has a ${name} quota, so service ${spec.name} needs a ${name} limit; set ${flag}, or deploy.resources.limits in the stack file`,
    );
  }
}

function listServices(view: View, stack: string): Map<string, CountedService> {
  const services = new Map<string, CountedService>();
  for (const service of view.table("services").by("stack", stack)) {
    services.set(service.id, toCountedService(view, service));
  }
  return services;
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
