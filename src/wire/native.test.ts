/**
 * Checks that the TypeScript types and the frames in native/testdata match exactly. The Rust tests
 * read and write the same files.
 */

import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import type {
  NativeCall,
  NativeContainer,
  NativeEvent,
  NativeExecExit,
  NativeFailure,
  NativeReply,
  NativeRequest,
  NativeResults,
  NetworkOp,
} from "./native.ts";
import type { PolicyOp } from "./native-policy.ts";

function fixture(name: string): readonly unknown[] {
  const url = new URL(`../../native/testdata/${name}`, import.meta.url);
  return JSON.parse(readFileSync(url, "utf8"));
}
/** Returns the values as the core would receive them. */
function sent(values: readonly unknown[]): unknown {
  return JSON.parse(JSON.stringify(values));
}

const containerId = "web.1.k3j2";
const mac = "02:42:0a:00:01:06";
const remote = "192.168.0.3";

const create: Extract<NativeRequest, { call: "create" }> = {
  id: 2,
  call: "create",
  containerId,
  spec: {
    ociVersion: "1.2.0",
    process: {
      terminal: false,
      user: { uid: 1000, gid: 1000, additionalGids: [10] },
      args: ["nginx", "-g", "daemon off;"],
      env: ["PATH=/usr/bin:/bin", "GREETING=grüß"],
      cwd: "/srv",
      capabilities: {
        bounding: ["CAP_CHOWN"],
        effective: ["CAP_CHOWN"],
        permitted: ["CAP_CHOWN"],
        inheritable: [],
        ambient: [],
      },
      rlimits: [{ type: "RLIMIT_NOFILE", hard: 1_048_576, soft: 1024 }],
      noNewPrivileges: false,
      oomScoreAdj: null,
    },
    root: { path: "rootfs", readonly: true },
    hostname: "web",
    mounts: [
      {
        destination: "/proc",
        type: "proc",
        source: "proc",
        options: ["nosuid", "noexec", "nodev"],
      },
      { destination: "/data", type: "bind", source: "/var/lib/data", options: ["rbind", "ro"] },
    ],
    annotations: { "org.shoal.task": "k3j2" },
    linux: {
      namespaces: [
        { type: "mount", path: null },
        { type: "pid", path: null },
      ],
      resources: {
        memory: { limit: 67_108_864, reservation: null, swap: 134_217_728 },
        cpu: { shares: null, quota: 50_000, period: 100_000, cpus: null },
        pids: { limit: 100 },
      },
      cgroupsPath: `/shoal/${containerId}`,
      maskedPaths: ["/proc/kcore"],
      readonlyPaths: ["/proc/sys"],
      sysctl: { "net.core.somaxconn": "1024" },
    },
  },
  rootfs: {
    layers: ["/var/lib/shoal/layers/a", "/var/lib/shoal/layers/b"],
    directory: `/var/lib/shoal/containers/${containerId}`,
    keep: true,
  },
  log: {
    path: `/var/lib/shoal/logs/${containerId}.log`,
    maxSizeBytes: 10_485_760,
    maxFiles: 3,
    mode: "non-blocking",
    maxBufferBytes: 4_194_304,
    compress: true,
  },
  stdin: "once",
  consoleSize: { rows: 24, columns: 80 },
  seccomp: "default",
  health: {
    test: ["CMD-SHELL", "wget -q -O- localhost || exit 1"],
    intervalMs: 30_000,
    timeoutMs: 30_000,
    startPeriodMs: 0,
    startIntervalMs: 5_000,
    retries: 3,
  },
};

