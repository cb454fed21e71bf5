/** The state of the fake backend, with sample data for tests. */

import type { TaskLogLine } from "../../backend/logs.ts";
import type { LocalNetwork } from "../../backend/networks.ts";
import type { LocalSwarm } from "../../backend/system.ts";
import type { StackJson } from "../../features/expiry/model/stack-json.ts";
import type { RouteStatus } from "../../features/http/model/status.ts";
import type { NodePathsJson } from "../../features/mesh/model/status.ts";
import type { InstantMs } from "../../lib/clock.ts";
import type { Cluster } from "../../model/cluster.ts";
import type { Container } from "../../model/container.ts";
import type { EngineEvent } from "../../model/event.ts";
import type { Image } from "../../model/image.ts";
import type { Network } from "../../model/network.ts";
import type { Node } from "../../model/node.ts";
import type { Secret } from "../../model/secret.ts";
import type { Service } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import {
  aCluster,
  aDescription,
  aNetwork,
  aNode,
  aService,
  aServiceSpec,
  aStatus,
  aTask,
  aTaskSpec,
} from "../../model/testing/rows.ts";
import type { Volume } from "../../model/volume.ts";

/** The data that a test can set. `calls` records the operations that the backend received. */
export interface FakeState {
  routes?: readonly RouteStatus[];
  stacks?: readonly StackJson[];
  paths?: readonly NodePathsJson[];
  swarm: LocalSwarm;
  cluster: Cluster;
  nodes: Node[];
  services: Service[];
  tasks: Task[];
  networks: Network[];
  secrets: Secret[];
  configs: Secret[];
  localNetworks: LocalNetwork[];
  images: Image[];
  /** The IDs of the images that services or revisions use. */
  retainedImages?: readonly string[];
  containers: Container[];
  volumes: Volume[];
  events: EngineEvent[];
  logLines: TaskLogLine[];
  /** Resolves when the signal of an event or log stream is aborted. */
  aborted: Promise<void>;
  calls: { readonly name: string; readonly value: unknown }[];
}

export const rootPem = `-----BEGIN CERTIFICATE-----
MIIBazCCARCgAwIBAgIUOs6+ATZgbe0UjT8D0RUG4fKQVBUwCgYIKoZIzj0EAwIw
EzERMA8GA1UEAxMIc3dhcm0tY2EwHhcNMjYxMTIwMTQ1NjAwWhcNNDYxMTE1MTQ1
NjAwWjATMREwDwYDVQQDEwhzd2FybS1jYTBZMBMGByqGSM49AgEGCCqGSM49AwEH
A0IABC9mNOMqHRD2NIaVlLlTy0uLPvqjphkBSTpCMN0S8Mp4G0pM0bF06cz/XK0s
bKrXjEjWU9zGrBltuXurweJo+xujQjBAMA4GA1UdDwEB/wQEAwIBBjAPBgNVHRMB
Af8EBTADAQH/MB0GA1UdDgQWBBR+Dst3Ox2KFeBTncw7acg32oOKGDAKBggqhkjO
PQQDAgNJADBGAiEAhCVcuWGoVIGRhkr9ktMBwfUdkZKNOqJZeB1z758M7LkCIQCf
PKlmti+jmn7xe11sdNBrrCVmMO7bSU3hGnd5tkE0jQ==
-----END CERTIFICATE-----
`;

const instant = (ms: number) => ms as InstantMs;
/** The fixed current time of the tests: 2026-11-20T15:00:00Z. */
export const now: InstantMs = instant(Date.UTC(2026, 10, 20, 15));
const meta = { version: 12, createdAt: instant(now - 60_123), updatedAt: instant(now - 5_000) };
export const ids = {
  node: "0nh20d1fy88pvctmqw1mxsy4f",
  worker: "1ab20d1fy88pvctmqw1mxsy4f",
  service: "meldexbtmg79kwl34za8ye0i9",
  global: "ac24y6xu9ncqtvaq37a9owbqc",
  network: "lg8fiyux0ksfsyenak5ow7hfo",
  task: "0nyurebyh5gbibfbsp214x23x",
  pending: "loly6cxsexdt4a9jsm1epj32r",
  container: "69bbddcba3ec35615899a643fa4c92fded9c0c507535a9e300f1b677aa15de7e",
  image: "sha256:3f04faf6d109d8782da17e84f5ddabf08a5b2cd9b5726a9bfd5ae0ae8ccebd0e",
} as const;

