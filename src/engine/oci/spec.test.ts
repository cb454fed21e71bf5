/**
 * Tests that a standalone container gets the same OCI configuration as under dockerd 28. Each table
 * lists options and the part of the configuration that they change.
 */
import { describe, expect, test } from "vitest";
import type { DeviceMapping, HostConfig, HostResources } from "../../model/host-config.ts";
import type { Limits } from "../../model/resources.ts";
import type { ContainerSpec } from "../../model/task.ts";
import { aHostConfig, someHostResources } from "../../model/testing/host-config.ts";
import { aMount, aTaskSpec } from "../../model/testing/rows.ts";
import { emptyImageConfig } from "../../specs/image/config.ts";
import type { OciSpec } from "../../wire/oci.ts";
import type { HostDevice } from "../containers/records.ts";
import { resolveHostDevices } from "./host-resources.ts";
import type { OciInput } from "./input.ts";
import { ociSpec } from "./spec.ts";

const device = (path: string, kind: "c" | "b", major: number, minor: number): HostDevice => ({
  path,
  kind,
  major,
  minor,
  mode: 0o660,
  uid: 0,
  gid: 6,
});
const machine: Readonly<Record<string, readonly HostDevice[]>> = {
  "/dev": [device("/dev/fuse", "c", 10, 229), device("/dev/snd/seq", "c", 116, 1)],
  "/dev/fuse": [device("/dev/fuse", "c", 10, 229)],
  "/dev/snd": [device("/dev/snd/seq", "c", 116, 1), device("/dev/snd/timer", "c", 116, 33)],
  "/dev/sda": [device("/dev/sda", "b", 8, 0)],
  "/etc/passwd": [],
};
const mountInfo = [
  "22 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw",
  "23 22 8:2 / /quiet rw,relatime - ext4 /dev/sda2 rw",
  "24 22 8:3 / /with\\040space rw,relatime master:4 - ext4 /dev/sda3 rw",
].join("\n");
const facts = {
  devices: async (path: string) => {
    const found = machine[path];
    if (found === undefined) {
      throw new Error(`ENOENT: no such file or directory, realpath '${path}'`);
    }
    return await Promise.resolve(found);
  },
  mountInfo: () => Promise.resolve(mountInfo),
  realPath: (path: string) => Promise.resolve(path.replace("/link", "/quiet")),
  deviceFiles: () =>
    Promise.resolve([
      {
        path: "/etc/cdi/x.json",
        content: {
          kind: "v.com/x",
          devices: [
            {
              name: "1",
              containerEdits: {
                env: ["X=1"],
                deviceNodes: [{ path: "/dev/x", hostPath: "/dev/fuse" }],
                mounts: [{ hostPath: "/lib/x", containerPath: "/usr/lib/x", options: ["ro"] }],
                hooks: [{ hookName: "createContainer", path: "/bin/h", args: ["h"] }],
                additionalGids: [44],
              },
            },
          ],
        },
      },
    ]),
};

interface SpecOptions {
  readonly host?: Partial<HostConfig>;
  readonly spec?: Partial<ContainerSpec>;
  readonly limits?: Partial<Limits>;
  readonly more?: Partial<OciInput>;
}

/** Returns the OCI configuration of a container with these options. */
async function buildSpec({
  host = {},
  spec = {},
  limits = {},
  more = {},
}: SpecOptions): Promise<OciSpec> {
  const options = aHostConfig(host);
  const mounts = spec.mounts ?? [];
  return ociSpec({
    containerId: "c",
    image: { ...emptyImageConfig, command: ["sh"] },
    spec: { ...aTaskSpec().container, ...spec },
    limits: { nanoCpus: 0, memoryBytes: 0, pids: 0, ...limits },
    user: { uid: 0, gid: 0, additionalGids: [0], home: "/root" },
    hostname: "h",
    openFilesMax: 4096,
    thermalThrottlePaths: ["/heat"],
    initPath: "/core",
    hostNetwork: options.networkMode === "host",
    cgroupParent: "/shoal",
    etc: { hosts: "/d/hosts", hostname: "/d/hostname", resolvConf: "/d/resolv.conf" },
    files: [],
    host: options,
    resolvedDevices: await resolveHostDevices(options, mounts, facts),
    ...more,
  });
}
const mountAt = (config: OciSpec, target: string) =>
  config.mounts.find(({ destination }) => destination === target);
