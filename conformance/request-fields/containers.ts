/** The request fields of containers and exec instances, by class. */
import { ids } from "../../src/api/testing/fake-state.ts";
import {
  carriedOut,
  endpoint,
  type Group,
  health,
  logQuery,
  mebibyte,
  mount,
  nested,
  noMatch,
  type Operation,
  refused,
  refusedByName,
  ulimit,
  withoutEffect,
} from "./classes.ts";
import { type Fields, under } from "./fields.ts";

/** The resources that both create and update apply. */
const changeable: readonly Group[] = [
  carriedOut({
    CpuShares: 512,
    Memory: 64 * mebibyte,
    BlkioWeight: 300,
    CpuPeriod: 50_000,
    CpuQuota: 25_000,
    CpuRealtimePeriod: 500_000,
    CpuRealtimeRuntime: 1_000,
    CpusetCpus: "0",
    CpusetMems: "0",
    MemoryReservation: 32 * mebibyte,
    NanoCpus: 5e8,
    PidsLimit: 32,
  }),
  carriedOut({ MemorySwap: 96 * mebibyte }, { Memory: 64 * mebibyte }),
  carriedOut(under("RestartPolicy.", { Name: "always", MaximumRetryCount: 2 }), {
    "RestartPolicy.Name": "on-failure",
  }),
  withoutEffect({ KernelMemoryTCP: 8 * mebibyte, CpuCount: 1, CpuPercent: 50 }),
  refused("Maximum IO", { IOMaximumIOps: 5, IOMaximumBandwidth: 5 }),
];

const rate = carriedOut({ Path: "/dev/b", Rate: 9 }, { Path: "/dev/a", Rate: 5 });
/** The resources that only create applies. */
const fixed: readonly Group[] = [
  carriedOut({
    CgroupParent: "/p",
    DeviceCgroupRules: ["c 1:3 r"],
    MemorySwappiness: 7,
    OomKillDisable: true,
    Init: true,
  }),
  ...nested("BlkioWeightDevice[].", [
    carriedOut({ Path: "/dev/b", Weight: 200 }, { Path: "/dev/a", Weight: 100 }),
  ]),
  ...["ReadBps", "WriteBps", "ReadIOps", "WriteIOps"].flatMap((name) =>
    nested(`BlkioDevice${name}[].`, [rate]),
  ),
  ...nested("Devices[].", [
    carriedOut(
      { PathOnHost: "/dev/b", PathInContainer: "/dev/c", CgroupPermissions: "r" },
      { PathOnHost: "/dev/a" },
    ),
  ]),
  ...nested("DeviceRequests[].", [
    carriedOut(
      { Driver: "cdi", Count: 1, DeviceIDs: ["0"], Capabilities: [["gpu"]] },
      { Driver: "nvidia" },
    ),
    withoutEffect({ Options: { a: "b" } }, { Driver: "nvidia" }, "DeviceRequests.Options"),
  ]),
  ...nested("Ulimits[].", [ulimit]),
];

const hostConfig: readonly Group[] = [
  ...changeable,
  ...fixed,
  ...nested("Mounts[].", mount),
  carriedOut({
    Binds: ["/a:/b"],
    "LogConfig.Type": "local",
    "LogConfig.Config": { "max-size": "1m" },
    NetworkMode: "host",
    AutoRemove: true,
    VolumeDriver: "local",
    VolumesFrom: ["c1"],
    ConsoleSize: [20, 70],
    CapAdd: ["NET_ADMIN"],
    CapDrop: ["CHOWN"],
    CgroupnsMode: "host",
    Dns: ["192.0.2.1"],
    DnsOptions: ["ndots:3"],
    DnsSearch: ["a.test"],
    ExtraHosts: ["a:192.0.2.1"],
    GroupAdd: ["7"],
    IpcMode: "host",
    Links: ["c1:b"],
    OomScoreAdj: 5,
    PidMode: "host",
    Privileged: true,
    PublishAllPorts: true,
    ReadonlyRootfs: true,
    SecurityOpt: ["no-new-privileges"],
    Tmpfs: { "/t": "" },
    UTSMode: "host",
    ShmSize: mebibyte,
    Sysctls: { "net.ipv4.ip_forward": "1" },
    UsernsMode: "host",
    MaskedPaths: ["/a"],
    ReadonlyPaths: ["/a"],
  }),
  ...nested("PortBindings.*[].", [
    carriedOut({ HostIp: "127.0.0.1", HostPort: "81" }, { HostPort: "80" }),
  ]),
  withoutEffect({
    ContainerIDFile: "/a",
    Cgroup: "container:a",
    Annotations: { a: "b" },
  }),
  carriedOut({ StorageOpt: { size: "1g" } }),
  carriedOut({ Runtime: "other" }),
  refused("isolation", { Isolation: "hyperv" }),
];