/** One example of each operation. A new operation does not compile until it is added here. */
const ops: { readonly [Op in NetworkOp | PolicyOp as Op["op"]]: Op } = {
  "sandbox-add": { op: "sandbox-add", sandbox: "n1" },
  "sandbox-remove": { op: "sandbox-remove", sandbox: "n1" },
  "bridge-add": { op: "bridge-add", sandbox: "n1", address: "10.0.1.1/24", mac, mtu: 1450 },
  "host-bridge-add": {
    op: "host-bridge-add",
    device: "docker0",
    address: "172.17.0.1/16",
    mtu: 1500,
    mode: "nat",
    isolated: false,
  },
  "host-bridge-remove": { op: "host-bridge-remove", device: "docker0" },
  "host-endpoint-add": {
    op: "host-endpoint-add",
    bridge: "docker0",
    port: "veth1",
    containerId: "c1",
    name: "eth0",
    address: "172.17.0.2/16",
    mac: "02:42:ac:11:00:02",
    mtu: 1500,
    gateway: "172.17.0.1",
  },
  "host-endpoint-remove": { op: "host-endpoint-remove", bridge: "docker0", port: "veth1" },
  "uplink-add": {
    op: "uplink-add",
    sandbox: "n1",
    device: "shoal001001",
    address: "169.254.128.1",
    subnet: "10.0.1.0/24",
    masquerade: true,
  },
  "uplink-remove": { op: "uplink-remove", sandbox: "n1", device: "shoal001001" },
  "ipv6-add": { op: "ipv6-add", sandbox: "n1", address: "fd00::1/64" },
  "mtu-set": {
    op: "mtu-set",
    sandbox: "n1",
    mtu: 1350,
    ports: [{ port: "v1", containerId: "c1" }],
  },
  "service-put": {
    op: "service-put",
    sandbox: "n1",
    address: "10.0.1.9",
    backends: ["10.0.1.5", "10.0.1.6"],
  },
  "service-remove": { op: "service-remove", sandbox: "n1", address: "10.0.1.9" },
  "port-put": {
    op: "port-put",
    protocol: "tcp",
    port: 8080,
    address: "127.0.0.1",
    targets: [{ address: "10.0.1.5", port: 80 }],
    keepsClient: true,
  },
  "port-remove": {
    op: "port-remove",
    protocol: "tcp",
    port: 8080,
    address: "127.0.0.1",
  },
  "vxlan-add": {
    op: "vxlan-add",
    sandbox: "n1",
    vni: 4097,
    local: "192.168.0.2",
    port: 4789,
    mtu: 1450,
  },
  "encryption-put": {
    op: "encryption-put",
    port: 4790,
    local: "192.168.0.2",
    remotes: [remote],
    secrets: [{ number: 7, secret: "0f".repeat(32) }],
    sending: 7,
  },
  "encryption-remove": { op: "encryption-remove" },
  "endpoint-add": {
    op: "endpoint-add",
    sandbox: "n1",
    port: "v1",
    containerId,
    name: "eth0",
    address: "10.0.1.5/24",
    mac: "02:42:0a:00:01:05",
    mtu: 1450,
    gateway: "10.0.1.1",
    ipv6: { address: "fd00::5/64", gateway: null },
  },
  "endpoint-remove": { op: "endpoint-remove", sandbox: "n1", port: "v1" },
  "fdb-put": { op: "fdb-put", sandbox: "n1", mac, remote },
  "fdb-remove": { op: "fdb-remove", sandbox: "n1", mac, remote },
  "neighbour-put": { op: "neighbour-put", sandbox: "n1", address: "10.0.1.6", mac },
  "neighbour-remove": { op: "neighbour-remove", sandbox: "n1", address: "10.0.1.6" },
  "policy-put": {
    op: "policy-put",
    containerId: "c1",
    interfaces: [
      {
        name: "eth0",
        addresses: ["10.0.1.5"],
        openPorts: [],
        clients: [{ addresses: ["10.0.1.6"], ports: [{ protocol: "tcp", port: 80 }] }],
      },
    ],
  },
  "source-guard-put": { op: "source-guard-put", sandbox: "n1", ports: null },
  "tunnel-guard-put": { op: "tunnel-guard-put", port: 4789 },
};

