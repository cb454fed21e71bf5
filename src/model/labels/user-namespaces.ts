/** The labels that give the containers of a stack their own user and group IDs. */

import { featureLevels } from "../feature-level.ts";
import { type LabelDefinition, label } from "../label-definition.ts";
import * as parse from "../label-parsers.ts";
import type { Labels } from "../stored.ts";
import {
  hasUserNamespace,
  readUserNamespaceMode,
  type UserNamespaceSource,
  userNamespaceKey,
  userNamespaceSourceKey,
  userNamespaceSources,
} from "../task-user-namespace.ts";

/** @limit Services and the swarm: Stacks, patterns and users in `shoal.userns.required`. */
const requirementsMax = 100;
const requirementPattern = /^(user:[a-z0-9][a-z0-9_.@-]{0,63}|[a-zA-Z0-9][\w.-]{0,62}\*?|\*)$/;

const requirements: parse.LabelParser<readonly string[]> = {
  expected: `a comma-separated list of at most ${requirementsMax} entries of the form STACK, PREFIX* or user:NAME`,
  parse(value) {
    const entries = value.split(",", requirementsMax + 1).map((entry) => entry.trim());
    const isValid = entries.every((entry) => requirementPattern.test(entry));
    return isValid && entries.length <= requirementsMax ? entries : undefined;
  },
};

const common = {
  default: null,
  level: featureLevels.userNamespaces,
  withOlderManager: "refused",
} as const;
/** `off` differs from an absent label only on a node with `userns-remap`, which `isDirty` checks. */
const taskPart = (_value: unknown, labels: Labels) =>
  hasUserNamespace(labels) && readUserNamespaceMode(labels);

export const userNamespace: LabelDefinition<boolean | null> = label({
  ...common,
  key: userNamespaceKey,
  parser: { ...parse.boolean, expected: "on or off" },
  targets: ["service", "swarm"],
  change: "replaces-task",
  taskPart,
  nodeLevel: featureLevels.userNamespaces,
  neutralValue: "off",
  access: "checked",
  flag: "userns",
  soakValue: "on",
  values: "`on`, `off`",
  effect:
    "Runs the tasks in a [user namespace](user-namespaces.md), with IDs that no other stack has.",
});

export const userNamespaceRequired: LabelDefinition<readonly string[] | null> = label({
  ...common,
  key: "shoal.userns.required",
  parser: requirements,
  targets: ["swarm"],
  change: "live",
  nodeLevel: null,
  access: "admin",
  flag: "userns-required-add",
  values: "a list of STACK, PREFIX* or user:NAME, such as `pr-*,user:ci`",
  effect:
    "[Requires a user namespace](user-namespaces.md#require-user-namespaces) in these stacks, and in all stacks of these users.",
});

export const userNamespaceSource: LabelDefinition<UserNamespaceSource | null> = label({
  ...common,
  key: userNamespaceSourceKey,
  parser: parse.oneOf(...userNamespaceSources),
  targets: ["service"],
  change: "replaces-task",
  taskPart,
  nodeLevel: null,
  // Clients send it back with an update, and the managers replace whatever they send.
  access: "free",
  isInternal: true,
  values: "`required`, `default`, `expiry`",
  effect: "Shoal sets it on a service that has a user namespace without `shoal.userns`.",
});