/** The task spec of the service "web". */
const webTask = aTaskSpec({ networks: [{ target: ids.network, aliases: ["www"] }] });

/**
 * Creates sample state: two nodes, a replicated service with a running and a pending task, a global
 * service, and some networks, images, containers and volumes.
 */
export function aFakeState(): FakeState {
  const cluster = aCluster({
    id: "p115lcv1kjbc79h9x2mslat77",
    meta,
    rootCa: { certificatePem: rootPem, keyPem: "", digest: "0".repeat(50) },
    joinTokens: {
      worker: `SWMTKN-1-${"0".repeat(50)}-${"1".repeat(25)}`,
      manager: `SWMTKN-1-${"0".repeat(50)}-${"2".repeat(25)}`,
    },
  });
  return {
    swarm: {
      state: "active",
      nodeId: ids.node,
      nodeAddress: "192.0.2.1",
      error: "",
      controlAvailable: true,
      managers: [{ nodeId: ids.node, address: "192.0.2.1:2377" }],
      nodeCount: 2,
      managerCount: 1,
      cluster,
      warnings: [],
    },
    cluster,
    nodes: nodes(),
    services: services(),
    tasks: tasks(),
    networks: [aNetwork(ids.network, { meta, spec: { ...aNetwork("x").spec, name: "ov1" } })],
    localNetworks: [
      { id: "4".repeat(64), name: "host", driver: "host", createdAtMs: now - 90_000, subnet: null },
      { id: "5".repeat(64), name: "none", driver: "null", createdAtMs: now - 90_000, subnet: null },
    ],
    images: images(),
    containers: containers(),
    secrets: [aFile("s1", { labels: { a: "b" } })],
    configs: [aFile("c1", {}), aFile("c2", { templating: "golang" })],
    volumes: [
      aVolume("data", { labels: { a: "b" } }),
      aVolume("e".repeat(64), { labels: { "com.docker.volume.anonymous": "" } }),
    ],
    events: [],
    logLines: [],
    aborted: Promise.resolve(),
    calls: [],
  };
}

function nodes(): Node[] {
  return [
    aNode(ids.node, {
      meta,
      spec: { name: "", labels: { zone: "a" }, role: "manager", availability: "active" },
      role: "manager",
      description: aDescription({ hostname: "m1" }),
      manager: { raftId: "r1", address: "192.0.2.1:2377" },
    }),
    aNode(ids.worker, { meta, description: aDescription({ hostname: "w1" }) }),
  ];
}

function services(): Service[] {
  return [
    aService(ids.service, {
      meta,
      spec: aServiceSpec("web", { mode: { kind: "replicated", replicas: 2 }, task: webTask }),
      specVersion: 12,
      previousSpec: aServiceSpec("web", { task: webTask }),
      updateStatus: {
        state: "completed",
        startedAt: instant(now - 9_000),
        completedAt: instant(now - 4_000),
        message: "update completed",
      },
    }),
    aService(ids.global, {
      meta,
      spec: aServiceSpec("everywhere", {
        mode: { kind: "global" },
        labels: { "com.docker.stack.namespace": "st" },
        endpointMode: "dnsrr",
      }),
      specVersion: 11,
    }),
  ];
}