const requests: { readonly [Call in NativeCall]: Extract<NativeRequest, { call: Call }> } = {
  hello: { id: 1, call: "hello", version: 1 },
  create,
  start: { id: 3, call: "start", containerId },
  kill: { id: 4, call: "kill", containerId, signal: "SIGTERM", all: false },
  delete: { id: 5, call: "delete", containerId, force: true },
  state: { id: 6, call: "state", containerId },
  list: { id: 7, call: "list" },
  pids: { id: 8, call: "pids", containerId },
  "directory-size": { id: 70, call: "directory-size", path: "/var/lib/shoal/upper" },
  network: { id: 9, call: "network", ops: Object.values(ops) },
  "network-dump": { id: 10, call: "network-dump" },
  "network-features": { id: 29, call: "network-features" },
  "firewall-changes": { id: 40, call: "firewall-changes" },
  "firewall-state": { id: 41, call: "firewall-state" },
  "mesh-put": {
    id: 42,
    call: "mesh-put",
    device: "wg-shoal-abc123",
    privateKey: "abababababababababababababababababababababababababababababababab",
    port: 2377,
    mtu: 1420,
    pathMtu: 1408,
    address: "247.0.0.1",
    relayAddresses: ["247.0.16.1"],
    isRelay: false,
    vxlanPorts: [4789, 4790],
    isExclusive: true,
  },
  "mesh-read": { id: 43, call: "mesh-read", device: "wg-shoal-abc123" },
  "mesh-update": {
    id: 44,
    call: "mesh-update",
    device: "wg-shoal-abc123",
    peers: [
      {
        key: "abababababababababababababababababababababababababababababababab",
        allowed: [["247.0.0.2", 32]],
        endpoint: "192.0.2.2:2377",
      },
    ],
    detours: [{ to: "247.0.0.2", source: "247.0.16.1", destination: "247.0.16.2" }],
    pings: [{ address: "247.0.0.2", bytes: 44 }],
  },
  "mesh-remove": { id: 45, call: "mesh-remove" },
  "hold-put": { id: 60, call: "hold-put", holds: [], keepsOthers: false },
  "hold-list": { id: 61, call: "hold-list" },
  "connections-count": { id: 62, call: "connections-count", sandboxes: [] },
  "network-probe": {
    id: 28,
    call: "network-probe",
    sandbox: "n1",
    targets: [{ address: "10.0.1.6", bytes: 84 }],
    timeoutMs: 1000,
  },
  resolver: {
    id: 11,
    call: "resolver",
    zones: [
      {
        networkId: "n1",
        networkName: "front",
        records: [{ name: "web", addresses: ["10.0.1.5", "10.0.1.6"], ttlSeconds: 5 }],
      },
    ],
    clients: [{ containerId, networkIds: ["n1"], upstreams: ["9.9.9.9"], inside: true }],
    removeZones: ["n2"],
    removeClients: ["web.2.x9"],
  },
  unpack: {
    id: 12,
    call: "unpack",
    archive: "/tmp/layer.tar.gz",
    digest: null,
    diffId: null,
    destination: "/var/lib/shoal/layers/a",
    devices: "make",
  },
  shutdown: { id: 13, call: "shutdown" },
  exec: {
    id: 14,
    call: "exec",
    containerId,
    execId: "e1",
    process: { ...create.spec.process, terminal: true, args: ["sh"] },
    consoleSize: { rows: 24, columns: 80 },
    stdin: true,
    stdout: true,
    stderr: false,
  },
  execs: { id: 16, call: "execs", containerId },
  attach: { id: 17, call: "attach", containerId, stdin: true, stdout: true, stderr: true },
  resize: { id: 18, call: "resize", containerId, execId: null, rows: 24, columns: 80 },
  pause: { id: 19, call: "pause", containerId, resumeAfterMs: 30_000 },
  resume: { id: 20, call: "resume", containerId },
  lease: {
    id: 50,
    call: "lease",
    containerId,
    deadlineMs: 90_000,
    graceMs: 10_000,
    stopSignal: "SIGTERM",
  },
  "boot-time": { id: 51, call: "boot-time" },
  features: { id: 52, call: "features" },
  update: {
    id: 21,
    call: "update",
    containerId,
    resources: { memory: null, cpu: null, pids: { limit: 50 } },
  },
  stats: { id: 22, call: "stats", containerId },
  diff: {
    id: 24,
    call: "diff",
    upper: "/var/lib/shoal/containers/a/upper",
    compression: "gzip",
  },
  export: {
    id: 25,
    call: "export",
    layers: ["/var/lib/shoal/layers/a"],
    upper: "/var/lib/shoal/containers/a/upper",
    compression: "none",
  },
  run: { ...create, id: 27, call: "run" },
};

