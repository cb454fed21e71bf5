/** Decides whether a service can have the user namespace that its spec or an admin asks for. */

import { getStack } from "../../features/access/model/user.ts";
import { isSticky } from "../../model/placement-labels.ts";
import { isJob, type Service, type ServiceSpec } from "../../model/service.ts";
import { isAsleep } from "../../model/sleep.ts";
import {
  describeUserNamespaceSource,
  findMandatoryNeed,
  findNodeProblem,
  hasUserNamespace,
  readUserNamespaceMode,
  readUserNamespaceSource,
  withUserNamespaceSource,
} from "../../model/task-user-namespace.ts";
import { findHostSetting } from "../../model/user-namespace-conflicts.ts";
import type { View } from "../../store/types.ts";
import { meetsConstraints } from "./constraints.ts";
import { dataLocation } from "./data-location.ts";
import { nodeName } from "./lookup.ts";
import { isLive } from "./slots.ts";
import { findVolumeNodeId } from "./task-volumes.ts";
import { findUserNamespacePolicy, lacksRequiredUserNamespace } from "./user-namespace-policy.ts";

/** Returns why `spec` must not replace that of `current`, with the remedy, or null. */
export function findUserNamespaceRefusal(
  view: View,
  spec: ServiceSpec,
  current: Service | null,
): string | null {
  const { name, labels } = spec;
  const isRequired = findUserNamespacePolicy(view, getStack(labels)) === "required";
  if (isRequired && readUserNamespaceMode(labels) === "off") {
    return `service ${name} cannot have the host's IDs, because an admin requires a user namespace in its stack; remove shoal.userns=off or "userns_mode: host"`;
  }
  if (!hasUserNamespace(labels)) return null;
  const conflict = findHostSetting(spec);
  const problem = conflict
    ? `${conflict.setting} needs the host's IDs; ${conflict.remedy}`
    : current && findStrandedTask(view, spec, current);
  if (problem === null) return null;
  const alternative = isRequired
    ? "deploy the service in a stack without that requirement"
    : "give the service the label shoal.userns=off";
  const cause = describeUserNamespaceSource(
    isRequired ? "required" : readUserNamespaceSource(labels),
  );
  return `service ${name} would get a user namespace because ${cause}, but ${problem}, or ${alternative}`;
}

/** Returns the spec with the user namespace that an admin requires, whether or not it can have one. */
export function withRequirement(view: View, spec: ServiceSpec): ServiceSpec {
  return lacksRequiredUserNamespace(view, spec.labels)
    ? withUserNamespaceSource(spec, "required")
    : spec;
}

/** Returns the service's spec, with the user namespace that an admin requires if it can have one. */
export function tryRequirement(view: View, service: Service): ServiceSpec {
  const spec = withRequirement(view, service.spec);
  const isRefused = spec !== service.spec && findUserNamespaceRefusal(view, spec, service) !== null;
  return isRefused ? service.spec : spec;
}

/** An update must not stop a task whose replacement could run nowhere, or only without its data. */
function findStrandedTask(view: View, spec: ServiceSpec, current: Service): string | null {
  const need = findMandatoryNeed(spec.labels, spec.task);
  if (isJob(spec) || need === findMandatoryNeed(current.spec.labels, current.spec.task))
    return null;
  const nodes = [...view.table("nodes").all()].filter((node) =>
    meetsConstraints(spec.task.placement, node),
  );
  const problems = new Map(nodes.map((node) => [node.id, findNodeProblem(need, node)]));
  const hasAlternative = nodes.some(
    ({ id, state, spec: { availability } }) =>
      state !== "down" && availability === "active" && problems.get(id) === null,
  );
  const next = { ...current, spec };
  for (const task of view.table("tasks").by("service", current.id)) {
    const { nodeId, slot } = task;
    const problem = problems.get(nodeId ?? "");
    if (nodeId === null || problem == null) continue;
    if (!isLive(task) && !(task.stopReason === "sleep" && isAsleep(current))) continue;
    const describe = (tie: string) =>
      `node ${nodeName(view, nodeId)} cannot create one (${problem}), and ${tie}; follow the advice of "shoal doctor" on that node`;
    if (slot === 0 || isSticky(spec)) return describe("its task cannot move to another node");
    const dataNodeId = findVolumeNodeId(next, slot, view) ?? dataLocation(next, slot, view)?.nodeId;
    if (dataNodeId === nodeId) return describe("it has the service's volumes");
    if (!hasAlternative)
      return describe("no other node that meets the service's constraints can take its task");
  }
  return null;
}
