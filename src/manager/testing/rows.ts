/** Test builders for rows, with defaults for the fields that a test does not override. */
import { defaultClusterSpec } from "../../model/defaults.ts";
import type { Node, NodeDescription } from "../../model/node.ts";
import {
  nextJobStatus,
  type Service,
  type ServiceSpec,
  specVersionOfThisWrite,
} from "../../model/service.ts";
import type { Task, TaskSpec } from "../../model/task.ts";
import { aTaskSpec } from "../../model/testing/rows.ts";
import type { Tables } from "../../store/types.ts";

export function testTaskSpec(overrides: Partial<TaskSpec> = {}): TaskSpec {
  return aTaskSpec(overrides);
}

export function testServiceSpec(overrides: Partial<ServiceSpec> = {}): ServiceSpec {
  return {
    name: "web",
    labels: {},
    mode: { kind: "replicated", replicas: 1 },
    task: testTaskSpec(),
    update: null,
    rollback: null,
    endpointMode: null,
    ports: [],
    ...overrides,
  };
}

export function testService(id: string, spec: ServiceSpec): Omit<Service, "meta"> {
  return {
    id,
    spec,
    specVersion: specVersionOfThisWrite,
    previousSpec: null,
    previousSpecVersion: null,
    updateStatus: null,
    ...nextJobStatus(spec, null, 0 as Task["status"]["at"]),
    endpoint: null,
  };
}

export function testDescription(overrides: Partial<NodeDescription> = {}): NodeDescription {
  return {
    hostname: "host",
    os: "linux",
    architecture: "x86_64",
    resources: { nanoCpus: 4_000_000_000, memoryBytes: 8_000_000_000 },
    genericResources: [],
    engineVersion: "0.1.0",
    engineLabels: {},
    dataPathAddress: "192.0.2.1",
    underlayMtu: 1500,
    routes: [],
    ...overrides,
  };
}

export function testNode(id: string, overrides: Partial<Node> = {}): Omit<Node, "meta"> {
  return {
    id,
    spec: { name: "", labels: {}, role: "worker", availability: "active" },
    description: testDescription({ hostname: id }),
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

export function testCluster(historyLimit = 5): Omit<Tables["clusters"], "meta"> {
  return {
    id: "cluster",
    spec: { ...defaultClusterSpec, taskHistoryLimit: historyLimit },
    rootCa: { certificatePem: "", keyPem: "", digest: "" },
    joinTokens: { worker: "", manager: "" },
    addressPools: ["10.0.0.0/8"],
    subnetSize: 24,
    dataPathPort: 4789,
    removedNodes: [],
  };
}

/** Returns a new, unassigned task of the service, with the given overrides. */
export function testTask(
  id: string,
  service: Pick<Service, "id" | "spec" | "specVersion">,
  overrides: Partial<Task> = {},
): Omit<Task, "meta"> {
  return {
    id,
    serviceId: service.id,
    serviceName: service.spec.name,
    serviceLabels: {},
    slot: 1,
    nodeId: null,
    spec: service.spec.task,
    specVersion: service.specVersion,
    desired: "running",
    startNotBefore: null,
    waitsFor: null,
    status: {
      state: "new",
      message: "",
      error: null,
      exitCode: null,
      containerId: null,
      pid: 0,
      at: 0 as Task["status"]["at"],
      appliedAt: null,
    },
    attachments: [],
    hostPorts: [],
    genericResources: [],
    ...overrides,
  };
}
