/** Classifies the `shoal.` labels for users who are limited to some stacks. */

import { findVolume } from "../../../manager/common/task-volumes.ts";
import { findCheckJob } from "../../../model/canary.ts";
import { nearestLabel } from "../../../model/label-warnings.ts";
import { findLabel, type LabelDefinition, shoalLabels } from "../../../model/labels.ts";
import { nvidiaRuntime } from "../../../model/runtimes.ts";
import { isJob } from "../../../model/service.ts";
import type { Labels } from "../../../model/stored.ts";
import { mayCopyVolume } from "../../volumes/control/initial-copies/source.ts";
import { deny, formatStacks, getStack, ownsLabels, ownsStack, stackLabel } from "../model/user.ts";
import { checkContainerOptions } from "./container-option-rules.ts";
import { checkPasswordSecret, checkRedirects, checkRoutes, checkTlsChoice } from "./http-rules.ts";
import { requireShare } from "./missing-rights.ts";
import { isOwnVolumeName } from "./names.ts";
import { type Rule, type RuleContext, requireAdmin, requireGrant } from "./rule.ts";
import { checkUserNamespaceLabel } from "./user-namespace-rules.ts";

/** The rules of the labels that are declared as `checked`. */
const labelRules: { readonly [N in keyof typeof shoalLabels]?: Rule<string> } = {
  antiAffinity: checkAntiAffinity,
  api: checkTaskApi,
  canaryCheck: checkCanaryJob,
  containerOptions: checkContainerOptions,
  devices: (_text, context) => requireGrant(context, "devices", "use the label shoal.devices"),
  http: checkRoutes,
  httpAuth: checkPasswordSecret,
  httpRedirect: checkRedirects,
  httpTls: checkTlsChoice,
  policy: (text, context) => {
    if (text === "http") requireAdmin(context, "create the network of the HTTP proxy");
  },
  priority: (text, context) => {
    if ((shoalLabels.priority.parser.parse(text) ?? 0) <= 0) return;
    requireGrant(context, "priority", "set shoal.priority above 0");
  },
  reserveDevices: (_text, context) => requireGrant(context, "devices", "reserve devices"),
  // The runtime decides how a container is isolated, and the nvidia runtime adds GPUs.
  runtime: (name, context) =>
    requireGrant(context, name === nvidiaRuntime ? "devices" : "unconfined", "select a runtime"),
  userNamespace: checkUserNamespaceLabel,
  volumeFrom: checkCopySource,
};

const rulesByLabel: ReadonlyMap<LabelDefinition, Rule<string>> = new Map(
  Object.entries(labelRules).map(([name, rule]) => [
    shoalLabels[name as keyof typeof shoalLabels],
    rule,
  ]),
);

/** Returns the rule of a label. One that is declared as `checked` but has no rule is reserved for admins. */
export function findLabelRule(definition: LabelDefinition): Rule<string> {
  return rulesByLabel.get(definition) ?? (definition.access === "free" ? "free" : "admin");
}

/** Throws AccessDenied for the first label that the user may not set. */
export function checkLabels(labels: Labels, context: RuleContext): void {
  const stack = getStack(labels);
  if (stack !== undefined && stack !== context.stack) {
    throw deny(
      context.user,
      "stack",
      `set the label ${stackLabel} in ${context.name} to a stack other than ${context.stack}`,
    );
  }
  for (const [key, text] of Object.entries(labels)) {
    if (key.startsWith("com.docker.swarm.")) requireAdmin(context, `set the label ${key}`);
    if (!key.startsWith("shoal.")) continue;
    // A later release may give an unknown label a meaning that this user must not have.
    const definition = findLabel(key);
    if (definition === undefined) {
      const hint = `the most similar label is ${nearestLabel(key).key}`;
      requireAdmin(context, `set the unknown label ${key} (${hint})`);
    }
    const rule = findLabelRule(definition);
    if (rule === "admin") requireAdmin(context, `set the label ${key}`);
    if (rule !== "free") rule(text, context);
  }
}

/** A user may pass only the user's own rights to a task. Discovery shows the services of all stacks. */
function checkTaskApi(text: string, context: RuleContext): void {
  if (text === "discover") requireGrant(context, "discover", "use the label shoal.api=discover");
  else if (text !== `user:${context.user.name}`) {
    requireAdmin(context, "use the label shoal.api with the rights of another user");
  }
}

/** The refusal is the same whether or not the volume exists. */
function checkCopySource(text: string, context: RuleContext): void {
  const { user, view, name } = context;
  // The validation of the spec refuses a value that does not parse.
  if (shoalLabels.volumeFrom.parser.parse(text) === undefined) return;
  const isOwnName = findVolume(view, text) === undefined && isOwnVolumeName(text, context);
  if (isOwnName || mayCopyVolume(user, view, text)) return;
  requireShare(user, {
    kind: "copy",
    name: text,
    attempt: `copy volume ${text} in ${name}`,
    reason: "it is not in the user's stacks",
  });
}

/** Anti-affinity works in both directions, so it would keep the named service off nodes. */
function checkAntiAffinity(text: string, context: RuleContext): void {
  requireOwnServices(text, "shoal.anti-affinity", context);
}

/** The leader runs the check job, so it must be one of the user's. */
function checkCanaryJob(text: string, context: RuleContext): void {
  requireOwnServices(findJobName(text, context) ?? text, shoalLabels.canaryCheck.key, context);
}

/**
 * Returns the labels with the full name of the check job. A short name would also match a job outside
 * the user's stacks, whenever the stack has no such job. `before` has the service's current labels.
 */
export function qualifyCheckJob(labels: Labels, before: Labels, context: RuleContext): Labels {
  const { key } = shoalLabels.canaryCheck;
  const text = labels[key];
  if (text === undefined || isOwnService(text.toLowerCase(), context)) return labels;
  const fullName = `${context.stack}_${text}`;
  // An admin may have chosen a job outside the stack, which must not be replaced silently.
  const isForeign = text === before[key] && findJobName(text, context) !== fullName.toLowerCase();
  return isForeign || text === "" ? labels : { ...labels, [key]: fullName };
}

/** Returns the name of the job that the label's value means now, in lower case. */
function findJobName(text: string, { view, stack }: RuleContext): string | undefined {
  const labels = { [stackLabel]: stack, [shoalLabels.canaryCheck.key]: text };
  return findCheckJob(labels, (name) => {
    const [service] = view.table("services").by("name", name);
    return service !== undefined && isJob(service.spec) ? name : undefined;
  });
}

/** `name` is in lower case. A service that does not exist yet is judged by its name. */
function isOwnService(name: string, { user, view }: RuleContext): boolean {
  const [service] = view.table("services").by("name", name);
  if (service !== undefined) return ownsLabels(user, service.spec.labels);
  const stacks = user.stacks.map((stack) => stack.toLowerCase());
  return name.includes("_") && ownsStack({ stacks }, name.split("_")[0]);
}

/** Throws unless every service that a label names belongs to the user's stacks. */
function requireOwnServices(text: string, key: string, context: RuleContext): void {
  const { user, name } = context;
  for (const other of shoalLabels.antiAffinity.parser.parse(text) ?? []) {
    if (isOwnService(other, context)) continue;
    throw deny(
      user,
      "stack",
      `name ${other} in the label ${key} of ${name}: it is not a service of the user's stacks (${formatStacks(user)})`,
    );
  }
}