const running: NativeContainer = {
  containerId,
  status: "running",
  pid: 4711,
  createdAtMs: 1_700_000_000_000,
  startedAtMs: 1_700_000_000_005,
  exit: null,
  health: {
    status: "unhealthy",
    failingStreak: 3,
    results: [
      { startedAtMs: 1_700_000_000_100, endedAtMs: 1_700_000_000_200, exitCode: 1, output: "no\n" },
    ],
  },
};
const execExit: NativeExecExit = {
  exitCode: 143,
  signal: "SIGTERM",
  finishedAtMs: 1_700_000_001_000,
};
const busy: NativeFailure = {
  code: "conflict",
  errno: 16,
  message: "Device or resource busy (os error 16)",
  doing: 'adding sandbox "n1"',
};
const tar = {
  diffId: "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855",
  bytes: 10_240,
  files: 3,
  fileBytes: 14,
};
const gzipDigest = "sha256:1d8f0b1b1f1a6a1b4b5c6d7e8f90a1b2c3d4e5f60718293a4b5c6d7e8f90a1b2";
const results: NativeResults = {
  hello: { version: 1, pid: 99, binary: "shoal-core 0.1.0", cgroup: "hybrid" },
  create: { pid: 4711 },
  run: { pid: 4711, startedAtMs: 1_700_000_000_005 },
  start: {},
  kill: {},
  delete: {},
  state: {
    ...running,
    health: null,
    status: "stopped",
    pid: 0,
    exit: {
      exitCode: 137,
      exitCodeKnown: true,
      signal: "SIGKILL",
      oomKilled: true,
      finishedAtMs: 1_700_000_001_000,
    },
  },
  list: { containers: [running] },
  pids: { pids: [4711, 4712] },
  "directory-size": { bytes: 4096 },
  network: { failures: [null, busy] },
  "network-dump": {
    sandboxes: [
      {
        sandbox: "n1",
        bridge: { address: "10.0.1.1/24", mtu: 1450 },
        vxlan: { vni: 4097, local: "192.168.0.2", port: 4789, mtu: 1450 },
        ports: ["v1"],
        fdb: [{ mac, remote }],
        neighbours: [{ address: "10.0.1.6", mac }],
        uplink: {
          device: "shoal001001",
          address: "169.254.128.1",
          subnet: "10.0.1.0/24",
          masquerade: true,
        },
        services: [{ address: "10.0.1.9", backends: ["10.0.1.5", "10.0.1.6"] }],
        ipv6: "fd00::1/64",
      },
      {
        sandbox: "n2",
        bridge: null,
        vxlan: null,
        ports: [],
        fdb: [],
        neighbours: [],
        uplink: null,
        services: [],
      },
    ],
    bridges: [
      {
        device: "docker0",
        settings: { address: "172.17.0.1/16", mtu: 1500, mode: "nat", isolated: false },
        ports: ["veth1"],
      },
    ],
    ports: [
      {
        protocol: "tcp",
        port: 8080,
        address: "127.0.0.1",
        targets: [{ address: "10.0.1.5", port: 80 }],
        keepsClient: true,
      },
    ],
    encryption: { port: 4790, local: "192.168.0.2", remotes: [remote], secrets: [7], sending: 7 },
  },
  "network-features": { encryption: null },
  "firewall-changes": { ownTable: true, host: false, overflow: false },
  "firewall-state": { interfaces: ["docker0"], foreignBridges: ["virbr0"], tables: ["ip filter"] },
  "mesh-put": { state: null },
  "mesh-read": { state: null },
  "mesh-update": { state: null },
  "mesh-remove": { state: null },
  "hold-put": {},
  "hold-list": { waiting: [{ id: "s1", client: "10.0.1.6" }] },
  "connections-count": { counts: { s1: { open: 2, opened: 1 } } },
  "network-probe": { answered: [true] },
  resolver: {},
  unpack: { digest: gzipDigest, ...tar },
  shutdown: {},
  exec: { pid: 4712 },
  execs: {
    execs: [
      { execId: "e0", pid: 0, startedAtMs: 1_700_000_000_010, exit: execExit },
      { execId: "e1", pid: 4712, startedAtMs: 1_700_000_000_020, exit: null },
    ],
  },
  attach: { terminal: false },
  resize: {},
  pause: {},
  resume: {},
  lease: {},
  "boot-time": { nowMs: 60_000 },
  features: { runtimes: true, hooks: true },
  update: {},
  stats: {
    readAtMs: 1_700_000_001_000,
    cpu: {
      totalNs: 3_000_000,
      userNs: 2_000_000,
      systemNs: 1_000_000,
      throttledNs: 0,
      periods: 0,
      throttledPeriods: 0,
    },
    systemCpuNs: 9_000_000_000,
    onlineCpus: 2,
    memory: {
      usageBytes: 2_097_152,
      inactiveFileBytes: 4096,
      limitBytes: 67_108_864,
      details: { anon: 1_048_576, inactive_file: 4096 },
    },
    pids: { current: 2, limit: 100 },
    block: { readBytes: 4096, writeBytes: 0, reads: 1, writes: 0 },
    networks: [
      {
        name: "eth0",
        rxBytes: 1500,
        rxPackets: 10,
        rxErrors: 0,
        rxDropped: 0,
        txBytes: 700,
        txPackets: 7,
        txErrors: 0,
        txDropped: 0,
      },
    ],
  },
  diff: { digest: gzipDigest, size: 512, ...tar },
  export: { digest: tar.diffId, size: tar.bytes, ...tar },
};

