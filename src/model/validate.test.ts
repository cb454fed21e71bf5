/**
 * Checks that invalid specs are rejected with swarmkit's messages and that valid ones pass. Each
 * case changes one field of a valid spec.
 */
import { expect, test } from "vitest";
import { defaultClusterSpec, defaultUpdate } from "./defaults.ts";
import type { ContainerSpec, TaskSpec } from "./task.ts";
import { aMount, aNetwork, aServiceSpec, aTaskSpec } from "./testing/rows.ts";
import {
  validateClusterSpec,
  validateNetworkSpec,
  validateNodeSpec,
  validateServiceSpec,
} from "./validate.ts";

const task = (over: Partial<TaskSpec>) => aServiceSpec("web", { task: aTaskSpec(over) });
const container = (over: Partial<ContainerSpec>) =>
  task({ container: { ...aTaskSpec().container, ...over } });
const bind = aMount();
const fromPlugin = {
  noCopy: false,
  subpath: "",
  labels: {},
  driver: { name: "n".repeat(256), options: {} },
};
const restart = { condition: "any", delayNs: null, maxAttempts: null, windowNs: null } as const;
const placement = { constraints: [], spreadOver: [], maxReplicas: 0, platforms: [] };
const health = {
  test: ["CMD", "true"],
  intervalNs: 0,
  timeoutNs: 0,
  startPeriodNs: 0,
  startIntervalNs: 0,
  retries: 0,
};
const digest = `sha256:${"a".repeat(64)}`;

const good = [
  aServiceSpec("web"),
  aServiceSpec("a".repeat(63)),
  aServiceSpec("a_b-c--d", { mode: { kind: "replicated", replicas: 0 } }),
  ...[
    "a",
    "a/b:1",
    `reg.io:5000/a/b@${digest}`,
    "localhost/x",
    `127.0.0.1:5000/web:1@${digest}`,
  ].map((image) => container({ image })),
  container({ mounts: [bind, { ...bind, kind: "tmpfs", source: null, target: "/tmp" }] }),
  container({ capabilityAdd: ["CAP_NET_ADMIN", "net_raw"], capabilityDrop: ["ALL"] }),
  container({ ulimits: [{ name: "nofile", soft: 5, hard: -1 }] }),
  container({ stopSignal: "SIGRTMIN+3", hostname: "a.b-c", dir: "/x" }),
  container({ hostname: "my_app" }),
  container({ hostname: "web-." }),
  container({ hostname: "h".repeat(64) }),
  task({
    placement: {
      ...placement,
      constraints: ["node.labels.a == b c"],
      spreadOver: ["node.labels.z", "node.id"],
    },
  }),
  task({ limits: { nanoCpus: 0, memoryBytes: 4_194_304, pids: 0 } }),
];
test.each(good.map((spec) => [spec]))("accepts %j", (spec) => {
  expect(() => validateServiceSpec(spec)).not.toThrow();
});