const kindsOf = ({ linux }: OciSpec) =>
  Object.fromEntries(linux.namespaces.map(({ type, path }) => [type, path]));
const map = (pathOnHost: string, pathInContainer = pathOnHost, permissions = "rwm") => ({
  devices: [{ pathOnHost, pathInContainer, permissions } satisfies DeviceMapping],
});

test("without options, the configuration is the same as a task's", async () => {
  const plain = await buildSpec({});
  expect(plain).toEqual(
    ociSpec({
      containerId: "c",
      image: { ...emptyImageConfig, command: ["sh"] },
      spec: aTaskSpec().container,
      limits: null,
      user: { uid: 0, gid: 0, additionalGids: [0], home: "/root" },
      hostname: "h",
      openFilesMax: 4096,
      thermalThrottlePaths: ["/heat"],
      initPath: "/core",
      hostNetwork: false,
      cgroupParent: "/shoal",
      etc: { hosts: "/d/hosts", hostname: "/d/hostname", resolvConf: "/d/resolv.conf" },
      files: [],
    }),
  );
});

describe("privileged", () => {
  test("has all capabilities, devices and paths, and no seccomp filter", async () => {
    const privileged = { privileged: true };
    const all = await buildSpec({ host: privileged, spec: { capabilityDrop: ["ALL"] } });
    expect(all.process.capabilities.bounding).toHaveLength(41);
    expect([all.linux.maskedPaths, all.linux.readonlyPaths]).toEqual([[], []]);
    expect(mountAt(all, "/sys")?.options).not.toContain("ro");
    expect(mountAt(all, "/sys/fs/cgroup")?.options).not.toContain("ro");
    expect(all.linux.resources.devices).toEqual([
      { allow: true, type: "a", major: -1, minor: -1, access: "rwm" },
    ]);
    expect(all.linux.devices?.map(({ path }) => path)).toEqual(["/dev/fuse", "/dev/snd/seq"]);
  });

  test("can map a device to a second path", async () => {
    const { linux } = await buildSpec({
      host: { privileged: true, ...map("/dev/fuse", "/dev/f") },
    });
    expect(linux.devices?.map(({ path }) => path)).toEqual(["/dev/fuse", "/dev/snd/seq", "/dev/f"]);
  });
});

