/**
 * The access check for users who are limited to some stacks. It runs on the actions that are about
 * to be committed, so it sees exactly the rows that a request would write.
 */

import { isDeepEqual } from "../../../lib/deep-equal.ts";
import { ShoalError } from "../../../lib/errors.ts";
import { withCurrentFileNames } from "../../../manager/common/file-names.ts";
import { getTaskLabels, lookUp } from "../../../manager/common/lookup.ts";
import { findChangedPaths } from "../../../model/changed-paths.ts";
import { isClusterNetwork } from "../../../model/endpoint.ts";
import { getRegistryHost } from "../../../model/image-mounts.ts";
import type { NetworkSpec } from "../../../model/network.ts";
import type { LoginSource } from "../../../model/registry-login.ts";
import type { SecretSpec } from "../../../model/secret.ts";
import type { Service, ServiceSpec } from "../../../model/service.ts";
import type { Labels } from "../../../model/stored.ts";
import type { Task } from "../../../model/task.ts";
import { withUserNamespaceSource } from "../../../model/task-user-namespace.ts";
import type { VolumeSpec } from "../../../model/volume.ts";
import type { Action, ActionGroup, View } from "../../../store/types.ts";
import { getVolumeStack } from "../../volumes/control/lookup.ts";
import { storeRemovedVolume } from "../../volumes/control/removed-row.ts";
import {
  checkVolumeRemoval,
  deny,
  formatStacks,
  getStack,
  hasRole,
  ownsLabels,
  ownsStack,
  requireRole,
  stackLabel,
  type UserSpec,
} from "../model/user.ts";
import {
  checkRenewalAction,
  omitRouting,
  omitSameRouting,
  qualifyHttpNames,
} from "./http-rules.ts";
import { checkServiceImages } from "./image-rights.ts";
import { qualifyCheckJob } from "./label-rules.ts";
import {
  checkPlacement,
  checkTaskNode,
  excludesManagers,
  withWorkerConstraint,
} from "./managers.ts";
import { requireOwnName, restrictMounts } from "./names.ts";
import { checkFields, type RuleContext, requireAdmin } from "./rule.ts";
import { fileRules, networkRules, requireShared, serviceRules, volumeRules } from "./spec-rules.ts";
import { checkTaskUserNamespace } from "./user-namespace-rules.ts";
import { restrictView } from "./visibility.ts";
import { checkBackupAction } from "./volume-backups.ts";
import { checkBackupSecret, omitUnsharedBackups } from "./volume-labels.ts";

interface NamedSpec {
  readonly name: string;
  readonly labels: Labels;
}

/** The fields that scaling and restarting change. */
const operationalPaths: readonly string[] = [
  "mode.replicas",
  "mode.totalCompletions",
  "mode.maxConcurrent",
  "task.forceUpdate",
];
/** The base64 encoding of `{}`, which the Docker CLI sends when it has no credentials. */
const noRegistryAuth = "e30=";

/** Throws AccessDenied unless the user may commit every action of the group. */
export function checkActions(user: UserSpec, view: View, group: ActionGroup): void {
  const writtenFileIds = new Set(
    group.flatMap((action) =>
      action.kind === "put" && (action.table === "secrets" || action.table === "configs")
        ? [action.row.id]
        : [],
    ),
  );
  for (const action of group) checkAction(user, view, action, writtenFileIds);
}

