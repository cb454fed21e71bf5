/**
 * Creates, updates, rolls back and removes services. Each function reads a view and returns the
 * actions to commit.
 */

import { keepDecidedCount } from "../../features/scaling/model/count.ts";
import { after, type InstantMs } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import { usesCanaryLabels } from "../../model/canary.ts";
import { readScalePolicy } from "../../model/scale-policy.ts";
import {
  isJob,
  nextJobStatus,
  type Service,
  type ServiceSpec,
  specVersionOfThisWrite,
  type UpdateStatus,
} from "../../model/service.ts";
import { validateServiceSpec } from "../../model/validate.ts";
import { insertRow, removeRow, updateRow } from "../../store/actions.ts";
import type { ActionGroup, View } from "../../store/types.ts";
import { isSameTaskSpec } from "../common/dirty.ts";
import { requireAvailableImages } from "../common/image-shortages.ts";
import { lookUp } from "../common/lookup.ts";
import { findOpenErrors, keepFailingStatus } from "../common/update-errors.ts";
import { withUpdatedSecrets } from "../common/updated-files.ts";
import { keepsFailedSteps } from "../earlier-releases/failed-steps.ts";
import { hooksOf } from "../hooks.ts";
import { enterPhase } from "../orchestrator/canary-hold.ts";
import { updateInProgress } from "../orchestrator/update.ts";
import { requireRoomForTasks } from "../swarm-size.ts";
import { rpcError } from "./commit.ts";
import { keepDependencyHold } from "./failed-dependencies.ts";
import { checkJobLabels } from "./job-labels.ts";
import { checkReleaseSteps, nextRelease } from "./next-release.ts";
import { restoredJobStatus, restoreSpec } from "./restored-spec.ts";
import {
  awaitsAdmission,
  differsOnlyInScale,
  hasOutdatedTasks,
  isUnaccepted,
  lacksRollbackTarget,
  selectRollbackSpec,
} from "./rollback-target.ts";
import { checkCanarySupport } from "./rollouts.ts";
import { checkFiles } from "./secrets.ts";
import { checkServiceLabels } from "./service-labels.ts";
import { planEndpoint } from "./service-ports.ts";
import { checkDependencies, requireSameMode, resolveNetworks } from "./service-references.ts";
import { decideUserNamespace, restoreUserNamespace } from "./user-namespaces.ts";

/**
 * A service update within this time after a secret or config renewal counts as part of the same
 * stack deployment, in ms.
 */
const sameDeploymentMsMax = 60_000;

/**
 * Returns the actions that create a service. Throws for an invalid spec, a name that is taken or an
 * unknown network. A service that a rollback brings back runs neither as a job nor its release steps.
 */
export function createService(
  view: View,
  requestedSpec: ServiceSpec,
  random: Random,
  now: InstantMs,
  isRestored = false,
): { readonly id: string; readonly group: ActionGroup } {
  const spec = keepDecidedCount(requestedSpec, null);
  validateServiceSpec(spec);
  for (const other of view.table("services").by("name", spec.name.toLowerCase())) {
    throw rpcError(
      "conflict",
      `name conflicts with an existing object: service ${other.spec.name} already exists`,
    );
  }
  checkDependencies(view, spec);
  requireRoomForTasks(view, spec, null);
  checkServiceLabels(view, spec, null);
  for (const hooks of hooksOf(view, "admission")) hooks.checkService?.(view, spec, null);
  checkCanarySupport(view, spec);
  checkJobLabels(view, spec, null);
  checkReleaseSteps(spec);
  const fileChecks = checkFiles(view, spec);
  const { networks, checks } = resolveNetworks(view, spec, null);
  const id = random.id();
  const decide = isRestored ? restoreUserNamespace : decideUserNamespace;
  const resolved = decide(view, { ...spec, task: { ...spec.task, networks } }, null);
  const row = {
    id,
    spec: resolved,
    specVersion: specVersionOfThisWrite,
    previousSpec: null,
    previousSpecVersion: null,
    updateStatus: null,
    ...(isRestored
      ? restoredJobStatus(view, spec, null, now)
      : { ...nextJobStatus(spec, null, now), ...nextRelease(view, null, resolved, now) }),
    endpoint: planEndpoint(view, { id, spec: resolved, endpoint: null }),
  };
  return { id, group: [insertRow("services", row), ...checks, ...fileChecks] };
}

