/** Finds out whether the swarm requires a user namespace in a stack, or gives it one by default. */

import { coversStack } from "../../features/access/model/quota.ts";
import { getStack, ownsStack } from "../../features/access/model/user.ts";
import { readLabel, shoalLabels } from "../../model/labels.ts";
import type { Labels } from "../../model/stored.ts";
import {
  readUserNamespaceMode,
  type UserNamespaceSource,
} from "../../model/task-user-namespace.ts";
import type { View } from "../../store/types.ts";
import { stackExpires } from "./expiring-stacks.ts";

/**
 * Returns the strongest reason for a user namespace in `stack`, or null. A requirement for a user
 * covers all stacks of that user, whoever deploys them. `userName` is for work outside a stack.
 */
export function findUserNamespacePolicy(
  view: View,
  stack: string | undefined,
  userName?: string,
): UserNamespaceSource | null {
  const rows = view.unrestricted ?? view;
  const [cluster] = rows.table("clusters").all();
  const labels = cluster?.spec.labels ?? {};
  const { stacks, userNames } = readRequirements(labels);
  const hasStack = (name: string) =>
    [...rows.table("users").by("name", name)].some(({ spec }) => ownsStack(spec, stack));
  const isRequired =
    stacks.some((pattern) => coversStack(pattern, stack ?? "")) ||
    userNames.some((name) => name === userName || hasStack(name));
  if (isRequired) return "required";
  if (readLabel(shoalLabels.userNamespace, labels) === true) return "default";
  return stackExpires(view, stack) ? "expiry" : null;
}

interface Requirements {
  readonly stacks: readonly string[];
  readonly userNames: readonly string[];
}
/** Labels are immutable, and `docker info` reads the requirements once for each service. */
const requirementsCache = new WeakMap<Labels, Requirements>();

export function readRequirements(swarmLabels: Labels): Requirements {
  const requirements = requirementsCache.get(swarmLabels) ?? parseRequirements(swarmLabels);
  requirementsCache.set(swarmLabels, requirements);
  return requirements;
}

function parseRequirements(swarmLabels: Labels): Requirements {
  const entries = readLabel(shoalLabels.userNamespaceRequired, swarmLabels) ?? [];
  return {
    stacks: entries.filter((entry) => !entry.startsWith("user:")),
    userNames: entries.flatMap((entry) => /^user:(.+)/.exec(entry)?.[1] ?? []),
  };
}

/** Returns the policy of a stack if the service with these labels was last written without it. */
export function findUnappliedPolicy(view: View, labels: Labels): UserNamespaceSource | null {
  const mode = readUserNamespaceMode(labels);
  const policy = mode === "on" ? null : findUserNamespacePolicy(view, getStack(labels));
  if (mode === "off") return policy === "required" ? policy : null;
  return mode === "preferred" && policy === "expiry" ? null : policy;
}

export function lacksRequiredUserNamespace(view: View, labels: Labels): boolean {
  return findUnappliedPolicy(view, labels) === "required";
}
