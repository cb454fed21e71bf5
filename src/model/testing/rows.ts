/**
 * Test builders for rows. Each builder uses defaults for the fields that a test does not override.
 */
import type { InstantMs } from "../../lib/clock.ts";
import type { Cluster } from "../cluster.ts";
import {
  defaultAddressPool,
  defaultClusterSpec,
  defaultDataPathPort,
  defaultSubnetSize,
} from "../defaults.ts";
import type { Network } from "../network.ts";
import type { Node, NodeDescription } from "../node.ts";
import type { Service, ServiceSpec } from "../service.ts";
import type { Mount, Task, TaskSpec, TaskStatus } from "../task.ts";

export function instant(ms: number): InstantMs {
  return ms as InstantMs;
}
const meta = { version: 1, createdAt: instant(0), updatedAt: instant(0) };

export function aTaskSpec(overrides: Partial<TaskSpec> = {}): TaskSpec {
  return {
    container: {
      image: "busybox:latest",
      labels: {},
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
    },
    limits: null,
    reservations: null,
    genericReservations: [],
    restart: null,
    placement: null,
    networks: [],
    logDriver: null,
    forceUpdate: 0,
    ...overrides,
  };
}

export function aMount(overrides: Partial<Mount> = {}): Mount {
  return {
    kind: "bind",
    source: "/srv",
    target: "/srv",
    readOnly: false,
    propagation: null,
    sizeBytes: null,
    mode: null,
    createSource: false,
    nonRecursive: false,
    volume: null,
    ...overrides,
  };
}

export function aStatus(overrides: Partial<TaskStatus> = {}): TaskStatus {
  return {
    state: "new",
    message: "created",
    error: null,
    exitCode: null,
    containerId: null,
    pid: 0,
    at: instant(0),
    appliedAt: null,
    ...overrides,
  };
}

export function aTask(id: string, overrides: Partial<Task> = {}): Task {
  return {
    id,
    meta,
    serviceId: "service",
    serviceName: "web",
    serviceLabels: {},
    slot: 1,
    nodeId: null,
    spec: aTaskSpec(),
    specVersion: 1,
    desired: "running",
    startNotBefore: null,
    waitsFor: null,
    status: aStatus(),
    attachments: [],
    hostPorts: [],
    genericResources: [],
    ...overrides,
  };
}

export function aServiceSpec(name: string, overrides: Partial<ServiceSpec> = {}): ServiceSpec {
  return {
    name,
    labels: {},
    mode: { kind: "replicated", replicas: 1 },
    task: aTaskSpec(),
    update: null,
    rollback: null,
    endpointMode: null,
    ports: [],
    ...overrides,
  };
}

export function aService(id: string, overrides: Partial<Service> = {}): Service {
  return {
    id,
    meta,
    spec: aServiceSpec(id),
    specVersion: 1,
    previousSpec: null,
    previousSpecVersion: null,
    updateStatus: null,
    endpoint: null,
    ...overrides,
  };
}

export function aDescription(overrides: Partial<NodeDescription> = {}): NodeDescription {
  return {
    hostname: "host",
    os: "linux",
    architecture: "x86_64",
    resources: { nanoCpus: 4_000_000_000, memoryBytes: 8 * 1024 ** 3 },
    genericResources: [],
    engineVersion: "0.1.0",
    engineLabels: {},
    dataPathAddress: "192.0.2.1",
    underlayMtu: 1500,
    routes: [],
    ...overrides,
  };
}

export function aNode(id: string, overrides: Partial<Node> = {}): Node {
  return {
    id,
    meta,
    spec: { name: "", labels: {}, role: "worker", availability: "active" },
    description: aDescription({ hostname: id }),
    state: "ready",
    stateMessage: "",
    address: "192.0.2.1",
    clusterAddress: "192.0.2.1:2377",
    role: "worker",
    manager: null,
    ingressAddress: null,
    changedVersion: 0,
    ...overrides,
  };
}

export function aNetwork(id: string, overrides: Partial<Network> = {}): Network {
  return {
    id,
    meta,
    spec: {
      name: id,
      labels: {},
      driver: "overlay",
      driverOptions: {},
      internal: false,
      attachable: false,
      ingress: false,
      subnet: null,
      gateway: null,
      addressRange: null,
      reservedAddresses: {},
    },
    vni: 4096,
    subnet: "10.0.1.0/24",
    gateway: "10.0.1.1",
    mtu: 1450,
    cursor: "10.0.1.1",
    removed: false,
    ...overrides,
  };
}

export function aCluster(overrides: Partial<Cluster> = {}): Cluster {
  return {
    id: "cluster",
    meta,
    spec: defaultClusterSpec,
    rootCa: { certificatePem: "", keyPem: "", digest: "" },
    joinTokens: { worker: "", manager: "" },
    addressPools: [defaultAddressPool],
    subnetSize: defaultSubnetSize,
    dataPathPort: defaultDataPathPort,
    removedNodes: [],
    ...overrides,
  };
}
