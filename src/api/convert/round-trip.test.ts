/**
 * Checks that inspect returns what a client sent, wherever Docker 29 does. Declarative clients
 * compare the two, and replace an object that differs.
 */
import { expect, test } from "vitest";
import type { InstantMs } from "../../lib/clock.ts";
import { aNetwork } from "../../model/testing/rows.ts";
import { aUserContainer } from "../testing/fake-containers.ts";
import { aFakeState } from "../testing/fake-state.ts";
import { writeContainer } from "./container.ts";
import { readCreateRequest } from "./create-container.ts";
import { readNetworkSpec, writeNetwork } from "./network.ts";
import { readServiceSpec, writeServiceSpec } from "./service-spec.ts";
import { readVolumeSpec, writeVolume } from "./volume.ts";

type Json = Readonly<Record<string, unknown>>;

/** Creates a container from an image without settings, and inspects it. */
function inspect(body: Json): { Config: Json; HostConfig: Json; NetworkSettings: Json } {
  const capabilities = { cpus: 2, cgroupVersion: "1" } as const;
  const { spec, host, limits } = readCreateRequest({ Image: "a", ...body }, capabilities).request;
  const [other] = aFakeState().containers;
  if (other === undefined) throw new Error("the fake state has no container");
  const container = aUserContainer(other, {
    spec,
    limits,
    host,
    entrypoint: spec.command,
    args: spec.args,
    healthcheck: null,
    capabilityAdd: spec.capabilityAdd,
    capabilityDrop: spec.capabilityDrop,
  });
  return JSON.parse(JSON.stringify(writeContainer(container, "overlay2", [], new Map())));
}

function pick(fields: Json, sent: Json): Json {
  return Object.fromEntries(Object.keys(sent).map((name) => [name, fields[name]]));
}

test.each<Json>([
  { Entrypoint: [], Cmd: ["a"] },
  { Entrypoint: ["a"], Cmd: [] },
  { Entrypoint: null, Cmd: null },
  { Healthcheck: {} },
  { Healthcheck: { Interval: 1e9 } },
  { ArgsEscaped: true, OnBuild: ["RUN a"], Shell: ["a"], StopSignal: "term" },
  { NetworkDisabled: true },
  { Domainname: "A.b", Tty: true, OpenStdin: true, StdinOnce: true, AttachStdin: true },
  { Volumes: { "/a/": {}, "/b:rw": {}, relative: {} } },
])("a container's Config keeps %j", (sent) => {
  expect(pick(inspect(sent).Config, { ...sent })).toEqual(sent);
});

const lists = [
  ...["Binds", "VolumesFrom", "CapAdd", "CapDrop", "Dns", "DnsOptions", "DnsSearch", "ExtraHosts"],
  ...["GroupAdd", "SecurityOpt", "Devices", "DeviceCgroupRules", "DeviceRequests", "Ulimits"],
  ...["BlkioWeightDevice", "BlkioDeviceReadBps", "BlkioDeviceWriteIOps"],
];
const bind = { Type: "bind", Source: "/tmp/", Target: "/a/" };
const tmpfs = { Type: "tmpfs", Target: "/a" };
const volume = { Type: "volume", Source: "data", Target: "/a" };

test.each<Json>([
  Object.fromEntries(lists.map((name) => [name, []])),
  Object.fromEntries(lists.map((name) => [name, null])),
  { PortBindings: { "80/tcp": [{ HostIp: "0.0.0.0", HostPort: "8080" }] } },
  { PortBindings: { "80/udp": [{ HostIp: "", HostPort: "0" }] } },
  { NetworkMode: "host", PortBindings: { "80/tcp": [{ HostIp: "", HostPort: "80" }] } },
  { Binds: ["/tmp/:/a/:ro,z", "data:/b", "/c"], Tmpfs: { "/d/": "rw,size=1m", "/e": "" } },
  { CapAdd: ["net_admin", "CAP_CHOWN", "chown"], CapDrop: ["all"], GroupAdd: ["b", "a", "a"] },
  { ExtraHosts: ["a:127.0.0.1", "b:::1", "c:host-gateway"], DnsSearch: ["."] },
  { Devices: [{ PathOnHost: "/dev/null", PathInContainer: "", CgroupPermissions: "" }] },
  { SecurityOpt: ["no-new-privileges", "label:disable", "apparmor=unconfined"] },
  { SecurityOpt: ["label=type:spc_t", "label:level:s0:c1,c2"] },
  { Sysctls: { "net/ipv4/ip_forward": "1" }, Annotations: { a: "b" }, Runtime: "runc" },
  { ConsoleSize: [10, 0], Isolation: "Default", Init: false, CgroupParent: "a/", ShmSize: 1000 },
  { Memory: 10_000_001, MemorySwap: -1, MemorySwappiness: 0, OomKillDisable: true },
  { NanoCpus: 123_456_789, CpuShares: 1, CpusetCpus: "1,0", CpuCount: 1 },
  { MaskedPaths: ["/a/"], ReadonlyPaths: [], ContainerIDFile: "/id", Cgroup: "container:a" },
  { Mounts: [{ ...bind, Consistency: "cached", BindOptions: { ReadOnlyForceRecursive: true } }] },
  { Mounts: [bind] },
  { Mounts: [{ ...bind, BindOptions: {} }] },
  { Mounts: [{ ...volume, VolumeOptions: {} }] },
  { Mounts: [{ ...tmpfs, TmpfsOptions: {} }] },
  { Mounts: [{ ...tmpfs, TmpfsOptions: { Options: [["exec"]] } }], Tmpfs: undefined },
])("a container's HostConfig keeps %j", (sent) => {
  expect(pick(inspect({ HostConfig: sent }).HostConfig, sent)).toEqual(sent);
});