function checkAction(
  user: UserSpec,
  view: View,
  action: Action,
  writtenFileIds: ReadonlySet<string>,
): void {
  if (action.kind === "check" || checkBackupAction(user, view, action)) return;
  if (checkRenewalAction(user, view, action)) return;
  if (action.table === "registryLogins") {
    const login = action.kind === "put" ? action.row : view.table("registryLogins").get(action.id);
    if (login !== undefined)
      checkRegistryLogin(user, login.stack, action.kind === "put" ? login.source : null);
    return;
  }
  if (action.table === "alertSilences") {
    const silence = action.kind === "put" ? action.row : view.table("alertSilences").get(action.id);
    requireRole(user, "operator", "silence alerts");
    if (ownsStack(user, silence?.stack)) return;
    throw deny(user, "role admin", "change a silence of another stack");
  }
  if (action.table === "volumes") {
    const volume = view.table("volumes").get(action.kind === "put" ? action.row.id : action.id);
    const isRemoval =
      action.kind === "remove" ||
      (volume !== undefined && isDeepEqual(action, storeRemovedVolume(volume, view)));
    if (isRemoval && volume !== undefined) checkVolumeRemoval(user, getVolumeStack(view, volume));
    if (isRemoval) return;
  }
  if (action.table === "tasks" && action.kind === "put" && action.row.oneOff?.kind === "run") {
    checkRun(user, view, action.row as Task);
    return;
  }
  const { table } = action;
  if (table !== "services" && table !== "networks" && table !== "secrets" && table !== "configs") {
    throw deny(user, "role admin", `change ${table}: this requires the role admin`);
  }
  const noun = table.slice(0, -1);
  const before = view.table(table).get(action.kind === "put" ? action.row.id : action.id);
  if (action.kind === "remove" || (action.table === "networks" && action.row.removed)) {
    if (before !== undefined) requireOwnObject(user, "remove", noun, before.spec);
    requireRole(user, "deployer", `remove a ${noun}`);
    if (table === "secrets" && before !== undefined) {
      checkBackupSecret({ user, view, name: before.spec.name, stack: "" });
    }
  } else if (action.table === "services") {
    const service = (before as Service | undefined) ?? null;
    const { spec, canary } = action.row;
    checkService(user, view, service, spec, writtenFileIds);
    if (canary?.phase === "aborting" && service?.canary?.phase !== "aborting") {
      checkRestoredSettings(user, view, spec, canary.stableSpec);
    }
  } else if (action.table === "networks") {
    // Attaching a service rewrites the network's row unchanged.
    if (
      before !== undefined &&
      findChangedPaths({ ...before, meta: null }, action.row).length === 0
    )
      return;
    checkNetwork(user, view, before?.spec ?? null, action.row.spec);
  } else if (action.table === "secrets" || action.table === "configs") {
    checkFile(user, view, noun, before?.spec ?? null, action.row.spec);
  }
}

/**
 * Checks the whole resulting spec instead of the difference, because a new image would inherit a
 * bind mount that an admin gave the service. Scaling and restarting are always allowed.
 */
export function checkService(
  user: UserSpec,
  view: View,
  before: Service | null,
  spec: ServiceSpec,
  writtenFileIds: ReadonlySet<string> = new Set(),
): void {
  const ownership = checkOwnership(user, view, "service", before?.spec ?? null, spec);
  const context = { ...ownership, writtenFileIds };
  requireRole(user, "operator", `change service ${spec.name}`);
  if (before !== null && isOperationalChange(before.spec, spec)) return;
  const isRollback = before !== null && isPreviousSpec(view, before, spec);
  if (!isRollback) {
    requireRole(user, "deployer", `change more than the scale of service ${spec.name}`);
  }
  // Both specs of a rollback were accepted with the routes that they share.
  const labels = isRollback ? omitSameRouting(spec.labels, before.spec.labels) : spec.labels;
  checkFields(serviceRules, { ...spec, labels }, context);
  checkPlacement(spec, context);
  const earlier = [before?.spec, before?.previousSpec].flatMap((one) => one ?? []);
  checkServiceImages(spec, earlier, context);
}

function isPreviousSpec(view: View, { previousSpec }: Service, spec: ServiceSpec): boolean {
  if (previousSpec === null) return false;
  const normalize = (one: ServiceSpec) =>
    withCurrentFileNames(view, withUserNamespaceSource(one, null));
  return isDeepEqual(normalize(spec), normalize(previousSpec));
}

/**
 * Checks the settings that an abort of canaries or an automatic rollback would restore, because an admin may have removed
 * them. Unchanged settings pass, so that an operator can stop a bad update of any service.
 */
