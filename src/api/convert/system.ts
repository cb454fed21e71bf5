/** Builds the responses for `docker version` and `docker info`. */

import type { LocalSwarm, SystemInfo } from "../../backend/system.ts";
import type { InstantMs } from "../../lib/clock.ts";
import { toGoErrorText } from "../../lib/go-errors.ts";
import { maskCredentials } from "../../lib/url-credentials.ts";
import { cdiSpecDirectories } from "../../model/defaults.ts";
import { logDrivers } from "../../model/log-options.ts";
import { builtInRuntime } from "../../model/runtimes.ts";
import { apiVersion, comparableVersion, minApiVersion } from "../version.ts";
import { writeClusterInfo } from "./cluster.ts";
import { writeGenericResource } from "./generic-resource.ts";
import { omitEmpty } from "./omit-empty.ts";
import { formatTime } from "./time.ts";

/** Maps kernel architecture names to Go's, which the Docker CLI prints after "linux/". */
const goArchitectures: Readonly<Record<string, string>> = { x86_64: "amd64", aarch64: "arm64" };

export function goArchitecture(machine: string): string {
  return goArchitectures[machine] ?? machine;
}

export function writeVersion(info: SystemInfo): object {
  const architecture = goArchitecture(info.architecture);
  return {
    Platform: { Name: "Shoal" },
    Components: [
      {
        Name: "Engine",
        Version: info.version,
        Details: {
          ApiVersion: apiVersion,
          Arch: architecture,
          BuildTime: info.builtAt,
          Experimental: "false",
          GitCommit: info.gitCommit,
          GoVersion: "",
          KernelVersion: info.kernelVersion,
          MinAPIVersion: minApiVersion,
          Os: "linux",
        },
      },
      {
        Name: "shoal-core",
        Version: info.coreVersion ?? "not connected",
        Details: { GitCommit: info.gitCommit },
      },
    ],
    Version: comparableVersion(info.version),
    ApiVersion: apiVersion,
    MinAPIVersion: minApiVersion,
    GitCommit: info.gitCommit,
    GoVersion: "",
    Os: "linux",
    Arch: architecture,
    KernelVersion: info.kernelVersion,
    Experimental: false,
    BuildTime: info.builtAt,
  };
}

export interface Counts {
  readonly running: number;
  readonly paused: number;
  readonly stopped: number;
  readonly images: number;
}