test("a container without networking keeps its network mode", () => {
  expect(inspect({ NetworkDisabled: true }).HostConfig["NetworkMode"]).toBe("bridge");
});

test("the links of an endpoint keep their spelling, and are not links of the HostConfig", () => {
  const back = { Links: ["db", "cache:alias"], Aliases: ["b", "a", "a"], GwPriority: 3 };
  const NetworkingConfig = { EndpointsConfig: { back } };
  expect(inspect({ HostConfig: { NetworkMode: "back" }, NetworkingConfig })).toMatchObject({
    HostConfig: { Links: null },
    NetworkSettings: { Networks: { back } },
  });
});

function inspectService(body: Json): unknown {
  return writeServiceSpec(readServiceSpec(body, "service create"), false);
}
const task = (fields: Json) => ({ TaskTemplate: { ContainerSpec: { Image: "a" }, ...fields } });
const container = (fields: Json) => task({ ContainerSpec: { Image: "a", ...fields } });

test.each<Json>([
  container({ Image: "docker.io/library/a", Dir: "/a/", StopSignal: "15" }),
  container({ Env: ["B", "A=1", "A=2"], Groups: ["b", "a"], Hosts: ["127.0.0.1  a b"] }),
  container({ StopGracePeriod: 0, Init: false, DNSConfig: {}, Healthcheck: {} }),
  container({ CapabilityAdd: ["net_admin", "CAP_CHOWN"], CapabilityDrop: ["all"] }),
  container({ Privileges: { SELinuxContext: { User: "a", Role: "b", Type: "c", Level: "s0" } } }),
  container({ Mounts: [bind, { ...volume, VolumeOptions: {} }] }),
  container({ Mounts: [{ ...tmpfs, TmpfsOptions: { Options: [["exec"]] } }] }),
  task({ Resources: { Limits: {}, Reservations: {} }, Placement: {}, ForceUpdate: 3 }),
  task({ RestartPolicy: { Condition: "none", Delay: 0, MaxAttempts: 0, Window: 0 } }),
  task({ Placement: { Constraints: [" node.id != a"], Platforms: [{ Architecture: "x86_64" }] } }),
  { ...task({}), UpdateConfig: { Parallelism: 0, Delay: 1, Monitor: 2, MaxFailureRatio: 0.1 } },
  { ...task({}), EndpointSpec: { Ports: [{ TargetPort: 81, Name: "a" }, { TargetPort: 80 }] } },
])("a service keeps %j", (sent) => {
  expect(inspectService(sent)).toMatchObject(sent);
});

const port = (PublishMode: string) => ({ ...task({}), EndpointSpec: { Ports: [{ PublishMode }] } });
const mount = (fields: Json) => container({ Mounts: [fields] });

test.each<readonly [Json, Json]>([
  [port("HOST"), port("host")],
  [
    { ...task({}), EndpointSpec: { Mode: "DNSRR" } },
    { ...task({}), EndpointSpec: { Mode: "dnsrr" } },
  ],
  [mount({ ...volume, Type: "Volume" }), mount(volume)],
  [mount({ ...bind, Type: "" }), mount(bind)],
  [
    mount({ ...bind, BindOptions: { Propagation: "RSLAVE" } }),
    mount({ ...bind, BindOptions: { Propagation: "rslave" } }),
  ],
])("as in Docker, the service %j is the same as %j", (sent, normal) => {
  expect(inspectService(sent)).toEqual(inspectService(normal));
});

const pool = { Subnet: "10.0.1.0/24", Gateway: "10.0.1.9" };

test.each<Json>([
  { Labels: { a: "" }, Internal: true, Attachable: true },
  { Options: { "com.docker.network.driver.mtu": "1400", encrypted: "" } },
  { IPAM: { Driver: "default", Options: { a: "b" }, Config: [pool] } },
  {
    IPAM: { Config: [{ ...pool, IPRange: "10.0.1.0/25", AuxiliaryAddresses: { a: "10.0.1.5" } }] },
  },
])("a network keeps %j", (sent) => {
  const spec = readNetworkSpec({ Name: "a", Driver: "overlay", ...sent });
  if (spec.driver !== "overlay") throw new Error("the network is not an overlay network");
  const network = { ...aNetwork("a"), spec, subnet: pool.Subnet, gateway: pool.Gateway };
  expect(writeNetwork(network, null)).toMatchObject(sent);
});

test("a volume keeps its labels and options", () => {
  const [Labels, Options] = [{ a: "" }, { type: "tmpfs", device: "tmpfs", o: "size=1M, ro" }];
  const { spec } = readVolumeSpec({ Name: "data", Labels, DriverOpts: Options });
  const volume = { ...spec, mountpoint: "/data", containerId: null, createdAt: 0 as InstantMs };
  expect(writeVolume(volume)).toMatchObject({ Name: "data", Labels, Options });
});