describe("devices", () => {
  test("a single device keeps its numbers, owner and permissions", async () => {
    const { linux } = await buildSpec({ host: map("/dev/fuse", "/dev/mine", "r") });
    expect(linux.devices).toEqual([
      { path: "/dev/mine", type: "c", major: 10, minor: 229, fileMode: 0o660, uid: 0, gid: 6 },
    ]);
    expect(linux.resources.devices).toEqual([
      { allow: true, type: "c", major: 10, minor: 229, access: "r" },
    ]);
  });

  test("a directory maps all devices below it", async () => {
    const { linux } = await buildSpec({ host: map("/dev/snd", "/dev/sound") });
    expect(linux.devices?.map(({ path }) => path)).toEqual(["/dev/sound/seq", "/dev/sound/timer"]);
    expect(linux.resources.devices).toHaveLength(2);
  });

  test.each([
    ["c 42:* rmw", { allow: true, type: "c", major: 42, minor: -1, access: "rmw" }],
    ["a *:* rwm", { allow: true, type: "a", major: -1, minor: -1, access: "rwm" }],
    ["b 8:1 r", { allow: true, type: "b", major: 8, minor: 1, access: "r" }],
  ])("rule %s", async (rule, want) => {
    const { linux } = await buildSpec({ host: { deviceCgroupRules: [rule] } });
    expect(linux.resources.devices).toEqual([want]);
  });

  test("a CDI device adds everything that its spec lists", async () => {
    const one = {
      driver: "cdi",
      count: 0,
      deviceIds: ["v.com/x=1"],
      capabilities: [],
      options: {},
    };
    const spec = await buildSpec({ host: { deviceRequests: [one] } });
    expect(spec.process.env).toContain("X=1");
    expect(spec.process.user.additionalGids).toEqual([0, 44]);
    expect(spec.linux.devices).toMatchObject([{ path: "/dev/x", major: 10, minor: 229 }]);
    expect(spec.linux.resources.devices).toMatchObject([{ major: 10, access: "rwm" }]);
    expect(mountAt(spec, "/usr/lib/x")).toMatchObject({ source: "/lib/x", options: ["ro"] });
    expect(spec.hooks).toEqual({ createContainer: [{ path: "/bin/h", args: ["h"], env: [] }] });
  });

  const adding = "error gathering device information while adding custom device";
  test.each([
    [map("/dev/none"), `${adding} "/dev/none": no such file or directory`],
    [map("/etc/passwd"), `${adding} "/etc/passwd": not a device node`],
    [{ deviceCgroupRules: ["c 1 r"] }, "invalid device cgroup rule format: 'c 1 r'"],
    [
      { resources: someHostResources({ blockReadBytes: [{ path: "/dev/none", value: 1 }] }) },
      "stat /dev/none: no such file or directory",
    ],
  ])("%j is refused", async (host, message) => {
    await expect(buildSpec({ host })).rejects.toThrow(message);
  });
});

describe("limits", () => {
  const memory = { limit: null, reservation: null, swap: null };
  const cpu = { shares: null, quota: null, period: null, cpus: null };
  const sda = [{ path: "/dev/sda", value: 100 }];
  test.each<[Partial<HostResources>, Partial<Limits>, object]>([
    [{}, { memoryBytes: 100 }, { memory: { ...memory, limit: 100, swap: 200 } }],
    [
      { memorySwapBytes: 150 },
      { memoryBytes: 100 },
      { memory: { ...memory, limit: 100, swap: 150 } },
    ],
    [
      { memorySwapBytes: -1 },
      { memoryBytes: 100 },
      { memory: { ...memory, limit: 100, swap: -1 } },
    ],
    [{ memoryReservationBytes: 50 }, {}, { memory: { ...memory, reservation: 50 } }],
    [{ memorySwappiness: 0 }, {}, { memory: { ...memory, swappiness: 0 } }],
    [{ oomKillDisable: true }, {}, { memory: { ...memory, disableOOMKiller: true } }],
    [{}, { nanoCpus: 1_500_000_000 }, { cpu: { ...cpu, quota: 150_000, period: 100_000 } }],
    [{ cpuShares: 512, cpuQuota: 5_000 }, {}, { cpu: { ...cpu, shares: 512, quota: 5_000 } }],
    [{ cpuPeriod: 50_000 }, {}, { cpu: { ...cpu, period: 50_000 } }],
    [{ cpusetCpus: "0-1", cpusetMems: "0" }, {}, { cpu: { ...cpu, cpus: "0-1", mems: "0" } }],
    [
      { cpuRealtimePeriod: 1_000_000, cpuRealtimeRuntime: 950_000 },
      {},
      { cpu: { ...cpu, realtimePeriod: 1_000_000, realtimeRuntime: 950_000 } },
    ],
    [{}, { pids: 7 }, { pids: { limit: 7 } }],
    [{ blockWeight: 300 }, {}, { blockIO: { weight: 300 } }],
    [
      { blockWeightDevices: sda, blockWriteBytes: sda, blockReadOperations: sda },
      {},
      {
        blockIO: {
          weightDevice: [{ major: 8, minor: 0, weight: 100 }],
          throttleWriteBpsDevice: [{ major: 8, minor: 0, rate: 100 }],
          throttleReadIOPSDevice: [{ major: 8, minor: 0, rate: 100 }],
        },
      },
    ],
  ])("%j with %j", async (resources, limits, want) => {
    const { linux } = await buildSpec({
      host: { resources: someHostResources(resources) },
      limits,
    });
    expect(linux.resources).toEqual({ memory: null, cpu: null, pids: null, ...want });
  });

  test("a custom cgroup parent", async () => {
    const pathOf = async (cgroupParent: string) =>
      (await buildSpec({ host: { cgroupParent } })).linux.cgroupsPath;
    expect(await pathOf("")).toBe("/shoal/c");
    expect(await pathOf("mine/two/")).toBe("/mine/two/c");
  });
});

