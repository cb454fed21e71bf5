/** Sets and removes the quotas of stacks, and enforces them when a service is written. */

import { command, type Message, say } from "../../../lib/advice.ts";
import { closestNames } from "../../../lib/edit-distance.ts";
import { failure } from "../../../lib/errors.ts";
import type { Random } from "../../../lib/random.ts";
import { shellQuote } from "../../../lib/shell-quote.ts";
import { isSameTaskSpec } from "../../../manager/common/dirty.ts";
import { requireLevel } from "../../../manager/common/feature-levels.ts";
import { usesCanaryLabels } from "../../../model/canary.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import type { Service, ServiceSpec } from "../../../model/service.ts";
import { insertRow, removeRow, updateRow } from "../../../store/actions.ts";
import type { ActionGroup, View } from "../../../store/types.ts";
import {
  countTasks,
  isPattern,
  measureTask,
  overlaps,
  type Quota,
  type QuotaLimits,
  type QuotaResource,
  quotaResources,
} from "../model/quota.ts";
import { AccessDenied, getStack } from "../model/user.ts";
import {
  computeQuotaUsage,
  findQuotas,
  measureGrowth,
  measureOldTasks,
  type ServiceRow,
} from "./quota-usage.ts";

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
  if (!/^([a-zA-Z0-9][a-zA-Z0-9_.-]{0,62}\*?|\*)$/.test(stack)) {
    throw failure(
      "invalid",
      `invalid stack name ${JSON.stringify(stack)}: expected letters, digits and _.-, optionally followed by *`,
    );
  }
  if (isPattern(stack)) requireLevel(view, featureLevels.previews, "quotas for a pattern");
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

/** Returns warnings about a quota: a name that may be misspelled, and a usage above a limit. */
export function listQuotaWarnings(view: View, stack: string): readonly string[] {
  const services = [...view.table("services").all()];
  const known = new Set([
    ...services.flatMap(({ spec }) => getStack(spec.labels) ?? []),
    ...[...view.table("users").all()].flatMap(({ spec }) => spec.stacks),
  ]);
  const removal = `\`shoal quota rm ${shellQuote(stack)}\` removes it`;
  if (isPattern(stack) && ![...known].some((name) => overlaps(stack, name))) {
    return [`no stack matches ${stack}; the quota applies once one is deployed, and ${removal}`];
  }
  if (!isPattern(stack) && !known.has(stack)) {
    const [similar] = closestNames(
      stack,
      [...known].filter((name) => !isPattern(name)),
    );
    const hint = similar === undefined ? "" : ` (did you mean ${similar}?)`;
    return [
      `stack ${stack} has no services${hint}; the quota applies once it is deployed, and ${removal}`,
    ];
  }
  const subject = isPattern(stack)
    ? `the stacks ${stack} already use`
    : `stack ${stack} already uses`;
  return [...view.table("quotas").by("stack", stack)].flatMap((quota) => {
    const usage = computeQuotaUsage(view, quota);
    return quotaResources
      .filter((resource) => usage[resource] > (quota.limits[resource] ?? Number.POSITIVE_INFINITY))
      .map(
        (resource) =>
          `${subject} ${formats[resource](usage[resource])}, which exceeds the quota; no task is stopped`,
      );
  });
}

export function removeQuota(view: View, stack: string): ActionGroup {
  for (const quota of view.table("quotas").by("stack", stack)) return [removeRow("quotas", quota)];
  throw failure("not-found", `${isPattern(stack) ? "the pattern" : "stack"} ${stack} has no quota`);
}

/** Throws unless the quotas of the service's stack have room for one more task of `spec`. */
function reserveRunQuota(view: View, spec: ServiceSpec): ActionGroup {
  const stack = getStack(spec.labels) ?? "";
  return findQuotas(view, stack).map((quota) => {
    requireLimits(quota, undefined, spec, view.table("nodes").size);
    const usage = computeQuotaUsage(view, quota, stack);
    for (const resource of quotaResources) {
      const total = usage[resource] + measureTask(spec.task, resource);
      if (total <= (quota.limits[resource] ?? total)) continue;
      throw refusal(
        quota,
        stack,
        resource,
        total,
        say`; use ${command("service exec", spec.name, { rest: [{ placeholder: "COMMAND" }] })}`,
      );
    }
    return updateRow("quotas", quota, {});
  });
}

