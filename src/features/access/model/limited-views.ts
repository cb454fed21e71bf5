/**
 * Reduced copies of rows for callers that may discover objects but not read their configuration.
 * Each copy is built from a list of allowed fields, so a field that is added later stays hidden.
 * IDs, names, labels, images, modes, states, addresses, networks and ports are kept. Environment
 * variables, commands, mounts, secrets, configs and health check commands are not, nor are the
 * labels that contain them.
 */

import type { Container } from "../../../model/container.ts";
import type { EngineEvent } from "../../../model/event.ts";
import { confidentialKeys } from "../../../model/labels.ts";
import type { Network } from "../../../model/network.ts";
import type { Secret } from "../../../model/secret.ts";
import type { Service, ServiceSpec } from "../../../model/service.ts";
import type { Labels } from "../../../model/stored.ts";
import type { ContainerSpec, Task, TaskSpec } from "../../../model/task.ts";

/** Replaces the error that a node reported, which can quote a command or a path. */
export const hiddenErrorText = "the details of this error require the role operator";

export function toLimitedService(service: Service): Service {
  return {
    id: service.id,
    meta: service.meta,
    spec: toLimitedServiceSpec(service.spec),
    specVersion: service.specVersion,
    previousSpec: null,
    previousSpecVersion: null,
    updateStatus: service.updateStatus,
    ...(service.job !== undefined && { job: service.job }),
    endpoint: service.endpoint,
  };
}

/** Rows are immutable, and a stable copy lets the API reuse the JSON that it cached for a task. */
const limitedTasks = new WeakMap<Task, Task>();

export function toLimitedTask(task: Task): Task {
  const cached = limitedTasks.get(task);
  if (cached !== undefined) return cached;
  const { status } = task;
  const limited: Task = {
    id: task.id,
    meta: task.meta,
    serviceId: task.serviceId,
    serviceName: task.serviceName,
    serviceLabels: toLimitedLabels(task.serviceLabels),
    slot: task.slot,
    ...(task.jobIteration !== undefined && { jobIteration: task.jobIteration }),
    nodeId: task.nodeId,
    spec: toLimitedTaskSpec(task.spec),
    specVersion: task.specVersion,
    desired: task.desired,
    startNotBefore: null,
    waitsFor: null,
    status: {
      state: status.state,
      message: status.message,
      error: hasNodeError(task) ? hiddenErrorText : status.error,
      exitCode: status.exitCode,
      containerId: status.containerId,
      pid: 0,
      at: status.at,
      appliedAt: status.appliedAt,
      ...(status.ports !== undefined && { ports: status.ports }),
    },
    attachments: task.attachments,
    hostPorts: task.hostPorts,
    genericResources: [],
  };
  limitedTasks.set(task, limited);
  return limited;
}

/** Returns whether the task's error comes from its node instead of the scheduler. */
export function hasNodeError({ nodeId, status }: Task): boolean {
  return nodeId !== null && status.error !== null && status.error !== "";
}

export function toLimitedNetwork(network: Network): Network {
  const { ipamOptions: _ipamOptions, ...spec } = network.spec;
  return { ...network, spec: { ...spec, driverOptions: {} } };
}

/** Returns a secret or config without its content. */
export function toLimitedFile({ id, meta, spec }: Secret): Secret {
  return { id, meta, spec: { name: spec.name, labels: spec.labels, data: "", templating: null } };
}

export function toLimitedContainer(container: Container): Container {
  const { health } = container;
  return {
    id: container.id,
    name: container.name,
    imageRef: container.imageRef,
    imageId: container.imageId,
    spec: toLimitedContainerSpec(container.spec),
    labels: container.labels,
    createdAt: container.createdAt,
    entrypoint: [],
    args: [],
    env: [],
    workingDir: "",
    user: "",
    hostname: "",
    stopSignal: "",
    stopTimeoutSeconds: 0,
    healthcheck: null,
    health: health && { status: health.status, failingStreak: health.failingStreak, results: [] },
    mounts: [],
    limits: { nanoCpus: 0, memoryBytes: 0, pids: 0 },
    readOnly: false,
    capabilityAdd: [],
    capabilityDrop: [],
    state: container.state,
    paused: container.paused,
    pid: 0,
    startedAt: container.startedAt,
    finishedAt: container.finishedAt,
    exitCode: container.exitCode,
    oomKilled: container.oomKilled,
    error: "",
    logPath: "",
    logDriver: { name: container.logDriver.name, options: {} },
    networks: container.networks,
    hostNetwork: container.hostNetwork === true,
    ports: container.ports ?? [],
    declared: { exposedPorts: container.declared?.exposedPorts ?? [], volumes: [] },
  };
}

/** The container events that report only a change of state. Exec events contain command lines. */
const limitedContainerActions: ReadonlySet<string> = new Set(
  "create start restart stop kill die destroy oom pause unpause health_status".split(" "),
);

/** Returns whether an event reveals no more than the other views in this file. */
export function isLimitedEvent({ type, action, scope }: EngineEvent): boolean {
  if (scope === "swarm") return ["create", "update", "remove"].includes(action);
  return type === "container" && limitedContainerActions.has(action.split(":")[0] ?? "");
}

function toLimitedServiceSpec(spec: ServiceSpec): ServiceSpec {
  return {
    name: spec.name,
    labels: toLimitedLabels(spec.labels),
    mode: spec.mode,
    task: toLimitedTaskSpec(spec.task),
    ...(spec.hasLegacyNetworks && { hasLegacyNetworks: true }),
    update: null,
    rollback: null,
    endpointMode: spec.endpointMode ?? "vip",
    ports: spec.ports,
  };
}

function toLimitedLabels(labels: Labels): Labels {
  if (confidentialKeys.every((key) => labels[key] === undefined)) return labels;
  return Object.fromEntries(
    Object.entries(labels).filter(([key]) => !confidentialKeys.includes(key)),
  );
}

function toLimitedTaskSpec({ container, networks }: TaskSpec): TaskSpec {
  return {
    container: toLimitedContainerSpec(container),
    limits: null,
    reservations: null,
    genericReservations: [],
    restart: null,
    placement: null,
    networks: networks.map(({ target, aliases }) => ({ target, aliases })),
    logDriver: null,
    forceUpdate: 0,
  };
}

function toLimitedContainerSpec({ image, labels }: ContainerSpec): ContainerSpec {
  return {
    image,
    labels,
    command: [],
    args: [],
    hostname: null,
    env: [],
    dir: null,
    user: null,
    groups: [],
    readOnly: false,
    stopSignal: null,
    stopGraceNs: null,
    hosts: [],
    dns: null,
    capabilityAdd: [],
    capabilityDrop: [],
    sysctls: {},
    ulimits: [],
    mounts: [],
    noNewPrivileges: false,
    oomScoreAdj: 0,
    init: null,
    isolation: null,
    tty: false,
    openStdin: false,
    health: null,
    secrets: [],
    configs: [],
    seccomp: null,
    registryAuth: null,
  };
}
