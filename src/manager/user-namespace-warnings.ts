/** Warns about services whose tasks have the host's IDs although a user may expect a user namespace. */

import { getStack } from "../features/access/model/user.ts";
import type { Service, ServiceSpec } from "../model/service.ts";
import {
  describeUserNamespaceSource,
  findNodeProblem,
  getMappingNeed,
  hasUserNamespace,
  readUserNamespaceMode,
  readUserNamespaceSource,
  userNamespaceOfTask,
  userNamespaceWarningPrefix,
  withUserNamespaceSource,
} from "../model/task-user-namespace.ts";
import { listRestrictedSettings } from "../model/user-namespace-conflicts.ts";
import type { View } from "../store/types.ts";
import { meetsConstraints } from "./common/constraints.ts";
import { nodeName } from "./common/lookup.ts";
import { isLive } from "./common/slots.ts";
import {
  findUnappliedPolicy,
  findUserNamespacePolicy,
  readRequirements,
} from "./common/user-namespace-policy.ts";
import { findUserNamespaceRefusal } from "./common/user-namespace-refusal.ts";

/** @limit Services and the swarm: Services that `docker info` names because they lack a user namespace. It counts the others. */
const listedServicesMax = 20;

/** Returns the warnings for a write. `spec` is the stored one, and `before` the one that it replaces. */
export function userNamespaceWarnings(
  view: View,
  spec: ServiceSpec,
  before: ServiceSpec | undefined,
): string[] {
  const unapplied = describeUnapplied(view, spec);
  if (hasUserNamespace(spec.labels)) {
    return [
      ...unapplied,
      ...describeGain(spec, before),
      ...describeNodes(view, spec),
      ...listRestrictedSettings(spec),
    ];
  }
  const isLost =
    hasUserNamespace(before?.labels ?? {}) && readUserNamespaceMode(spec.labels) === "unset";
  const loss = "the service loses its user namespace; to keep it, add the label shoal.userns=on";
  return isLost ? [loss] : unapplied;
}

/** The request itself may change nothing that replaces a task. */
function describeGain({ labels }: ServiceSpec, before: ServiceSpec | undefined): string[] {
  const source = readUserNamespaceSource(labels);
  if (source === null || before === undefined || hasUserNamespace(before.labels)) return [];
  const cause = describeUserNamespaceSource(source);
  return [`the update replaces the tasks to give them a user namespace, because ${cause}`];
}

/** Returns lines for `docker info` about the services that have not followed the swarm's settings yet. */
export function uncoveredServiceWarnings(view: View): string[] {
  const uncovered = [...view.table("services").all()].filter(
    ({ spec }) => findUnappliedPolicy(view, spec.labels) !== null || hasLapsed(view, spec),
  );
  const lines = uncovered
    .slice(0, listedServicesMax)
    .flatMap(({ spec }) => [...describeUnapplied(view, spec), ...describeLapsed(view, spec)]);
  const rest = uncovered.length - lines.length;
  if (rest > 0) lines.push(`${rest} more services have not followed these settings yet`);
  return [...lines, ...describeMistakenRequirements(view)].map(
    (line) => `${userNamespaceWarningPrefix}${line}`,
  );
}

/** A requirement can precede its stack, but the name of a user or a service is probably a mistake. */
function describeMistakenRequirements(view: View): string[] {
  const [cluster] = view.table("clusters").all();
  const { stacks } = readRequirements(cluster?.spec.labels ?? {});
  if (stacks.length === 0) return [];
  const existing = new Set(
    [...view.table("services").all()].map(({ spec }) => getStack(spec.labels)),
  );
  return stacks
    .filter((name) => !existing.has(name))
    .flatMap((name) => {
      const [user] = view.table("users").by("name", name);
      const [service] = view.table("services").by("name", name.toLowerCase());
      const advice = user ? `for the user, write user:${name}` : "name the service's stack instead";
      return user || service ? `the requirement ${name} matches no stack; ${advice}` : [];
    });
}

/** Returns true if the default or the requirement that gave the service its namespace has ended. */
function hasLapsed(view: View, { labels }: ServiceSpec): boolean {
  const source = readUserNamespaceSource(labels);
  if (source === null || source === "expiry") return false;
  return findUserNamespacePolicy(view, getStack(labels)) === null;
}

export function describeLapsed(view: View, spec: ServiceSpec): string[] {
  if (!hasLapsed(view, spec)) return [];
  return [
    `service ${spec.name} loses its user namespace with its next update, because that is no longer a default or a requirement; to keep it, add the label shoal.userns=on`,
  ];
}

export function describeUnapplied(view: View, spec: ServiceSpec): string[] {
  const policy = findUnappliedPolicy(view, spec.labels);
  if (policy === null) return [];
  const [current = null] = view.table("services").by("name", spec.name.toLowerCase());
  const refusal = findUserNamespaceRefusal(view, withUserNamespaceSource(spec, policy), current);
  if (refusal !== null)
    return [`${refusal}; until then, it keeps its IDs, and can only be scaled and restarted`];
  const setting = `the ${policy === "required" ? "requirement" : "default"} of a user namespace`;
  if (current !== null && isMappedEverywhere(view, current)) {
    return [
      `${setting} applies to service ${spec.name} from its next deployment; its tasks need no restart, because they have one already`,
    ];
  }
  const advice = `${setting} does not cover service ${spec.name} yet; deploy it again, or run "shoal service update --force ${spec.name}"`;
  const [restriction] = listRestrictedSettings(spec);
  return [restriction === undefined ? advice : `${advice}, but first note that ${restriction}`];
}

/** Returns true if the service only prefers a user namespace, and no task has had to do without one. */
function isMappedEverywhere(view: View, { id, spec }: Service): boolean {
  if (readUserNamespaceMode(spec.labels) !== "preferred") return false;
  const tasks = [...view.table("tasks").by("service", id)].filter(isLive);
  return tasks.every((task) => userNamespaceOfTask(task)?.kind === "private");
}

function describeNodes(view: View, { labels, task, mode }: ServiceSpec): string[] {
  const need = getMappingNeed(task);
  const nodes = [...view.table("nodes").all()].filter(
    (node) => node.description !== null && meetsConstraints(task.placement, node),
  );
  const [first, ...others] = nodes.filter((node) => findNodeProblem(need, node) !== null);
  if (first === undefined) return [];
  const more = others.length === 0 ? "" : ` and ${others.length} more`;
  const fact = `node ${nodeName(view, first.id)}${more} cannot create a user namespace (${findNodeProblem(need, first)})`;
  if (readUserNamespaceMode(labels) === "preferred") {
    return [
      `${fact}, so a task there has the host's IDs; to use only nodes that can, add the label shoal.userns=on`,
    ];
  }
  const isBlocked = mode.kind.startsWith("global") || others.length + 1 === nodes.length;
  return isBlocked ? [`${fact}, so no task starts there`] : [];
}
