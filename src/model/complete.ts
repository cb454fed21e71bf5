/**
 * Upgrades rows that earlier releases stored. Fields that were added later get the values that
 * preserve the old behavior.
 */
import { withDefaults } from "../lib/with-defaults.ts";
import type { Container } from "./container.ts";
import { nsPerSecond } from "./defaults.ts";
import type { Network, NetworkSpec } from "./network.ts";
import type { Node } from "./node.ts";
import { isReasonFor } from "./reason.ts";
import type { Service, ServiceSpec, UpdateStatus } from "./service.ts";
import {
  isLeaseExpiryText,
  isUserAbortText,
  parseTaskReason,
  parseUpdateReason,
} from "./status-text.ts";
import type { ContainerSpec, Task, TaskSpec, TaskStatus } from "./task.ts";
import { taskError, taskReasonKinds, withError } from "./task-reason.ts";
import { updateMessage, updateReasonKinds, withMessage } from "./update-reason.ts";

type WithOptional<T, K extends keyof T> = Omit<T, K> & Partial<Pick<T, K>>;

/** Adds the missing fields to a container spec from an earlier release. */
function completeContainerSpec(spec: ContainerSpec): ContainerSpec {
  if ("registryAuth" in spec) return spec;
  const { mounts, ...rest } = spec as WithOptional<ContainerSpec, AddedSpecField>;
  return {
    tty: false,
    openStdin: false,
    health: null,
    secrets: [],
    configs: [],
    seccomp: null,
    registryAuth: null,
    ...rest,
    mounts: mounts.map((mount) =>
      withDefaults({ createSource: false, nonRecursive: false, volume: null }, mount),
    ),
  };
}
type AddedSpecField =
  "tty" | "openStdin" | "health" | "secrets" | "configs" | "seccomp" | "registryAuth";

/** Adds the missing fields to a task spec from an earlier release. */
function completeTaskSpec(spec: TaskSpec): TaskSpec {
  if ("genericReservations" in spec) return spec;
  const rest = spec as WithOptional<TaskSpec, "genericReservations">;
  return { genericReservations: [], ...rest, container: completeContainerSpec(rest.container) };
}

function completeServiceSpec(spec: ServiceSpec): ServiceSpec {
  if ("ports" in spec) return spec;
  const rest = spec as WithOptional<ServiceSpec, "ports">;
  return { ports: [], ...rest, task: completeTaskSpec(rest.task) };
}

/** Adds the missing fields to a service from an earlier release. */
export function completeService<S extends Omit<Service, "meta">>(stored: S): S {
  let service = completeServiceSpecs(stored);
  const { updateStatus: status, canary } = service;
  const updateStatus = status && completeUpdateStatus(status);
  if (updateStatus !== status) service = { ...service, updateStatus };
  if (canary == null || canary.isAbortedByUser || !isUserAbortText(canary.abortReason)) {
    return service;
  }
  return { ...service, canary: { ...canary, isAbortedByUser: true } };
}

/** Derives the reason from the text if it is missing, outdated or of an unknown kind. */
function completeUpdateStatus(status: UpdateStatus): UpdateStatus {
  const { message } = status;
  if (isReasonFor(status.reason, updateReasonKinds, message)) return status;
  const reason = parseUpdateReason(message);
  if (reason === undefined && status.reason === undefined) return status;
  return withMessage(status, updateMessage(message, reason));
}

function completeServiceSpecs<S extends Omit<Service, "meta">>(service: S): S {
  if ("endpoint" in service) return service;
  const { spec, previousSpec } = service as S;
  return {
    ...(service as S),
    endpoint: null,
    spec: completeServiceSpec(spec),
    previousSpec: previousSpec && completeServiceSpec(previousSpec),
  };
}

/** Adds the missing fields to a task from an earlier release. */
export function completeTask<T extends Pick<Task, "id" | "spec" | "hostPorts">>(task: T): T {
  if ("hostPorts" in task) return task;
  const { spec } = task as T;
  return { ...(task as T), hostPorts: [], genericResources: [], spec: completeTaskSpec(spec) };
}

/** Like `completeTask`, for a row of the store, which also has a status. */
export function completeTaskRow<T extends Omit<Task, "meta">>(stored: T): T {
  const task = completeTask(stored);
  const status = completeTaskStatus(task.status);
  return status === task.status ? task : { ...task, status };
}

/** Derives the reason from the text if it is missing, outdated or of an unknown kind. */
export function completeTaskStatus(status: TaskStatus): TaskStatus {
  const { error } = status;
  if (error === null) return status.reason === undefined ? status : withError(status, null);
  if (isReasonFor(status.reason, taskReasonKinds, error)) return status;
  const reason = parseTaskReason(error);
  if (reason === undefined && status.reason === undefined) return status;
  return withError(status, taskError(error, reason));
}

/** Adds the missing fields to a network from an earlier release. */
export function completeNetwork<N extends Pick<Network, "id" | "spec" | "removed">>(network: N): N {
  if ("removed" in network) return network;
  const { spec } = network as N;
  const defaults: Pick<NetworkSpec, "addressRange" | "reservedAddresses"> = {
    addressRange: null,
    reservedAddresses: {},
  };
  return { ...(network as N), removed: false, spec: { ...defaults, ...spec } };
}

/** Adds the missing fields to a node from an earlier release. */
export function completeNode<N extends Omit<Node, "meta">>(node: N): N {
  if ("changedVersion" in node) return node;
  const { description } = node as N;
  return {
    ...nodeDefaults,
    ...(node as N),
    description: description && withDefaults({ genericResources: [] }, description),
  };
}

/** Adds the missing fields to a container record from an earlier release. */
export function completeContainer(stored: Container): Container {
  const record: Container = isLeaseExpiryText(stored.error)
    ? { ...stored, leaseExpired: true }
    : stored;
  if ("paused" in record) return record;
  const { mounts, ...rest } = record as WithOptional<Container, AddedRecordField>;
  return {
    healthcheck: null,
    health: null,
    paused: false,
    logDriver: { name: rest.logPath === "" ? "none" : "json-file", options: {} },
    spec: deriveSpec({ mounts, ...rest }),
    ...rest,
    mounts: mounts.map((mount) => withDefaults({ isAnonymous: false, hostPath: null }, mount)),
  };
}

type AddedRecordField = "healthcheck" | "health" | "spec" | "paused" | "logDriver";

/** Derives a spec from a container record that was stored without one. */
function deriveSpec(record: Omit<Container, AddedRecordField>): ContainerSpec {
  return {
    image: record.imageRef,
    labels: record.labels,
    command: record.entrypoint,
    args: record.args,
    hostname: record.hostname,
    env: record.env,
    dir: record.workingDir,
    user: record.user,
    groups: [],
    readOnly: record.readOnly,
    stopSignal: record.stopSignal,
    stopGraceNs: record.stopTimeoutSeconds * nsPerSecond,
    hosts: [],
    dns: null,
    capabilityAdd: record.capabilityAdd,
    capabilityDrop: record.capabilityDrop,
    sysctls: {},
    ulimits: [],
    mounts: record.mounts,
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

/** The defaults of the node fields that the first release did not store. */
const nodeDefaults = { ingressAddress: null, changedVersion: 0 } as const;