const job = { kind: "replicated-job", maxConcurrent: 1, totalCompletions: 2 } as const;
const bad = [
  [aServiceSpec(""), "meta: name must be provided"],
  [aServiceSpec("a.b"), "name must be valid as a DNS name component"],
  [aServiceSpec("-a"), "name must be valid as a DNS name component"],
  // A backtracking pattern would take years to reject this name.
  [aServiceSpec(`${"a".repeat(61)}.b`), "name must be valid as a DNS name component"],
  [aServiceSpec("é"), "name must be valid as a DNS name component"],
  [aServiceSpec("a".repeat(64)), "name must be 63 characters or fewer"],
  [aServiceSpec(`${"a-".repeat(5000)}!`), "name must be 63 characters or fewer"],
  [
    aServiceSpec("w", { mode: { kind: "replicated", replicas: -1 } }),
    "Number of replicas must be non-negative",
  ],
  [aServiceSpec("w", { mode: job, update: defaultUpdate }), "Jobs may not have an update config"],
  [
    aServiceSpec("w", { mode: job, rollback: defaultUpdate }),
    "Jobs may not have a rollback config",
  ],
  [aServiceSpec("w", { labels: { "shoal.schedule": "0 0 * * *" } }), "is for jobs only"],
  [
    aServiceSpec("w", { labels: { "shoal.drain": "later" } }),
    "invalid label shoal.drain=later: expected start-first or stop-first",
  ],
  [
    aServiceSpec("w", { mode: job, labels: { "shoal.schedule": "daily" } }),
    "invalid label shoal.schedule=daily: expected five fields",
  ],
  [
    aServiceSpec("w", { mode: { ...job, maxConcurrent: -1 } }),
    "Maximum concurrent jobs must not be negative",
  ],
  [
    aServiceSpec("w", { mode: { ...job, totalCompletions: -1 } }),
    "Total completed jobs must not be negative",
  ],
  [container({ image: "" }), "ContainerSpec: image reference must be provided"],
  [container({ image: "a/B" }), 'ContainerSpec: "a/B" is not a valid repository/tag'],
  [container({ image: "a:!" }), "is not a valid repository/tag"],
  [container({ image: "a@sha256:1" }), "is not a valid repository/tag"],
  [container({ image: "f".repeat(64) }), "is not a valid repository/tag"],
  [container({ env: ["=x"] }), "invalid environment variable: =x"],
  [container({ stopGraceNs: -1 }), "stop-grace-period cannot be negative"],
  [
    aServiceSpec("web", { labels: { "shoal.restart.max-delay": "5" } }),
    "expected a positive duration",
  ],
  [container({ stopSignal: "FOO" }), "invalid stop signal: FOO"],
  [
    aServiceSpec("web", { mode: { kind: "replicated", replicas: 100_001 } }),
    "too many replicas (100001): a service can have at most 100000",
  ],
  [container({ stopSignal: "!" }), "invalid stop signal: !"],
  [container({ hostname: "a b" }), "invalid hostname: a b"],
  [container({ health: { ...health, test: ["RUN", "x"] } }), 'or ["CMD-SHELL", COMMAND], not'],
  [container({ health: { ...health, test: ["CMD"] } }), 'not ["CMD"]'],
  [container({ health: { ...health, retries: -1 } }), "Retries in HealthConfig cannot be negative"],
  [container({ health: { ...health, timeoutNs: 1 } }), "Timeout in HealthConfig cannot be less"],
  [container({ hostname: "a\nb" }), "invalid hostname"],
  [container({ hostname: "h".repeat(65) }), "it has 65 bytes, but the maximum is 64"],
  [container({ dir: "x" }), "working directory 'x' is invalid"],
  [container({ oomScoreAdj: 1001 }), "range for oom score adj is [-1000, 1000]"],
  [container({ capabilityAdd: ["CAP_FLY"] }), 'invalid capability: "CAP_FLY"'],
  [container({ ulimits: [{ name: "x", soft: 1, hard: 1 }] }), "invalid ulimit type: x"],
  [container({ ulimits: [{ name: "core", soft: 2, hard: 1 }] }), "ulimit soft limit must be less"],
  [container({ dns: { nameservers: ["x"], search: [], options: [] } }), "invalid nameserver x"],
  [container({ mounts: [{ ...bind, target: "" }] }), "field Target must not be empty"],
  [
    container({ mounts: [{ ...bind, target: "x" }] }),
    "invalid mount target, must be an absolute path: x",
  ],
  [container({ mounts: [{ ...bind, target: "/.//" }] }), "destination can't be '/'"],
  [
    container({ mounts: [{ ...bind, source: "x" }] }),
    "invalid bind mount source, must be an absolute path: x",
  ],
  [
    container({ mounts: [{ ...bind, kind: "volume", source: "a b" }] }),
    'create a b: "a b" includes invalid characters for a local volume name',
  ],
  [
    container({ mounts: [{ ...bind, kind: "volume", source: null, volume: fromPlugin }] }),
    "must not be longer than 255 characters",
  ],
  [
    container({ mounts: [{ ...bind, kind: "tmpfs" }] }),
    "invalid tmpfs source, source must be empty",
  ],
  [container({ mounts: [bind, { ...bind, target: "/srv/" }] }), "duplicate mount point: /srv/"],
  [
    task({ limits: { nanoCpus: 1, memoryBytes: 0, pids: 0 } }),
    "invalid cpu value 1e-9: Must be at least 0.001",
  ],
  [
    task({ reservations: { nanoCpus: 0, memoryBytes: 1024 } }),
    "invalid memory value 1024: Must be at least 4MiB",
  ],
  [task({ reservations: { nanoCpus: -1, memoryBytes: 0 } }), "invalid cpu value"],
  [task({ limits: { nanoCpus: 0, memoryBytes: 0, pids: -1 } }), "invalid pids limit -1"],
  [task({ restart: { ...restart, delayNs: -1 } }), "TaskSpec: restart-delay cannot be negative"],
  [task({ restart: { ...restart, windowNs: -1 } }), "TaskSpec: restart-window cannot be negative"],
  [
    task({ placement: { ...placement, constraints: ["node.role"] } }),
    "constraint expected one operator from ==, !=",
  ],
  [task({ placement: { ...placement, constraints: ["a==b"] } }), "key 'a' is invalid"],
  [task({ placement: { ...placement, constraints: ["node.id=="] } }), "value '' is invalid"],
  [
    task({
      networks: [
        { target: "n", aliases: [] },
        { target: "n", aliases: [] },
      ],
    }),
    "network n is given twice",
  ],
  [
    aServiceSpec("w", { update: { ...defaultUpdate, delayNs: -1 } }),
    "TaskSpec: update-delay cannot be negative",
  ],
  [
    aServiceSpec("w", { update: { ...defaultUpdate, monitorNs: -1 } }),
    "TaskSpec: update-monitor cannot be negative",
  ],
  [
    aServiceSpec("w", { update: { ...defaultUpdate, maxFailureRatio: 1.1 } }),
    "update-maxfailureratio cannot be less than 0 or bigger than 1",
  ],
  [
    aServiceSpec("w", { rollback: { ...defaultUpdate, maxFailureRatio: 7 } }),
    "rollback-maxfailureratio cannot be",
  ],
] as const;
test.each(bad)("rejects %#: %j", (spec, message) => {
  expect(() => validateServiceSpec(spec)).toThrow(message);
  expect(() => validateServiceSpec(spec)).toThrow("rpc error: code = InvalidArgument desc = ");
});