export function checkRestoredSettings(
  user: UserSpec,
  view: View,
  current: ServiceSpec,
  stable: ServiceSpec,
): void {
  const context = checkOwnership(user, view, "service", current, stable);
  const [from, to] = [withSortedMounts(current), withSortedMounts(stable)];
  const container = pickChanged(from.task.container, to.task.container);
  const task = { ...pickChanged(from.task, to.task), container };
  const restored = { ...pickChanged(from, to), labels: pickChanged(from.labels, to.labels), task };
  checkFields(serviceRules, restored as ServiceSpec, context);
  if (excludesManagers(current)) checkPlacement(stable, context);
}

/** Returns the fields of `after` whose values differ from those of `before`. */
function pickChanged<T extends object>(before: T, after: T): Partial<T> {
  const entries = Object.entries(after).filter(
    ([key, value]) => !isDeepEqual(before[key as keyof T], value),
  );
  return Object.fromEntries(entries) as Partial<T>;
}

export function checkNetwork(
  user: UserSpec,
  view: View,
  before: NamedSpec | null,
  spec: NetworkSpec,
): void {
  requireRole(user, "deployer", "change a network");
  checkFields(networkRules, spec, checkOwnership(user, view, "network", before, spec));
}

export function checkFile(
  user: UserSpec,
  view: View,
  noun: string,
  before: NamedSpec | null,
  spec: SecretSpec,
): void {
  requireRole(user, "deployer", `change a ${noun}`);
  const context = checkOwnership(user, view, noun, before, spec);
  checkFields(fileRules, spec, context);
  if (noun === "secret") checkBackupSecret(context);
}

export function checkNewVolume(user: UserSpec, view: View, driver: string, spec: VolumeSpec): void {
  requireRole(user, "deployer", "create a volume");
  checkFields(volumeRules, { ...spec, driver }, checkOwnership(user, view, "volume", null, spec));
}

/** Checks a change to the registry login of `stack`. `source` is null if the login is removed. */
export function checkRegistryLogin(
  user: UserSpec,
  stack: string,
  source: LoginSource | null,
): void {
  requireRole(user, "deployer", "change a registry login");
  if (stack === "") {
    throw deny(
      user,
      "role admin",
      "change a registry login of the whole swarm: this requires the role admin; name one of the user's stacks with --stack",
    );
  }
  if (!ownsStack(user, stack)) {
    throw deny(
      user,
      "stack",
      `change a registry login outside the user's stacks (${formatStacks(user)})`,
    );
  }
  // A credential helper runs as root, and returns the node's own credentials.
  if (source?.kind === "program") {
    throw deny(user, "role admin", "name a credential helper: this requires the role admin");
  }
}

/** Checks exec, attach and copy, which give the user all the privileges of the task. */
export function checkTaskAccess(user: UserSpec, view: View, task: Task): void {
  const name = task.serviceName;
  requireRole(user, "deployer", `access the containers of ${name}`);
  const context = { user, view, name, stack: getStack(getTaskLabels(view, task)) ?? "" };
  // Ports, routes and aliases give a process no access to the node or to another stack's data.
  const networks = task.spec.networks.map((attachment) => ({ ...attachment, aliases: [] }));
  const spec = { labels: omitRouting(task.serviceLabels), task: { ...task.spec, networks } };
  checkFields<typeof spec>(serviceRules, spec, context);
  checkTaskNode(task.nodeId, context);
  checkTaskUserNamespace(task, context);
}

/** A deployer may stop any run of its stacks, but start one only with settings that it could deploy. */
function checkRun(user: UserSpec, view: View, task: Task): void {
  const name = task.serviceName;
  const labels = getTaskLabels(view, task);
  requireRole(user, "deployer", `run commands in service ${name}`);
  requireOwnObject(user, "run commands in", "service", { name, labels });
  if (view.table("tasks").get(task.id) !== undefined) return;
  checkTaskAccess(user, view, task);
  const { spec } = lookUp(view, "services", task.serviceId);
  checkPlacement({ ...spec, task: task.spec }, { user, view, name, stack: getStack(labels) ?? "" });
}

/**
 * Returns the spec to store for a user's request. Its networks are resolved among those that the
 * user can see, and its tasks are kept off managers.
 */