/**
 * Returns the actions that update a service. The old spec is kept for one rollback, and a job is
 * run again.
 */
export function updateService(
  view: View,
  reference: string,
  version: number,
  requestedSpec: ServiceSpec,
  now: InstantMs,
  registryAuthFrom: "spec" | "previous-spec" = "spec",
  isDeployment = false,
): { readonly service: Service; readonly group: ActionGroup } {
  const service = lookUp(view, "services", reference);
  requireVersion(service, version);
  const spec = keepDecidedCount(
    withRegistryAuth(requestedSpec, service, registryAuthFrom),
    service,
  );
  validateServiceSpec(spec);
  if (spec.name !== service.spec.name) {
    throw rpcError("not-implemented", "renaming services is not supported");
  }
  requireSameMode(spec, service);
  checkDependencies(view, spec);
  checkServiceLabels(view, spec, service.spec);
  for (const hooks of hooksOf(view, "admission")) hooks.checkService?.(view, spec, service);
  const fileChecks = checkFiles(view, spec);
  checkCanarySupport(view, spec);
  checkJobLabels(view, spec, service.spec);
  checkReleaseSteps(spec);
  const { networks, checks } = resolveNetworks(view, spec, service.spec);
  const attached = { ...spec, task: { ...spec.task, networks } };
  const resolved = decideUserNamespace(view, attached, service, isDeployment);
  requireRoomForTasks(view, resolved, service);
  const changes = {
    spec: resolved,
    endpoint: planEndpoint(view, { ...service, spec: resolved }),
    specVersion: specVersionOfThisWrite,
    ...beginUpdate(view, service, resolved, now),
    ...(service.failedSteps != null && keepsFailedSteps(view) && { failedSteps: null }),
    // A deployment has written the service's dependencies first, so their steps hold it again.
    ...((isDeployment ? null : keepDependencyHold(view, service, resolved, now)) ??
      nextRelease(view, service, resolved, now, isDeployment)),
    renewedAt: null,
    ...nextJobStatus(spec, service, now),
  };
  return { service, group: [updateRow("services", service, changes), ...checks, ...fileChecks] };
}

function beginUpdate(
  view: View,
  service: Service,
  spec: ServiceSpec,
  now: InstantMs,
): Partial<Service> {
  // Without a status, the rest of a rollback would start canaries and wait for their promotion.
  const continuesRollback =
    service.updateStatus?.state === "rollback_started" &&
    usesCanaryLabels(spec.labels) &&
    differsOnlyInScale(spec, service.spec);
  return {
    ...rollbackTarget(view, service, spec, now),
    updateStatus: continuesRollback
      ? { ...service.updateStatus, ...updateInProgress({ view, now }, "update in progress") }
      : keepFailingStatus(service, spec),
    ...keepPause(service, spec),
    ...switchBackIfFailed(view, service, spec, now),
  };
}

/** The version that follows a failed blue-green switch starts beside the old tasks, which work. */
function switchBackIfFailed(
  view: View,
  service: Service,
  { task }: ServiceSpec,
  now: InstantMs,
): Pick<Service, "canary"> {
  const { canary } = service;
  if (canary?.phase !== "switched" || findOpenErrors(service)?.failure == null) return {};
  if (isSameTaskSpec(task, service.spec.task) || !hasOutdatedTasks(view, service)) return {};
  return { canary: enterPhase(canary, "aborting", now) };
}

/**
 * Returns the spec that a rollback of this update restores. If one `stack deploy` renews a config
 * and then updates the service, a rollback undoes both.
 */
function rollbackTarget(
  view: View,
  service: Service,
  next: ServiceSpec,
  now: InstantMs,
): Pick<Service, "previousSpec" | "previousSpecVersion"> {
  const { spec, specVersion, previousSpec, previousSpecVersion, renewedAt = null } = service;
  if (lacksRollbackTarget(view, service)) return { previousSpec: null, previousSpecVersion: null };
  const isWithdrawn = previousSpec && withUpdatedSecrets(view, previousSpec) !== previousSpec;
  const isSameDeployment =
    renewedAt !== null && !isWithdrawn && after(renewedAt, sameDeploymentMsMax) > now;
  const target = (isSameDeployment && previousSpec) || selectRollbackSpec(view, service, next);
  return {
    previousSpec: target,
    previousSpecVersion: target === spec ? specVersion : previousSpecVersion,
  };
}