const failures: readonly NativeReply[] = [
  {
    id: 3,
    ok: false,
    code: "invalid",
    errno: 2,
    message: 'exec: "nope": executable file not found in $PATH',
    doing: 'starting process "nope"',
  },
  {
    id: 8,
    ok: false,
    code: "not-found",
    errno: null,
    message: "No such container: x",
    doing: "looking for container x",
  },
];

const events: readonly NativeEvent[] = [
  {
    event: "exit",
    containerId,
    exitCode: 137,
    exitCodeKnown: false,
    signal: null,
    oomKilled: false,
    finishedAtMs: 1_700_000_001_000,
  },
  { event: "oom", containerId },
  { event: "exec-exit", containerId, execId: "e1", ...execExit },
  { event: "health", containerId, status: "unhealthy" },
  { event: "pause-expired", containerId },
  { event: "held", id: "s1", client: "10.0.1.6" },
];

function byId(frames: readonly unknown[]): readonly unknown[] {
  const key = (frame: unknown) => {
    const { id, ok } = frame as NativeReply;
    return id * 2 + (ok ? 0 : 1);
  };
  return [...frames].sort((a, b) => key(a) - key(b));
}

test("requests.json contains exactly the requests that the daemon can send", () => {
  expect(sent(Object.values(requests))).toEqual(fixture("requests.json"));
});

test("replies.json contains the reply of every call, as the daemon reads it", () => {
  const successes: readonly NativeReply[] = Object.values(requests).map((request) => ({
    id: request.id,
    ok: true,
    value: results[request.call],
  }));
  expect(byId(fixture("replies.json"))).toEqual(sent(byId([...successes, ...failures])));
});

test("events.json contains every event, as the daemon reads it", () => {
  expect(fixture("events.json")).toEqual(sent(events));
});