export function prepareServiceSpec(
  user: UserSpec,
  view: View,
  before: Service | null,
  requested: ServiceSpec,
): ServiceSpec {
  const context = checkOwnership(user, view, "service", before?.spec ?? null, requested);
  const { task } = requested;
  const current = before?.spec.task;
  const networks = task.networks.flatMap((attachment) => {
    const isAttached = current?.networks.some(({ target }) => target === attachment.target);
    if (isAttached === true || !isClusterNetwork(attachment)) return attachment;
    const target = findNetworkId(attachment.target, context);
    return target === null ? [] : { ...attachment, target };
  });
  const registryAuth = task.container.registryAuth ?? inheritRegistryAuth(before, requested);
  const container = { ...task.container, registryAuth };
  const spec = { ...requested, task: { ...task, networks, container } };
  const isUnchanged = before !== null && isOperationalChange(before.spec, spec);
  if (isUnchanged || !hasRole(user, "deployer")) return spec;
  const mounts = container.mounts.map((mount) => omitUnsharedBackups(mount, context));
  const restricted = { ...container, mounts: restrictMounts(mounts, context) };
  const stored = before?.spec.labels ?? {};
  const labels = qualifyHttpNames(qualifyCheckJob(spec.labels, stored, context), stored, context);
  return withWorkerConstraint(
    { ...spec, labels, task: { ...spec.task, container: restricted } },
    user,
    view,
  );
}

/** Throws unless the object is in one of the user's stacks. A shared object is read-only. */
export function requireOwnObject(
  user: UserSpec,
  verb: string,
  noun: string,
  { labels }: NamedSpec,
): void {
  if (ownsLabels(user, labels)) return;
  throw deny(user, "stack", `${verb} a ${noun} that is not in the user's stacks`);
}

function checkOwnership(
  user: UserSpec,
  view: View,
  noun: string,
  before: NamedSpec | null,
  spec: NamedSpec,
): RuleContext {
  const { name } = spec;
  if (before === null) return { user, view, name, stack: requireOwnName(user, view, noun, spec) };
  requireOwnObject(user, "change", noun, before);
  const context = { user, view, name: before.name, stack: getStack(before.labels) ?? "" };
  if (getStack(spec.labels) !== context.stack) {
    requireAdmin(context, `change or remove the label ${stackLabel}`);
  }
  return context;
}

/** Returns true if only the scale or the counter of forced updates differs, besides what the managers set. */
export function isOperationalChange(before: ServiceSpec, after: ServiceSpec): boolean {
  // Earlier releases stored no endpoint mode unless the client named one.
  const normalize = (spec: ServiceSpec) => ({
    ...withSortedMounts(withUserNamespaceSource(spec, null)),
    endpointMode: spec.endpointMode ?? "vip",
  });
  const paths = findChangedPaths(normalize(before), normalize(after));
  return paths.every((path) => operationalPaths.includes(path));
}

/** `docker service update` reorders the mounts, even if it only restarts the service. */
function withSortedMounts(spec: ServiceSpec): ServiceSpec {
  const { container } = spec.task;
  const mounts = container.mounts.toSorted((a, b) => (a.target < b.target ? -1 : 1));
  return { ...spec, task: { ...spec.task, container: { ...container, mounts } } };
}

/** Returns null only while a refusal is being completed. */
function findNetworkId(reference: string, context: RuleContext): string | null {
  try {
    return lookUp(restrictView(context.view, context.user), "networks", reference).id;
  } catch (error) {
    if (!(error instanceof ShoalError) || error.code !== "not-found") throw error;
    requireShared("network", reference, context);
    return null;
  }
}

/** Keeps stored registry credentials only for the same registry, so that they cannot be redirected. */
function inheritRegistryAuth(before: Service | null, spec: ServiceSpec): string | null {
  if (before === null) return null;
  const { image, registryAuth } = before.spec.task.container;
  const isSameRegistry = getRegistryHost(image) === getRegistryHost(spec.task.container.image);
  return isSameRegistry || registryAuth === null ? registryAuth : noRegistryAuth;
}