/** The text has only sums, because a pattern can cover stacks that the user cannot see. */
function refusal(
  { stack: name, limits }: Quota,
  stack: string,
  resource: QuotaResource,
  total: number,
  advice: Message,
): AccessDenied {
  const format = formats[resource];
  const excess = isPattern(name)
    ? `the quota of ${name}: its stacks that are awake would use`
    : "its quota: it would use";
  return new AccessDenied(
    "forbidden",
    "quota",
    say`stack ${stack} would exceed ${excess} ${format(total)}, and the quota is ${format(limits[resource] ?? 0)}${advice}, or ask an admin to raise it with ${command("quota set", name, { flags: [{ placeholder: "OPTIONS" }] })}`,
  );
}

export function formatAmount(resource: QuotaResource, amount: number): string {
  return formats[resource](amount);
}

/**
 * Throws if the group makes a stack exceed one of its quotas. Returns actions that rewrite the
 * affected quotas, so that two concurrent changes cannot both use the same remainder.
 *
 * The old tasks of unfinished updates count too. A deployment is judged by its end state, so it
 * counts only those of paused updates, and quota-gate.ts delays its new tasks instead.
 */
export function enforceQuotas(view: View, group: ActionGroup, isDeployment = false): ActionGroup {
  if (view.table("quotas").size === 0) return [];
  for (const action of group) {
    if (action.table !== "tasks" || action.kind !== "put" || action.row.oneOff?.kind !== "run")
      continue;
    const service = view.table("services").get(action.row.serviceId);
    // The rest of such a group only wakes services, which count as awake here.
    if (service && !view.table("tasks").get(action.row.id))
      return reserveRunQuota(view, service.spec);
  }
  const written = group.flatMap((action) =>
    action.table === "services" && action.kind === "put" ? [action.row] : [],
  );
  const stacks = new Set(written.flatMap(({ spec }) => getStack(spec.labels) ?? []));
  const affected = [...stacks].flatMap((stack) => {
    const rows = written.filter(({ spec }) => getStack(spec.labels) === stack);
    return findQuotas(view, stack).filter((quota) =>
      checkGrowth(view, quota, stack, rows, isDeployment),
    );
  });
  return [...new Set(affected)].map((quota) => updateRow("quotas", quota, {}));
}

/** Throws if the rows of one stack exceed the quota. Returns true if they use more of it. */
function checkGrowth(
  view: View,
  quota: Quota,
  stack: string,
  rows: readonly ServiceRow[],
  isDeployment: boolean,
): boolean {
  const current = new Map(
    [...view.table("services").by("stack", stack)].map((row) => [row.id, row]),
  );
  for (const { id, spec } of rows) {
    requireLimits(quota, current.get(id)?.spec, spec, view.table("nodes").size);
  }
  const { usage, grown } = measureGrowth(view, quota, stack, rows);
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
    const hasCanaries = [...after.values()].some(({ spec }) => usesCanaryLabels(spec.labels));
    const canaryNote = hasCanaries ? " (canaries count as additional tasks)" : "";
    const advice =
      usage[resource] > limit
        ? "use less"
        : `the old tasks of ${old.map(({ name }) => name).join(", ")} count until they are replaced, so finish that update first`;
    throw refusal(quota, stack, resource, total, `${canaryNote}; ${advice}`);
  }
  return grown.length > 0;
}

/** Returns why the leader must not restore `spec`, because the stack has used its room since, or null. */
export function findQuotaExcess(view: View, service: Service, spec: ServiceSpec): string | null {
  const stack = getStack(spec.labels) ?? "";
  const restored = { ...service, spec, previousSpec: null, canary: null };
  for (const quota of findQuotas(view, stack)) {
    const { usage, grown } = measureGrowth(view, quota, stack, [restored]);
    for (const resource of grown) {
      const [limit, format] = [quota.limits[resource], formats[resource]];
      if (limit === null || usage[resource] <= limit) continue;
      return isPattern(quota.stack)
        ? `the stacks ${quota.stack} would use ${format(usage[resource])}, and their quota is ${format(limit)}`
        : `stack ${stack} would use ${format(usage[resource])}, and its quota is ${format(limit)}`;
    }
  }
  return null;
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
      `${isPattern(stack) ? `the stacks ${stack} have` : `stack ${stack} has`} a ${name} quota, so service ${spec.name} needs a ${name} limit; set ${flag}, or deploy.resources.limits in the stack file`,
    );
  }
}