export function writeInfo(
  info: SystemInfo,
  swarm: LocalSwarm,
  counts: Counts,
  now: InstantMs,
): object {
  const warnings = [
    ...info.warnings,
    ...(info.coreVersion === null
      ? ["WARNING: the native core is not connected: no container can start"]
      : []),
    ...swarm.warnings,
  ];
  return {
    ID: info.id,
    Containers: counts.running + counts.paused + counts.stopped,
    ContainersRunning: counts.running,
    ContainersPaused: counts.paused,
    ContainersStopped: counts.stopped,
    Images: counts.images,
    Driver: info.storageDriver,
    DriverStatus: [
      ["Backing Filesystem", info.fileSystem],
      ["Supports d_type", String(info.supportsDType ?? "unknown")],
      ["Using metacopy", "false"],
      ["Native Overlay Diff", "true"],
      ["userxattr", "false"],
    ],
    DockerRootDir: info.dataRoot,
    Plugins: {
      Volume: ["local", ...(info.volumePlugins ?? [])],
      Network: ["bridge", "host", "macvlan", "null", "overlay"],
      Authorization: [],
      Log: logDrivers,
    },
    MemoryLimit: info.cgroups.memory,
    SwapLimit: info.cgroups.swap,
    CpuCfsPeriod: info.cgroups.cpuQuota,
    CpuCfsQuota: info.cgroups.cpuQuota,
    CPUShares: info.cgroups.cpuShares,
    CPUSet: info.cgroups.cpuset,
    PidsLimit: info.cgroups.pids,
    // cgroup v2 cannot disable the OOM killer.
    OomKillDisable: info.cgroupVersion === "1" && info.cgroups.memory,
    IPv4Forwarding: info.ipv4Forwarding,
    Debug: info.debug,
    NFd: -1,
    NGoroutines: 0,
    SystemTime: formatTime(now),
    LoggingDriver: info.logDriver,
    CgroupDriver: "cgroupfs",
    CgroupVersion: info.cgroupVersion,
    NEventsListener: 0,
    KernelVersion: info.kernelVersion,
    OperatingSystem: info.operatingSystem,
    OSVersion: info.osVersion,
    OSType: "linux",
    Architecture: info.architecture,
    NCPU: info.cpus,
    MemTotal: info.memoryBytes,
    IndexServerAddress: "https://index.docker.io/v1/",
    RegistryConfig: writeRegistryConfig(info),
    GenericResources: info.genericResources.map(writeGenericResource),
    HttpProxy: maskCredentials(info.proxies.httpProxy),
    HttpsProxy: maskCredentials(info.proxies.httpsProxy),
    NoProxy: info.proxies.noProxy,
    Name: info.hostname,
    Labels: info.labels,
    ExperimentalBuild: false,
    ServerVersion: comparableVersion(info.version),
    Runtimes: Object.fromEntries([
      [builtInRuntime, { path: builtInRuntime }],
      ...info.runtimes.map(({ name, path, args }) => [
        name,
        omitEmpty({ path, runtimeArgs: args }),
      ]),
    ]),
    DefaultRuntime: info.defaultRuntime,
    Swarm: writeLocalSwarm(swarm),
    LiveRestoreEnabled: true,
    Isolation: "",
    InitBinary: "docker-init",
    ContainerdCommit: { ID: "" },
    RuncCommit: { ID: "" },
    InitCommit: { ID: "" },
    SecurityOptions: [
      ...(info.appArmor ? ["name=apparmor"] : []),
      "name=seccomp,profile=builtin",
      ...(info.selinux ? ["name=selinux"] : []),
      ...(info.remap ? ["name=userns"] : []),
      "name=cgroupns",
    ],
    // An extension, with which `shoal import docker` compares the ranges of the two daemons.
    ...(info.remap && { UsernsRemap: info.remap }),
    FirewallBackend: { Driver: "nftables" },
    CDISpecDirs: cdiSpecDirectories,
    ...omitEmpty({ DiscoveredDevices: info.cdiDevices.map((ID) => ({ Source: "cdi", ID })) }),
    Warnings: warnings,
  };
}

/**
 * Returns the `RegistryConfig` field. As in Docker, registries on loopback addresses do not require
 * TLS.
 */
function writeRegistryConfig({ registryMirrors, insecureRegistries }: SystemInfo): object {
  const hosts = insecureRegistries.filter((registry) => !registry.includes("/"));
  const hub = { Name: "docker.io", Mirrors: registryMirrors, Secure: true, Official: true };
  return {
    InsecureRegistryCIDRs: [
      "::1/128",
      "127.0.0.0/8",
      ...insecureRegistries.filter((registry) => registry.includes("/")),
    ],
    IndexConfigs: {
      "docker.io": hub,
      ...Object.fromEntries(
        hosts.map((Name) => [Name, { Name, Mirrors: [], Secure: false, Official: false }]),
      ),
    },
    Mirrors: registryMirrors,
  };
}

function writeLocalSwarm(swarm: LocalSwarm): object {
  return {
    NodeID: swarm.nodeId,
    NodeAddr: swarm.nodeAddress,
    LocalNodeState: swarm.state,
    ControlAvailable: swarm.controlAvailable,
    Error: toGoErrorText(swarm.error),
    RemoteManagers:
      swarm.managers.length === 0
        ? null
        : swarm.managers.map(({ nodeId, address }) => ({ NodeID: nodeId, Addr: address })),
    ...(swarm.controlAvailable && { Nodes: swarm.nodeCount, Managers: swarm.managerCount }),
    // An extension, for which `shoal swarm create` waits.
    ...(!!swarm.uncopiedImageCount && { UncopiedImages: swarm.uncopiedImageCount }),
    ...(swarm.cluster !== null && { Cluster: writeClusterInfo(swarm.cluster) }),
  };
}

/** Returns the `Swarm` header of a ping response. */
export function swarmHeader(swarm: LocalSwarm): string {
  if (swarm.state !== "active") return swarm.state;
  return swarm.controlAvailable ? "active/manager" : "active/worker";
}