describe("namespaces", () => {
  const own = { mount: null, network: null, uts: null, pid: null, ipc: null, cgroup: null };
  test.each<[Partial<HostConfig>, string]>([
    [{ networkMode: "host" }, "network"],
    [{ pidMode: "host" }, "pid"],
    [{ ipcMode: "host" }, "ipc"],
    [{ utsMode: "host" }, "uts"],
    [{ cgroupnsMode: "host" }, "cgroup"],
  ])("%j uses the host's namespace", async (host, kind) => {
    const { [kind]: _shared, ...others } = own as Record<string, null>;
    expect(kindsOf(await buildSpec({ host }))).toEqual(others);
  });

  test("joins the namespaces of another container", async () => {
    const joins = { network: "/proc/7/ns/net", pid: "/proc/7/ns/pid", ipc: "/proc/7/ns/ipc" };
    const joined = await buildSpec({ spec: { init: true }, more: { joins } });
    expect(kindsOf(joined)).toEqual({ ...own, ...joins });
    expect(joined.linux.sysctl).toEqual({});
    expect(joined.process.args).toEqual(["sh"]);
  });

  test("the hostname and domain are set only in a private UTS namespace", async () => {
    const host = { domainname: "d.example" };
    expect(await buildSpec({ host })).toMatchObject({ hostname: "h", domainname: "d.example" });
    const shared = await buildSpec({ host: { ...host, utsMode: "host" } });
    expect(shared.hostname).toBe("");
    expect(shared.domainname).toBeUndefined();
  });

  test("an init is added only in a private PID namespace", async () => {
    const argsOf = async (host: Partial<HostConfig>) =>
      (await buildSpec({ host, spec: { init: true } })).process.args;
    expect(await argsOf({})).toEqual(["/sbin/docker-init", "init", "--", "sh"]);
    expect(await argsOf({ pidMode: "host" })).toEqual(["sh"]);
  });

  test.each([
    ["kernel.panic", {}, 'sysctl "kernel.panic" is not in a separate kernel namespace'],
    [
      "net.ipv4.ip_forward",
      { networkMode: "host" },
      'sysctl "net.ipv4.ip_forward" not allowed in host network namespace',
    ],
    [
      "kernel.shmmax",
      { ipcMode: "host" },
      'sysctl "kernel.shmmax" is not allowed in the hosts ipc namespace',
    ],
  ])("%s with %j is refused", async (name, host, message) => {
    await expect(buildSpec({ host, spec: { sysctls: { [name]: "1" } } })).rejects.toThrow(message);
  });
});