test("a network needs a valid name, and its gateway needs a subnet", () => {
  const { spec } = aNetwork("n");
  const network = { ...spec, name: "net" };
  expect(() => validateNetworkSpec(network)).not.toThrow();
  expect(() => validateNetworkSpec({ ...network, name: "a b" })).toThrow("DNS name component");
  expect(() => validateNetworkSpec({ ...network, gateway: "x", subnet: "10.0.0.0/8" })).toThrow(
    "invalid gateway x",
  );
  expect(() => validateNetworkSpec({ ...network, gateway: "10.0.0.1" })).toThrow(
    "has no matching subnet",
  );
});

test("a node label needs a name", () => {
  const spec = { name: "", labels: {}, role: "worker", availability: "active" } as const;
  expect(() => validateNodeSpec(spec)).not.toThrow();
  expect(() => validateNodeSpec({ ...spec, labels: { "": "x" } })).toThrow("must have a name");
});

const badClusters = [
  [{ name: "other" }, 'swarm spec must be named "default"'],
  [{ nodeCertExpiryNs: 1 }, "minimum certificate expiry time is: 1h0m0s"],
  [{ heartbeatPeriodNs: -1 }, "heartbeat time period cannot be a negative duration"],
  [{ heartbeatTick: 0 }, "heartbeat tick must be at least 1"],
  [{ electionTick: 1 }, "election tick must be greater than the heartbeat tick"],
  [{ snapshotInterval: 0 }, "snapshot interval must be at least 1"],
] as const;
test.each(badClusters)("rejects the cluster spec %j", (over, message) => {
  expect(() => validateClusterSpec(defaultClusterSpec)).not.toThrow();
  expect(() => validateClusterSpec({ ...defaultClusterSpec, ...over })).toThrow(message);
});

test("accepts a rollback action of rollback, and a per-node limit on a global service", () => {
  const spec = aServiceSpec("w", {
    mode: { kind: "global" },
    rollback: { ...defaultUpdate, failureAction: "rollback" },
  });
  const placement = { constraints: [], spreadOver: [], maxReplicas: 1, platforms: [] };
  expect(() => validateServiceSpec({ ...spec, task: { ...spec.task, placement } })).not.toThrow();
});

test.each([
  [{ memoryBytes: 0, swapBytes: 0 }, "memory swap provided, but no memory-limit was set"],
  [{ swapBytes: -2 }, "invalid SwapBytes -2"],
  [{ swappiness: 101 }, "invalid MemorySwappiness 101"],
])("rejects the limits %j", (given, message) => {
  const spec = aServiceSpec("w", {});
  const limits = { nanoCpus: 0, memoryBytes: 2 ** 26, pids: 0, ...given };
  expect(() => validateServiceSpec({ ...spec, task: { ...spec.task, limits } })).toThrow(message);
});