/** Scaling leaves an update paused, but a new task spec starts an update of its own. */
function keepPause(service: Service, { task }: ServiceSpec): Pick<Service, "isUpdatePaused"> {
  return service.isUpdatePaused === true
    ? { isUpdatePaused: isSameTaskSpec(task, service.spec.task) }
    : {};
}

/**
 * Returns the spec with the service's existing registry credentials if it has none of its own (moby
 * daemon/cluster/services.go).
 */
function withRegistryAuth(
  spec: ServiceSpec,
  service: Service,
  authSource: "spec" | "previous-spec",
): ServiceSpec {
  const { task } = spec;
  if (task.container.registryAuth !== null) return spec;
  const source = authSource === "spec" ? service.spec : service.previousSpec;
  if (source === null) throw failure("invalid", "service does not have a previous spec");
  const { registryAuth } = source.task.container;
  return { ...spec, task: { ...task, container: { ...task.container, registryAuth } } };
}

/**
 * Returns the actions that restore the previous spec. A second rollback undoes the first (swarmkit
 * controlapi/service.go).
 */
export function rollBackService(
  view: View,
  reference: string,
  version: number,
  now: InstantMs,
): { readonly service: Service; readonly group: ActionGroup } {
  const service = lookUp(view, "services", reference);
  requireVersion(service, version);
  if (service.previousSpec === null) {
    throw rpcError("failed-precondition", `service ${reference} does not have a previous spec`);
  }
  requireAvailableImages(view, service.previousSpec);
  const details = { message: "manually requested rollback" };
  return { service, group: restoreOnRequest(view, service, service.previousSpec, now, details) };
}

/**
 * Returns the actions that roll a service back to the spec of a revision, which has no credentials.
 * `isAutomatic` is true if the leader undoes a failed deployment.
 */
export function restoreRevision(
  view: View,
  service: Service,
  archived: ServiceSpec,
  now: InstantMs,
  isAutomatic = false,
): ActionGroup {
  const spec = withRegistryAuth(archived, service, "spec");
  const details = { message: "rollback to a revision", restoresRevision: true } as const;
  return restoreOnRequest(view, service, spec, now, details, isAutomatic);
}

function restoreOnRequest(
  view: View,
  service: Service,
  spec: ServiceSpec,
  now: InstantMs,
  details: Pick<UpdateStatus, "message" | "restoresRevision">,
  isAutomatic = false,
): ActionGroup {
  const { changes, checks } = restoreSpec(view, service, spec, now, "user");
  const rollback = beginRollback(view, service, now, details);
  const restored = isAutomatic ? changes.spec : restoreUserNamespace(view, changes.spec, service);
  return [updateRow("services", service, { ...changes, spec: restored, ...rollback }), ...checks];
}

/** A spec that has failed or was never promoted is dropped, so that a second rollback cannot release it. */
function beginRollback(
  view: View,
  service: Service,
  now: InstantMs,
  details: Pick<UpdateStatus, "message" | "restoresRevision">,
): Partial<Service> {
  const isKept = !isUnaccepted(view, service) && !awaitsAdmission(view, service);
  const status = updateInProgress({ view, now }, details.message);
  return {
    previousSpec: isKept ? service.spec : null,
    previousSpecVersion: isKept ? service.specVersion : null,
    updateStatus: isJob(service.spec) ? null : { ...status, ...details, state: "rollback_started" },
    ...(service.isUpdatePaused === true && { isUpdatePaused: false }),
  };
}

/** Returns the action that deletes the service's row. The orchestrator then stops its tasks. */
export function removeService(
  view: View,
  reference: string,
): { readonly service: Service; readonly group: ActionGroup } {
  const service = lookUp(view, "services", reference);
  return { service, group: [removeRow("services", service)] };
}

/**
 * Throws if the user's version is stale. Progress updates of a rolling update do not make it stale,
 * but a rollback does, because it changes the spec.
 */
function requireVersion({ meta, spec, specVersion, updateStatus }: Service, version: number): void {
  const isRolledBack = updateStatus?.state.startsWith("rollback") ?? false;
  // Every leader that autoscales records a rollback in `specVersion`, and its counts are no conflict.
  const isStrict = isRolledBack && readScalePolicy(spec) === null;
  if (version > meta.version || version < (isStrict ? meta.version : specVersion)) {
    throw rpcError("out-of-sequence", "update out of sequence");
  }
}
