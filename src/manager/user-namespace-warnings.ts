/** Warns about services whose tasks have the host's IDs although a user may expect a user namespace. */

import { getStack } from "../features/access/model/user.ts";
import type { ServiceSpec } from "../model/service.ts";
import {
  findNodeProblem,
  getMappingNeed,
  hasUserNamespace,
  readUserNamespaceMode,
  userNamespaceWarningPrefix,
  withUserNamespaceSource,
} from "../model/task-user-namespace.ts";
import { listRestrictedSettings } from "../model/user-namespace-conflicts.ts";
import type { View } from "../store/types.ts";
import { meetsConstraints } from "./common/constraints.ts";
import { nodeName } from "./common/lookup.ts";
import {
  adviseOnUnappliedPolicy,
  findUnappliedPolicy,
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
    return [...unapplied, ...describeNodes(view, spec), ...listRestrictedSettings(spec)];
  }
  const isLost =
    hasUserNamespace(before?.labels ?? {}) && readUserNamespaceMode(spec.labels) === "unset";
  const loss = "the service loses its user namespace; to keep it, add the label shoal.userns=on";
  return isLost ? [loss] : unapplied;
}

/** Returns lines for `docker info` about the services that a default or a requirement does not cover yet. */
export function uncoveredServiceWarnings(view: View): string[] {
  const uncovered = [...view.table("services").all()].filter(
    ({ spec }) => findUnappliedPolicy(view, spec.labels) !== null,
  );
  const lines = uncovered
    .slice(0, listedServicesMax)
    .flatMap(({ spec }) => describeUnapplied(view, spec));
  const rest = uncovered.length - lines.length;
  if (rest > 0) lines.push(`${rest} more services are not covered yet`);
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

export function describeUnapplied(view: View, spec: ServiceSpec): string[] {
  const policy = findUnappliedPolicy(view, spec.labels);
  if (policy === null) return [];
  const [current = null] = view.table("services").by("name", spec.name.toLowerCase());
  const refusal = findUserNamespaceRefusal(view, withUserNamespaceSource(spec, policy), current);
  return [
    refusal === null
      ? adviseOnUnappliedPolicy(policy, spec.name)
      : `service ${spec.name} keeps its IDs, and can be scaled and restarted, but other updates are refused: ${refusal}`,
  ];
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