const create: Operation = {
  request: "POST /containers/create",
  base: { Image: "busybox", "HostConfig.ShmSize": 0 },
  groups: [
    carriedOut({
      "?name": "a",
      "?platform": "linux/amd64",
      Hostname: "a",
      Domainname: "a",
      User: "a",
      ExposedPorts: { "81/tcp": {} },
      Tty: true,
      OpenStdin: true,
      StdinOnce: true,
      Env: ["A=b"],
      Cmd: ["a"],
      Image: ids.image,
      Volumes: { "/a": {} },
      WorkingDir: "/a",
      Entrypoint: ["a"],
      NetworkDisabled: true,
      MacAddress: "02:00:00:00:00:09",
      Labels: { a: "b" },
      StopSignal: "SIGINT",
      StopTimeout: 3,
      Shell: ["/bin/bash", "-c"],
    }),
    withoutEffect({
      AttachStdin: true,
      AttachStdout: true,
      AttachStderr: true,
      ArgsEscaped: true,
      OnBuild: ["RUN a"],
    }),
    ...nested("Healthcheck.", [health]),
    ...nested("HostConfig.", hostConfig),
    ...nested("NetworkingConfig.EndpointsConfig.*.", endpoint).map((group) => ({
      ...group,
      context: { ...group.context, "HostConfig.NetworkMode": "ov1" },
    })),
  ],
};

const container = `/containers/${ids.container}`;
const query = (request: string, fields: Fields, base: Fields = {}): Operation => ({
  request,
  base,
  groups: [carriedOut(fields)],
});
const stop = { "?signal": "SIGINT", "?t": 3 };
const resize = (request: string) => query(request, { "?h": 2, "?w": 2 }, { "?h": 1, "?w": 1 });
const archive = (method: string, more: Fields = {}) =>
  query(`${method} ${container}/archive`, { "?path": "/b", ...more }, { "?path": "/a" });
const attach = (request: string, base: Fields): Operation => ({
  request,
  base,
  groups: [
    carriedOut({ "?stdin": 1, "?stdout": 1, "?stderr": 1 }, { "?stream": 1 }),
    carriedOut({ "?logs": 1, "?stream": 1 }, { "?stdout": 1 }),
    carriedOut({ "?detachKeys": "x" }, { "?stream": 1, "?stdin": 1, "?stdout": 1 }),
  ],
});
const upgrade = { "header:Connection": "Upgrade", "header:Upgrade": "tcp" };
const webSocket = under("header:", {
  Connection: "Upgrade",
  Upgrade: "websocket",
  "Sec-WebSocket-Version": "13",
  "Sec-WebSocket-Key": Buffer.alloc(16).toString("base64"),
});
const exec = `/exec/${"e".repeat(64)}`;

export const containerOperations: Readonly<Record<string, Operation>> = {
  ContainerCreate: create,
  ContainerUpdate: {
    request: `POST ${container}/update`,
    base: { CpuShares: 0 },
    groups: [...changeable, ...fixed.flatMap(({ fields }) => refusedByName(fields))],
  },
  ContainerList: query("GET /containers/json", { "?all": 1, "?limit": 5, "?size": 1, ...noMatch }),
  ContainerInspect: query(`GET ${container}/json`, { "?size": 1 }),
  ContainerTop: query(`GET ${container}/top`, { "?ps_args": "aux" }),
  ContainerLogs: {
    request: `GET ${container}/logs`,
    groups: [...logQuery, carriedOut({ "?until": 5 }, { "?stdout": 1 })],
  },
  ContainerStats: {
    request: `GET ${container}/stats`,
    groups: [
      carriedOut({ "?stream": 1 }, { "?stream": 0, "?one-shot": 1 }),
      carriedOut({ "?one-shot": 0 }, { "?stream": 0, "?one-shot": 1 }),
    ],
  },
  ContainerResize: resize(`POST ${container}/resize`),
  ContainerStart: {
    request: `POST ${container}/start`,
    groups: [withoutEffect({ "?detachKeys": "ctrl-x" })],
  },
  ContainerStop: query(`POST ${container}/stop`, stop),
  ContainerRestart: query(`POST ${container}/restart`, stop),
  ContainerKill: query(`POST ${container}/kill`, { "?signal": "SIGINT" }),
  ContainerRename: query(`POST ${container}/rename`, { "?name": "b" }, { "?name": "a" }),
  ContainerAttach: attach(`POST ${container}/attach`, upgrade),
  ContainerAttachWebsocket: attach(`GET ${container}/attach/ws`, webSocket),
  ContainerWait: query(`POST ${container}/wait`, { "?condition": "removed" }),
  ContainerDelete: query(`DELETE ${container}`, { "?v": 1, "?force": 1, "?link": 1 }),
  ContainerArchiveInfo: archive("HEAD"),
  ContainerArchive: archive("GET"),
  PutContainerArchive: archive("PUT", {
    "?noOverwriteDirNonDir": 1,
    "?copyUIDGID": 1,
    body: "tar",
  }),
  ContainerPrune: query("POST /containers/prune", noMatch),
  ContainerExec: query(
    `POST ${container}/exec`,
    {
      AttachStdin: true,
      AttachStdout: true,
      AttachStderr: true,
      ConsoleSize: [20, 70],
      DetachKeys: "ctrl-x",
      Tty: true,
      Env: ["A=b"],
      Cmd: ["b"],
      Privileged: true,
      User: "a",
      WorkingDir: "/a",
    },
    { Cmd: ["a"] },
  ),
  ExecStart: query(
    `POST ${exec}/start`,
    { Detach: true, Tty: true, ConsoleSize: [20, 70] },
    { Tty: false, ...upgrade },
  ),
  ExecResize: resize(`POST ${exec}/resize`),
};
