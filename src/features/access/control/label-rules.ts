/** Classifies the `shoal.` labels for users who are limited to some stacks. */

import { findCheckJob } from "../../../model/canary.ts";
import { nearestLabel } from "../../../model/label-warnings.ts";
import { findLabel, shoalLabels } from "../../../model/labels.ts";
import { nvidiaRuntime } from "../../../model/runtimes.ts";
import { isJob } from "../../../model/service.ts";
import type { Labels } from "../../../model/stored.ts";
import { deny, formatStacks, getStack, ownsStack, stackLabel } from "../model/user.ts";
import { checkPasswordSecret, checkRedirects, checkRoutes, checkTlsChoice } from "./http-rules.ts";
import { type Rule, type RuleContext, requireAdmin, requireGrant } from "./rule.ts";
import { ownsLabels } from "./visibility.ts";

/**
 * One rule for each label. When you add a label, the compiler requires a rule for it. Use `free`
 * only if no value can reach the node or affect another stack, and `admin` if in doubt.
 */
const labelRules: { readonly [N in keyof typeof shoalLabels]: Rule<string> } = {
  affinity: "free",
  alert: "free",
  alertCalm: "admin",
  alertDelay: "admin",
  // The label decides only which clients reach the user's own service.
  allowFrom: "free",
  antiAffinity: checkAntiAffinity,
  api: checkTaskApi,
  // A backup secret names a directory of the node, or a server to which the node connects.
  backup: "admin",
  backupCheck: "admin",
  backupKeep: "admin",
  backupMode: "admin",
  backupSchedule: "admin",
  backupTimeZone: "admin",
  balance: "free",
  build: "admin",
  canary: "free",
  canaryCheck: checkCanaryJob,
  canaryHeader: "free",
  canaryPromote: "free",
  canaryRequests: "free",
  canaryTraffic: "free",
  dataWait: "free",
  dependsOn: "free",
  devices: (_text, context) => requireGrant(context, "devices", "use the label shoal.devices"),
  drain: "free",
  exclusive: "free",
  // Probes connect only to the task's own loopback interface.
  health: "free",
  http: checkRoutes,
  httpAllow: "free",
  httpAuth: checkPasswordSecret,
  httpRedirect: checkRedirects,
  httpSticky: "free",
  httpTimeout: "free",
  httpTls: checkTlsChoice,
  logs: "free",
  logCopies: "admin",
  logPartners: "admin",
  logRetention: "admin",
  mesh: "admin",
  logSpace: "admin",
  nodeGrace: "free",
  placement: "free",
  policy: (text, context) => {
    if (text === "http") requireAdmin(context, "create the network of the HTTP proxy");
  },
  priority: (text, context) => {
    if ((shoalLabels.priority.parser.parse(text) ?? 0) <= 0) return;
    requireGrant(context, "priority", "set shoal.priority above 0");
  },
  publish: "free",
  ready: "free",
  readyInterval: "free",
  rebalance: "free",
  reboot: "free",
  renew: "free",
  reserveDevices: (_text, context) => requireGrant(context, "devices", "reserve devices"),
  restartDelayMax: "free",
  // The runtime decides how a container is isolated, and the nvidia runtime adds GPUs.
  runtime: (name, context) =>
    requireGrant(context, name === nvidiaRuntime ? "devices" : "unconfined", "select a runtime"),
  // Quotas count the maximum of the range.
  scale: "free",
  scaleConnections: "free",
  scaleCpu: "free",
  scaleDownAfter: "free",
  scaleIdle: "free",
  scaleIgnore: "free",
  scalePerTask: "free",
  // The address is read from a task's network namespace, so it reaches only what the task reaches.
  scaleQueue: "free",
  scaleRequests: "free",
  schedule: "free",
  scheduleMissed: "free",
  scheduleOverlap: "free",
  scheduleTimeZone: "free",
  // The label can name only the secrets of its service, which have their own rule.
  secretEnv: "free",
  sticky: "free",
  timeout: "free",
  volumeMaxDowntime: "free",
  volume: "free",
  // The label only restricts a mount, and the managers replace the value that a user sends.
  volumeStacks: "free",
  volumeStandby: "free",
  volumeWriters: "free",
  zone: "admin",
};

const rulesByKey: ReadonlyMap<string, Rule<string>> = new Map(
  Object.entries(shoalLabels).map(([name, { key }]) => [
    key,
    labelRules[name as keyof typeof shoalLabels],
  ]),
);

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
    const rule = rulesByKey.get(findLabel(key)?.key ?? "");
    if (rule === undefined) {
      const hint = `the most similar label is ${nearestLabel(key).key}`;
      requireAdmin(context, `set the unknown label ${key} (${hint})`);
    }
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
