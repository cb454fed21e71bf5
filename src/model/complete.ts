/** Rows of earlier releases lack fields that came later: here they get them, with the values that mean what was so then. */
import { withDefaults } from "../lib/with-defaults.ts";
import type { Container } from "./container.ts";
import { nsPerSecond } from "./defaults.ts";
import type { Network, NetworkSpec } from "./network.ts";
import type { Node } from "./node.ts";
import type { Service, ServiceSpec } from "./service.ts";
import type { ContainerSpec, Task, TaskSpec } from "./task.ts";

type Lacking<T, K extends keyof T> = Omit<T, K> & Partial<Pick<T, K>>;

/** A container's spec of any release. */
function completeContainerSpec(spec: ContainerSpec): ContainerSpec {
  if ("registryAuth" in spec) return spec;
  const { mounts, ...rest } = spec as Lacking<ContainerSpec, LaterContainerField>;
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
type LaterContainerField =
  | "tty"
  | "openStdin"
  | "health"
  | "secrets"
  | "configs"
  | "seccomp"
  | "registryAuth";

/** A task's spec of any release. */
function completeTaskSpec(spec: TaskSpec): TaskSpec {
  if ("genericReservations" in spec) return spec;
  const rest = spec as Lacking<TaskSpec, "genericReservations">;
  return { genericReservations: [], ...rest, container: completeContainerSpec(rest.container) };
}

function completeServiceSpec(spec: ServiceSpec): ServiceSpec {
  if ("ports" in spec) return spec;
  const rest = spec as Lacking<ServiceSpec, "ports">;
  return { ports: [], ...rest, task: completeTaskSpec(rest.task) };
}

/** A service of any release. */
export function completeService<S extends Omit<Service, "meta">>(service: S): S {
  if ("endpoint" in service) return service;
  const { spec, previousSpec } = service as S;
  return {
    ...(service as S),
    endpoint: null,
    spec: completeServiceSpec(spec),
    previousSpec: previousSpec && completeServiceSpec(previousSpec),
  };
}

/** A task of any release. */
export function completeTask<T extends Pick<Task, "id" | "spec" | "hostPorts">>(task: T): T {
  if ("hostPorts" in task) return task;
  const { spec } = task as T;
  return { ...(task as T), hostPorts: [], genericResources: [], spec: completeTaskSpec(spec) };
}

/** A network of any release. */
export function completeNetwork<N extends Pick<Network, "id" | "spec" | "removed">>(network: N): N {
  if ("removed" in network) return network;
  const { spec } = network as N;
  const later: Pick<NetworkSpec, "addressRange" | "reservedAddresses"> = {
    addressRange: null,
    reservedAddresses: {},
  };
  return { ...(network as N), removed: false, spec: { ...later, ...spec } };
}

/** A node of any release. */
export function completeNode<N extends Omit<Node, "meta">>(node: N): N {
  if ("changedVersion" in node) return node;
  const { description } = node as N;
  return {
    ...laterNodeFields,
    ...(node as N),
    description: description && withDefaults({ genericResources: [] }, description),
  };
}

/** A container's record of any release. */
export function completeContainer(record: Container): Container {
  if ("paused" in record) return record;
  const { mounts, ...rest } = record as Lacking<Container, LaterContainer>;
  return {
    healthcheck: null,
    health: null,
    paused: false,
    logDriver: { name: rest.logPath === "" ? "none" : "json-file", options: {} },
    spec: specOf({ mounts, ...rest }),
    ...rest,
    mounts: mounts.map((mount) => withDefaults({ isAnonymous: false, hostPath: null }, mount)),
  };
}

type LaterContainer = "healthcheck" | "health" | "spec" | "paused" | "logDriver";

/** The spec of a container whose record has none yet. */
function specOf(record: Omit<Container, LaterContainer>): ContainerSpec {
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
const laterNodeFields = { ingressAddress: null, changedVersion: 0 } as const;