function tasks(): Task[] {
  return [
    aTask(ids.task, {
      meta,
      serviceId: ids.service,
      slot: 1,
      nodeId: ids.node,
      spec: webTask,
      specVersion: 12,
      status: aStatus({
        state: "running",
        message: "started",
        containerId: ids.container,
        pid: 28_592,
        at: instant(now - 6_000),
      }),
      attachments: [
        {
          networkId: ids.network,
          address: "10.0.1.5",
          prefixLength: 24,
          mac: "02:42:0a:00:01:05",
          aliases: ["www"],
        },
      ],
    }),
    aTask(ids.pending, {
      meta,
      serviceId: ids.service,
      slot: 2,
      spec: webTask,
      specVersion: 11,
      status: aStatus({
        state: "pending",
        message: "pending task scheduling",
        error: "no suitable node (insufficient resources on 2 nodes)",
        at: instant(now - 6_000),
      }),
    }),
  ];
}

function images(): Image[] {
  return [
    {
      id: ids.image,
      tags: ["busybox:latest"],
      digests: [`busybox@sha256:${"7".repeat(64)}`],
      createdAt: instant(now - 86_400_000),
      author: "",
      comment: "",
      os: "linux",
      architecture: "amd64",
      variant: "",
      sizeBytes: 1_984_182,
      diffIds: [`sha256:${"8".repeat(64)}`],
      config: {
        env: ["PATH=/bin"],
        entrypoint: [],
        command: ["sh"],
        workingDir: "",
        user: "",
        labels: { maker: "us" },
        stopSignal: null,
        exposedPorts: ["80/tcp"],
        volumes: [],
        health: null,
        shell: [],
        onBuild: [],
        argsEscaped: false,
      },
      history: [
        {
          createdAt: instant(now - 86_400_000),
          createdBy: "ADD file",
          comment: "",
          emptyLayer: false,
        },
        {
          createdAt: instant(now - 86_400_000),
          createdBy: 'CMD ["sh"]',
          comment: "",
          emptyLayer: true,
        },
      ],
    },
  ];
}

function aContainer(): Container {
  return {
    id: ids.container,
    name: `web.1.${ids.task}`,
    imageRef: "busybox:latest",
    imageId: ids.image,
    spec: webTask.container,
    labels: { "com.docker.swarm.task.id": ids.task, "com.docker.swarm.service.name": "web" },
    createdAt: instant(now - 10_000),
    entrypoint: [],
    args: ["sleep", "1000"],
    env: ["A=b"],
    workingDir: "/",
    user: "",
    hostname: "69bbddcba3ec",
    stopSignal: "SIGTERM",
    stopTimeoutSeconds: 10,
    healthcheck: null,
    health: null,
    mounts: [],
    limits: { nanoCpus: 0, memoryBytes: 67_108_864, pids: 0 },
    readOnly: false,
    capabilityAdd: [],
    capabilityDrop: [],
    state: "running",
    paused: false,
    pid: 28_592,
    startedAt: instant(now - 6_000),
    finishedAt: null,
    exitCode: 0,
    oomKilled: false,
    error: "",
    logDriver: { name: "json-file", options: {} },
    logPath: "/var/lib/shoal/containers/x/json.log",
    networks: [
      {
        networkId: ids.network,
        networkName: "ov1",
        address: "10.0.1.5",
        prefixLength: 24,
        gateway: "10.0.1.1",
        mac: "02:42:0a:00:01:05",
        aliases: ["web", "www"],
      },
    ],
  };
}

function containers(): Container[] {
  return [
    aContainer(),
    {
      ...aContainer(),
      id: "a".repeat(64),
      name: "web.2.old",
      state: "exited",
      exitCode: 137,
      finishedAt: instant(now - 3_000),
    },
  ];
}

export function aVolume(name: string, overrides: Partial<Volume>): Volume {
  const mountpoint = `/var/lib/shoal/volumes/${name}/_data`;
  return {
    name,
    labels: {},
    options: {},
    createdAt: instant(now - 9_000),
    mountpoint,
    containerId: null,
    ...overrides,
  };
}

function aFile(name: string, spec: Partial<Secret["spec"]>): Secret {
  const data = Buffer.from(`data of ${name}`).toString("base64");
  return {
    id: name.padEnd(25, "0"),
    meta,
    spec: { name, labels: {}, data, templating: null, ...spec },
  };
}
