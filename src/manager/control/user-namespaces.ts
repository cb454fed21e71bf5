/**
 * Records the swarm's default and requirements for user namespaces in each spec that is written. A
 * change of those settings therefore replaces no task, and each service follows with its next update.
 */

import { getStack } from "../../features/access/model/user.ts";
import { command, say } from "../../lib/advice.ts";
import { isDeepEqual } from "../../lib/deep-equal.ts";
import { failure } from "../../lib/errors.ts";
import { usedLabels } from "../../model/label-effects.ts";
import { findIntendedLabels } from "../../model/label-warnings.ts";
import { readLabel, shoalLabels } from "../../model/labels.ts";
import type { Service, ServiceSpec } from "../../model/service.ts";
import type { Labels } from "../../model/stored.ts";
import {
  readUserNamespaceMode,
  readUserNamespaceSource,
  type UserNamespaceSource,
  userNamespaceKey,
  withUserNamespaceSource,
} from "../../model/task-user-namespace.ts";
import { findHostSetting } from "../../model/user-namespace-conflicts.ts";
import type { View } from "../../store/types.ts";
import { requireLabelSupport } from "../common/feature-levels.ts";
import { findUserNamespacePolicy, readRequirements } from "../common/user-namespace-policy.ts";
import { findUserNamespaceRefusal, withRequirement } from "../common/user-namespace-refusal.ts";
import { differsOnlyInScale, isSameVersion, isUnaccepted, isUpdating } from "./rollback-target.ts";

/**
 * Returns the spec to store for a create or an update, or throws if it conflicts with its user
 * namespace. Scaling leaves a service as it is, and so does a restart that would be refused.
 */
export function decideUserNamespace(
  view: View,
  requested: ServiceSpec,
  current: Service | null,
  isDeployment = false,
): ServiceSpec {
  const source = current && readUserNamespaceSource(current.spec.labels);
  const spec = withUserNamespaceSource(requested, selectSource(view, requested, source));
  refuseIneffectiveLabel(spec, current);
  const refusal = findUserNamespaceRefusal(view, spec, current);
  if (refusal === null && readUserNamespaceSource(spec.labels) === source) return spec;
  const kept = withUserNamespaceSource(requested, source);
  if (current !== null && onlyScalesOrRestarts(kept, current.spec)) {
    const isScaling = !isDeployment && !isDeepEqual(kept.mode, current.spec.mode);
    if (isScaling || refusal !== null) return kept;
  }
  if (refusal !== null) throw failure("invalid", refusal);
  return spec;
}

/**
 * Returns the spec to store for a user's rollback. It has the IDs that it had before, unless an admin
 * requires a user namespace now. An update that has not succeeded can always be taken back.
 */
export function restoreUserNamespace(
  view: View,
  earlier: ServiceSpec,
  current: Service | null,
): ServiceSpec {
  const spec = withRequirement(view, earlier);
  const refusal = findUserNamespaceRefusal(view, spec, current);
  if (spec === earlier && refusal === null) return earlier;
  if (current !== null && isInService(view, earlier, current)) return earlier;
  if (refusal !== null) throw failure("invalid", `cannot roll back: ${refusal}`);
  return spec;
}

/** Throws if the swarm's new labels have a setting for user namespaces that could not be enforced. */
export function checkUserNamespaceSettings(view: View, before: Labels, labels: Labels): void {
  const changed = usedLabels("swarm", labels).filter(
    ({ key }) => key.startsWith(userNamespaceKey) && labels[key] !== before[key],
  );
  requireLabelSupport(view, changed);
  for (const name of readRequirements(labels).userNames) {
    if (readRequirements(before).userNames.includes(name)) continue;
    const [user] = view.table("users").by("name", name);
    if (user !== undefined && user.spec.role !== "admin") continue;
    const reason = user
      ? "an admin is not limited to stacks; name the stacks instead"
      : say`no such user; see ${command("user ls")}`;
    throw failure("invalid", say`cannot require user namespaces for user ${name}: ${reason}`);
  }
}

/** `docker stack deploy` prints no warning, so a slip in the label would leave the host's IDs unnoticed. */
function refuseIneffectiveLabel(spec: ServiceSpec, current: Service | null): void {
  if (readUserNamespaceMode(spec.labels) !== "unset") return;
  const slip = findIneffectiveLabel(spec);
  if (slip === null || (current !== null && findIneffectiveLabel(current.spec) !== null)) return;
  throw failure(
    "invalid",
    `service ${spec.name} would have the host's IDs, because ${slip} has no effect; replace it with the service label ${userNamespaceKey}=on (--label, or deploy.labels in a stack file)`,
  );
}

function findIneffectiveLabel({ labels, task }: ServiceSpec): string | null {
  const { userNamespace } = shoalLabels;
  const places = [
    ["label", labels],
    ["container label", task.container.labels],
  ] as const;
  for (const [noun, all] of places) {
    const misspelled = [...findIntendedLabels(all)].filter(([, one]) => one === userNamespace);
    const key = [userNamespaceKey, ...misspelled.map(([one]) => one)].find(
      (one) => one in all && userNamespace.parser.parse(all[one] ?? "") !== false,
    );
    if (key !== undefined) return `the ${noun} ${JSON.stringify(key.slice(0, 64))}`;
  }
  return null;
}

function selectSource(
  view: View,
  spec: ServiceSpec,
  current: UserNamespaceSource | null,
): UserNamespaceSource | null {
  if (readLabel(shoalLabels.userNamespace, spec.labels) !== null) return null;
  const policy = findUserNamespacePolicy(view, getStack(spec.labels));
  // A stack that becomes permanent keeps its tasks.
  return policy ?? (current === "expiry" && findHostSetting(spec) === null ? current : null);
}

function onlyScalesOrRestarts(spec: ServiceSpec, current: ServiceSpec): boolean {
  const { forceUpdate } = current.task;
  return differsOnlyInScale({ ...spec, task: { ...spec.task, forceUpdate } }, current);
}

/** Returns true if `spec` is the current version, or the one that an unfinished update replaces. */
function isInService(view: View, spec: ServiceSpec, service: Service): boolean {
  if (isSameVersion(spec, service.spec)) return true;
  const isPrevious = service.previousSpec !== null && isSameVersion(spec, service.previousSpec);
  return isPrevious && (isUnaccepted(view, service) || isUpdating(view, service));
}