describe("mounts", () => {
  test.each<[Partial<HostConfig>, object | undefined]>([
    [{}, { type: "tmpfs", source: "shm" }],
    [{ ipcMode: "shareable" }, { type: "tmpfs", source: "shm" }],
    [{ ipcMode: "none" }, undefined],
    [{ ipcMode: "host" }, { type: "bind", source: "/dev/shm" }],
  ])("/dev/shm for %j", async (host, want) => {
    const found = mountAt(await buildSpec({ host }), "/dev/shm");
    if (want === undefined) expect(found).toBeUndefined();
    else expect(found).toMatchObject(want);
  });

  test("a shared /dev/shm is mounted from the host", async () => {
    const host = { ipcMode: "shareable" };
    const found = mountAt(
      await buildSpec({ host, more: { sharedMemory: "/run/shm/c" } }),
      "/dev/shm",
    );
    expect(found).toMatchObject({ type: "bind", source: "/run/shm/c" });
  });

  test("/dev/shm has the requested size", async () => {
    const options = mountAt(await buildSpec({ host: { shmBytes: 8_192 } }), "/dev/shm")?.options;
    expect(options).toContain("size=8192");
  });

  test("a user's mount replaces Docker's default mount", async () => {
    const targetsOf = async (target: string) =>
      (await buildSpec({ spec: { mounts: [aMount({ source: "/s", target })] } })).mounts
        .map(({ destination }) => destination)
        .filter((path) => path.startsWith("/dev"));
    expect(await targetsOf("/dev/shm")).toEqual(["/dev", "/dev/pts", "/dev/mqueue", "/dev/shm"]);
    expect(await targetsOf("/dev")).toEqual(["/dev"]);
  });

  const tmpfs = aMount({ kind: "tmpfs", source: null, target: "/t" });
  test.each([
    [[], ["noexec", "nosuid", "nodev", "rprivate"]],
    [
      ["exec", "size=64k"],
      ["nosuid", "nodev", "rprivate", "exec", "size=64k"],
    ],
    [
      ["rw", "mode=700", "mode=711"],
      ["noexec", "nosuid", "nodev", "rprivate", "rw", "mode=711"],
    ],
  ])("tmpfs with %j", async (tmpfsOptions, want) => {
    const one = await buildSpec({ spec: { mounts: [{ ...tmpfs, tmpfsOptions }] } });
    expect(mountAt(one, "/t")?.options).toEqual(want);
  });

  test("an unknown tmpfs option is rejected", async () => {
    const mounts = [{ ...tmpfs, tmpfsOptions: ["odd=1"] }];
    await expect(buildSpec({ spec: { mounts } })).rejects.toThrow(
      'Invalid tmpfs option ["odd" "1"]',
    );
  });

  test.each([
    ["/data", "rshared", "shared"],
    ["/data", "slave", "rslave"],
    ["/with space/x", "rslave", "rslave"],
    ["/quiet/x", "rprivate", undefined],
  ])("mounting %s as %s sets the root propagation to %s", async (source, propagation, want) => {
    const mounts = [aMount({ source, target: "/t", propagation })];
    expect((await buildSpec({ spec: { mounts } })).linux.rootfsPropagation).toBe(want);
  });

  test.each([
    ["/quiet/x", "shared", "path /quiet/x is mounted on /quiet but it is not a shared mount"],
    ["/link/x", "shared", "path /link/x is mounted on /quiet but it is not a shared mount"],
    ["/quiet", "slave", "path /quiet is mounted on /quiet but it is not a shared or slave mount"],
  ])("%s cannot be mounted as %s", async (source, propagation, message) => {
    const mounts = [aMount({ source, target: "/t", propagation })];
    await expect(buildSpec({ spec: { mounts } })).rejects.toThrow(message);
  });

  test.each([
    [{}, ["rbind", "rprivate", "rro"]],
    [{ writableBelow: true }, ["rbind", "rprivate", "ro"]],
    [{ nonRecursive: true }, ["bind", "rprivate", "ro"]],
  ])("a read-only bind with %j", async (over, want) => {
    const mounts = [aMount({ source: "/s", target: "/t", readOnly: true, ...over })];
    expect(mountAt(await buildSpec({ spec: { mounts } }), "/t")?.options).toEqual(want);
  });

  test("applies the requested masked and read-only paths", async () => {
    const { linux } = await buildSpec({ host: { maskedPaths: [], readonlyPaths: ["/proc/sys"] } });
    expect([linux.maskedPaths, linux.readonlyPaths]).toEqual([[], ["/proc/sys"]]);
  });
});
