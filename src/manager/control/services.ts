/** Services: create, update, roll back, remove. Each decides on a view and returns what to write. */

import { after, type InstantMs } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import { dependsOnLabel, findDependencyCycle } from "../../model/depends-on.ts";
import { isClusterNetwork } from "../../model/endpoint.ts";
import {
  isJob,
  nextRun,
  type Service,
  type ServiceSpec,
  specVersionOfThisWrite,
  type UpdateStatus,
} from "../../model/service.ts";
import type { NetworkAttachmentSpec } from "../../model/task.ts";
import { validateServiceSpec } from "../../model/validate.ts";
import { checkRow, insertRow, removeRow, updateRow } from "../../store/actions.ts";
import type { ActionGroup, View } from "../../store/types.ts";
import { rpcError } from "./commit.ts";
import { lookUp } from "./lookup.ts";
import { checkFiles } from "./secrets.ts";
import { endpointOf } from "./service-ports.ts";

/** Longest time from a secret or config to the services that use it within one deployment of a stack, in ms. */
const deployMsMax = 60_000;

/** A new service. Throws on a bad spec, a taken name, an unknown network. */
export function createService(
  view: View,
  spec: ServiceSpec,
  random: Random,
  now: InstantMs,
): { readonly id: string; readonly group: ActionGroup } {
  validateServiceSpec(spec);
  for (const other of view.table("services").by("name", spec.name.toLowerCase())) {
    throw rpcError(
      "conflict",
      `name conflicts with an existing object: service ${other.spec.name} already exists`,
    );
  }
  checkDependencies(view, spec);
  const files = checkFiles(view, spec);
  const { networks, checks } = resolveNetworks(view, spec, null);
  const id = random.id();
  const resolved = { ...spec, task: { ...spec.task, networks } };
  const row = {
    id,
    spec: resolved,
    specVersion: specVersionOfThisWrite,
    previousSpec: null,
    previousSpecVersion: null,
    updateStatus: null,
    ...nextRun(spec, null, now),
    endpoint: endpointOf(view, { id, spec: resolved, endpoint: null }),
  };
  return { id, group: [insertRow("services", row), ...checks, ...files] };
}

/** The service with a new spec; its old one is kept for one rollback. A job is run again. */
export function updateService(
  view: View,
  reference: string,
  version: number,
  given: ServiceSpec,
  now: InstantMs,
  registryAuthFrom: "spec" | "previous-spec" = "spec",
): { readonly service: Service; readonly group: ActionGroup } {
  const service = lookUp(view, "services", reference);
  requireVersion(service, version);
  const spec = withRegistryAuth(given, service, registryAuthFrom);
  validateServiceSpec(spec);
  if (spec.name !== service.spec.name) {
    throw rpcError("not-implemented", "renaming services is not supported");
  }
  if (spec.mode.kind !== service.spec.mode.kind) {
    throw rpcError("not-implemented", "service mode change is not allowed");
  }
  checkDependencies(view, spec);
  const files = checkFiles(view, spec);
  const { networks, checks } = resolveNetworks(view, spec, service.spec);
  const resolved = { ...spec, task: { ...spec.task, networks } };
  const changed = {
    spec: resolved,
    endpoint: endpointOf(view, { ...service, spec: resolved }),
    specVersion: specVersionOfThisWrite,
    ...previousOf(service, now),
    updateStatus: null,
    renewedAt: null,
    ...nextRun(spec, service, now),
  };
  return { service, group: [updateRow("services", service, changed), ...checks, ...files] };
}

/** The spec that a rollback of the coming one leads to: of one `stack deploy` that renews a config and then the service, to before both. */
function previousOf(
  { spec, specVersion, previousSpec, previousSpecVersion, renewedAt = null }: Service,
  now: InstantMs,
): Pick<Service, "previousSpec" | "previousSpecVersion"> {
  const isOneChange = renewedAt !== null && after(renewedAt, deployMsMax) > now;
  return isOneChange && previousSpec !== null
    ? { previousSpec, previousSpecVersion }
    : { previousSpec: spec, previousSpecVersion: specVersion };
}

