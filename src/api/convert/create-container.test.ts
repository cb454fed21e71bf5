import { describe, expect, test } from "vitest";
import { readCreateRequest } from "./create-container.ts";

const machine = { cpus: 2, cgroupVersion: "2", processors: "0-1", memoryNodes: "0" } as const;
const read = (host: object, config: object = {}) =>
  readCreateRequest({ Image: "a", HostConfig: host, ...config }, machine);

describe("readCreateRequest", () => {
  const commands: readonly (readonly [string, object, object])[] = [
    ["nothing", {}, { command: [], args: [] }],
    ["a command", { Cmd: ["a", "b"] }, { command: [], args: ["a", "b"] }],
    ["a command as text", { Cmd: "a b" }, { command: [], args: ["a b"] }],
    ["an entrypoint", { Entrypoint: "e", Cmd: null }, { command: ["e"], args: [] }],
    [
      "a cleared entrypoint",
      { Entrypoint: [""], Cmd: ["a"] },
      { command: [], ignoresEntrypoint: true, args: ["a"] },
    ],
    ["an empty entrypoint", { Entrypoint: [] }, { command: [], ignoresEntrypoint: true, args: [] }],
  ];
  test.each(commands)("reads %s", (_name, config, expected) => {
    expect(read({}, config).request.spec).toMatchObject(expected);
    expect(read({}, config).request.spec.ignoresEntrypoint).toBe(
      (expected as { ignoresEntrypoint?: boolean }).ignoresEntrypoint,
    );
  });

  test("accepts a body without HostConfig, which docker-py may send", () => {
    const { request, warnings } = readCreateRequest({ Image: "a", HostConfig: null }, machine);
    expect(warnings).toEqual([]);
    expect(request).toMatchObject({
      logDriver: null,
      limits: { nanoCpus: 0, memoryBytes: 0, pids: 0 },
      host: {
        networkMode: "bridge",
        endpoints: [{ networkId: "", networkName: "bridge" }],
        restart: { name: "no", maximumRetryCount: 0 },
        maskedPaths: null,
      },
    });
  });

  test("warns that the volume driver does not apply to mounts", () => {
    const warningsOf = (VolumeOptions: object) =>
      read({ VolumeDriver: "local", Mounts: [{ Type: "volume", Target: "/v", VolumeOptions }] })
        .warnings;
    expect(warningsOf({})).toEqual([expect.stringContaining("volume-driver configuration is ign")]);
    expect(warningsOf({ DriverConfig: { Name: "local" } })).toEqual([]);
  });

  test("orders networks by gateway priority, then puts the network of the network mode first", () => {
    const EndpointsConfig = { a: {}, b: {}, c: { GwPriority: 1 }, d: { GwPriority: -1 } };
    const { host } = read({ NetworkMode: "b" }, { NetworkingConfig: { EndpointsConfig } }).request;
    const found = host.endpoints.map(({ gatewayPriority, networkName }) => [
      networkName,
      gatewayPriority,
    ]);
    expect(found).toEqual([
      ["c", 1],
      ["b", undefined],
      ["a", undefined],
      ["d", -1],
    ]);
  });

  const hosts: readonly (readonly [object, object])[] = [
    [{ NetworkMode: "host" }, { networkMode: "host", endpoints: [] }],
    [
      { MaskedPaths: [], ReadonlyPaths: null },
      { maskedPaths: [], readonlyPaths: null },
    ],
    [
      { RestartPolicy: { Name: "on-failure", MaximumRetryCount: 3 } },
      { restart: { name: "on-failure", maximumRetryCount: 3 } },
    ],
    [
      { PortBindings: { "80/tcp": [{ HostIp: "127.0.0.1", HostPort: "8000-8002" }, {}] } },
      {
        ports: [
          { target: 80, published: 8000, publishedMax: 8002, hostAddress: "127.0.0.1" },
          { target: 80, published: 0, protocol: "tcp", mode: "host" },
        ],
      },
    ],
    [
      { Devices: [{ PathOnHost: "/dev/null" }] },
      {
        devices: [{ pathOnHost: "/dev/null", pathInContainer: "/dev/null", permissions: "rwm" }],
      },
    ],
    [
      { DeviceRequests: [{ Count: -1, Capabilities: [["gpu"]] }] },
      { deviceRequests: [{ driver: "", count: -1, capabilities: [["gpu"]], deviceIds: [] }] },
    ],
    [{ ConsoleSize: [24, 80] }, { terminalSize: { rows: 24, columns: 80 } }],
    [
      { BlkioDeviceReadBps: [{ Path: "/dev/sda", Rate: 5 }], Memory: 8e6, MemorySwap: -1 },
      {
        resources: { blockReadBytes: [{ path: "/dev/sda", value: 5 }], memorySwapBytes: -1 },
      },
    ],
  ];
  test.each(hosts)("reads %j", (host, expected) => {
    expect(read(host).request.host).toMatchObject(expected);
  });

  const specs: readonly (readonly [object, object])[] = [
    [
      { ExtraHosts: ["a:1.2.3.4", "b=::1", "c:host-gateway"] },
      { hosts: ["1.2.3.4 a", "::1 b", "host-gateway c"] },
    ],
    [{ Dns: ["8.8.8.8"], DnsSearch: [] }, { dns: { nameservers: ["8.8.8.8"], search: [] } }],
    [{ SecurityOpt: ["no-new-privileges:true"] }, { noNewPrivileges: true, seccomp: null }],
    [{ SecurityOpt: ["seccomp={}"] }, { seccomp: { profile: "{}" } }],
    [{ Privileged: true }, { seccomp: "unconfined" }],
    [{ SecurityOpt: ["label=disable", "apparmor=unconfined"] }, { seccomp: null }],
  ];
  test.each(specs)("reads %j into the spec", (host, expected) => {
    expect(read(host).request.spec).toMatchObject(expected);
  });

  test("puts the endpoint of the network mode first, with links and address", () => {
    const endpoint = (settings: object) => ({ NetworkingConfig: { EndpointsConfig: settings } });
    const { request } = read(
      { NetworkMode: "Net", Links: ["db"] },
      {
        MacAddress: "02:42:ac:11:aa:bb",
        ...endpoint({
          a: null,
          Net: { Aliases: ["x"], IPAMConfig: { IPv4Address: "10.1.1.1" }, GatewayIPv6: "" },
        }),
      },
    );
    expect(request.host.endpoints).toMatchObject([
      {
        networkName: "Net",
        aliases: ["x"],
        address: "10.1.1.1",
        mac: "02:42:ac:11:aa:bb",
        links: ["db:db"],
      },
      { networkName: "a", mac: null, links: [] },
    ]);
    const renamed = read({ NetworkMode: "default" }, endpoint({ default: {} }));
    expect(renamed.request.host.endpoints.map(({ networkName }) => networkName)).toEqual([
      "bridge",
    ]);
  });

  const refusals: readonly [message: string, host: object, config?: object][] = [
    ["Minimum memory limit allowed is 6MB", { Memory: 1 << 20 }],
    ["Minimum memoryswap limit should be larger", { Memory: 8e6, MemorySwap: 7e6 }],
    ["You should always set the Memory limit", { MemorySwap: 7e6 }],
    ["Requested CPUs are not available - requested 1-2, available: 0-1", { CpusetCpus: "1-2" }],
    ["Requested memory nodes are not available - requested 0,7", { CpusetMems: "0,7" }],
    ["Invalid value x for cpuset cpus: invalid format: x", { CpusetCpus: "x" }],
    ["range of CPUs is from 0.01 to 2.00, as there are only 2 CPUs", { NanoCpus: 3e9 }],
    ["Nano CPUs and CPU Period cannot both be set", { NanoCpus: 1e9, CpuPeriod: 1000 }],
    [
      "can't create 'AutoRemove' container with restart policy",
      { AutoRemove: true, RestartPolicy: { Name: "always" } },
    ],
    ["unknown policy 'sometimes'; use one of", { RestartPolicy: { Name: "sometimes" } }],
    [
      "maximum retry count can only be used with 'on-failure'",
      { RestartPolicy: { Name: "always", MaximumRetryCount: 1 } },
    ],
    [
      "conflicting options: hostname and the network mode",
      { NetworkMode: "container:x" },
      { Hostname: "h" },
    ],
    [
      "conflicting options: port publishing and the container type network mode",
      { NetworkMode: "container:x", PortBindings: { "80/tcp": [{ HostPort: "80" }] } },
      { ExposedPorts: { "80/tcp": {} } },
    ],
    ["hostname and the UTS mode", { UTSMode: "host" }, { Hostname: "h" }],
    ['unknown --storage-opt "inodes"', { StorageOpt: { inodes: "1000" } }],
    ['invalid --storage-opt size "lots"', { StorageOpt: { size: "lots" } }],
    ['invalid --security-opt 2: "nonsense=1"', { SecurityOpt: ["nonsense=1"] }],
    ['invalid --security-opt 1: "nonsense"', { SecurityOpt: ["nonsense"] }],
    ['invalid CapAdd: unknown capability: "CAP_NONSENSE"', { CapAdd: ["nonsense"] }],
    ["invalid IPC mode: x", { IpcMode: "x" }],
    ['invalid port specification: "http"', { PortBindings: { http: [] } }],
    ["the working directory 'rel' is invalid", {}, { WorkingDir: "rel" }],
    ["no command specified", {}, { Entrypoint: [""] }],
    ["invalid environment variable: =a", {}, { Env: ["=a"] }],
    ["linux only supports 'default'", { Isolation: "hyperv" }],
    ['unknown field "Memroy" in HostConfig', { Memroy: 1, hijack: true }],
    ["of type int64", { Memory: "1" }],
    [
      "network-scoped alias is supported only for containers in user defined networks",
      {},
      { NetworkingConfig: { EndpointsConfig: { bridge: { Aliases: ["a"] } } } },
    ],
    [
      "cannot be connected to any other network",
      { NetworkMode: "host" },
      { NetworkingConfig: { EndpointsConfig: { host: {}, n: {} } } },
    ],
  ];
  test.each(refusals)("fails with %s", (message, host, config = {}) => {
    expect(() => read(host, config)).toThrow(message);
  });

  test("warns about options that have no effect", () => {
    expect(
      read({ NetworkMode: "host", PortBindings: { "80/tcp": [{ HostPort: "80" }] } }),
    ).toMatchObject({
      warnings: ["Published ports are discarded when using host network mode"],
      request: { host: { ports: [] } },
    });
    expect(read({ OomKillDisable: true }).request.host.resources.oomKillDisable).toBe(false);
    expect(read({ OomKillDisable: true }).warnings[0]).toMatch(/OomKillDisable discarded/);
    const old = { ...machine, cgroupVersion: "1" } as const;
    const warningsOf = (host: object) =>
      readCreateRequest({ Image: "a", HostConfig: host }, old).warnings;
    expect(warningsOf({ OomKillDisable: true })[0]).toMatch(/no memory limit is set/);
    expect(warningsOf({ OomKillDisable: true, Memory: 1e8 })).toEqual([]);
  });
});