/** Services that wait for each other would never start. */
function checkDependencies(view: View, spec: ServiceSpec): void {
  const circle = findDependencyCycle(spec, (name) => {
    for (const service of view.table("services").by("name", name)) return service.spec;
    return undefined;
  });
  if (circle === null) return;
  throw rpcError(
    "invalid",
    `label ${dependsOnLabel}: services cannot wait for each other: ${circle.join(" -> ")}`,
  );
}

/** Without credentials of its own a spec keeps those that the service had (moby daemon/cluster/services.go). */
function withRegistryAuth(
  spec: ServiceSpec,
  service: Service,
  from: "spec" | "previous-spec",
): ServiceSpec {
  const { task } = spec;
  if (task.container.registryAuth !== null) return spec;
  const source = from === "spec" ? service.spec : service.previousSpec;
  if (source === null) throw failure("invalid", "service does not have a previous spec");
  const { registryAuth } = source.task.container;
  return { ...spec, task: { ...task, container: { ...task.container, registryAuth } } };
}

/** The service back on its previous spec; twice is a redo (swarmkit controlapi/service.go). */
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
  const files = checkFiles(view, service.previousSpec);
  const { checks } = resolveNetworks(view, service.previousSpec, service.spec);
  const changed = {
    spec: service.previousSpec,
    endpoint: endpointOf(view, { ...service, spec: service.previousSpec }),
    specVersion: specVersionOfThisWrite,
    previousSpec: service.spec,
    previousSpecVersion: service.specVersion,
    updateStatus: isJob(service.spec) ? null : rollbackStarted(view, now),
    renewedAt: null,
    ...nextRun(service.previousSpec, service, now),
  };
  return { service, group: [updateRow("services", service, changed), ...checks, ...files] };
}

function rollbackStarted(view: View, now: InstantMs): UpdateStatus {
  return {
    state: "rollback_started",
    startedAt: now,
    startedVersion: view.index,
    completedAt: null,
    message: "manually requested rollback",
  };
}

/** The row goes at once; the orchestrator ends its tasks. */
export function removeService(
  view: View,
  reference: string,
): { readonly service: Service; readonly group: ActionGroup } {
  const service = lookUp(view, "services", reference);
  return { service, group: [removeRow("services", service)] };
}

/** News of an update under way take nothing from the next one; a rollback does, since it changes the spec by itself. */
function requireVersion({ meta, specVersion, updateStatus }: Service, version: number): void {
  const isRolledBack = updateStatus?.state.startsWith("rollback") ?? false;
  if (version > meta.version || version < (isRolledBack ? meta.version : specVersion)) {
    throw rpcError("out-of-sequence", "update out of sequence");
  }
}

/**
 * Networks by id, however they were named. Each that `before` did not use is written again as it is: a removal that was
 * decided before this service used it is then out of sequence, and so is this write when the removal came first.
 */
function resolveNetworks(view: View, spec: ServiceSpec, before: ServiceSpec | null) {
  const known = new Set(before?.task.networks.map(({ target }) => target));
  const networks: NetworkAttachmentSpec[] = [];
  const checks: ActionGroup[number][] = [];
  for (const attachment of spec.task.networks) {
    if (!isClusterNetwork(attachment)) {
      networks.push(attachment);
      continue;
    }
    const network = lookUp(view, "networks", attachment.target);
    if (network.spec.ingress) {
      throw rpcError("invalid", "Service cannot be explicitly attached to the ingress network");
    }
    if (networks.some((other) => other.target === network.id)) {
      throw failure(
        "invalid",
        `network ${network.spec.name} is given twice: a task can join each network only once`,
      );
    }
    networks.push({ ...attachment, target: network.id });
    checks.push(
      known.has(network.id) ? checkRow("networks", network) : updateRow("networks", network, {}),
    );
  }
  return { networks, checks };
}
