/**
 * Builds the `HostConfig` of an inspected container. It reflects the original request, so that a
 * client can recreate the container.
 */

import type { Container } from "../../model/container.ts";
import { isVolumesEntry } from "../../model/declared-volumes.ts";
import { resolveHiddenPaths } from "../../model/hidden-paths.ts";
import type { DeviceLimit, HostConfig } from "../../model/host-config.ts";
import { memorySwapLimit, requestedSwappiness } from "../../model/resources.ts";
import type { ContainerSpec } from "../../model/task.ts";
import { bindModes, isTmpfsOption } from "./binds.ts";
import { networkMode } from "./container-networks.ts";
import { GoJsonReader } from "./go-json-reader.ts";
import { defaultRuntime, readHostConfig } from "./host-config.ts";
import { writeMount } from "./mount.ts";
import { omitEmpty } from "./omit-empty.ts";
import { writePortBindings } from "./port-bindings.ts";

const shmBytesDefault: number = 64 * 1024 * 1024;

export function writeHostConfig(container: Container): object {
  const { spec } = container;
  const host = container.host ?? taskHostConfig;
  const hidden = resolveHiddenPaths(host, []);
  const written = {
    Binds: nullIfEmpty(host.binds),
    ContainerIDFile: "",
    LogConfig: { Type: container.logDriver.name, Config: container.logDriver.options },
    NetworkMode: networkMode(container),
    PortBindings: writePortBindings(container.host?.ports ?? container.ports ?? []),
    RestartPolicy: {
      Name: host.restart.name,
      MaximumRetryCount: host.restart.maximumRetryCount,
    },
    AutoRemove: host.autoRemove,
    VolumeDriver: host.volumeDriver,
    VolumesFrom: nullIfEmpty(host.volumesFrom),
    ConsoleSize: [host.terminalSize?.rows ?? 0, host.terminalSize?.columns ?? 0],
    ...omitEmpty({ Annotations: host.annotations }),
    CapAdd: nullIfEmpty(container.capabilityAdd),
    CapDrop: nullIfEmpty(container.capabilityDrop),
    CgroupnsMode: host.cgroupnsMode || "private",
    Dns: spec.dns?.nameservers ?? [],
    DnsOptions: spec.dns?.options ?? [],
    DnsSearch: spec.dns?.search ?? [],
    ExtraHosts: nullIfEmpty(spec.hosts.flatMap(writeExtraHosts)),
    GroupAdd: nullIfEmpty(spec.groups),
    IpcMode: host.ipcMode || "private",
    Cgroup: "",
    Links: nullIfEmpty(writeLinks(container.name, host)),
    OomScoreAdj: spec.oomScoreAdj,
    PidMode: host.pidMode,
    Privileged: host.privileged,
    PublishAllPorts: host.publishAll,
    ReadonlyRootfs: container.readOnly,
    SecurityOpt: nullIfEmpty(
      container.host === undefined ? securityOptions(spec) : host.securityOptions,
    ),
    ...omitEmpty({ StorageOpt: host.storageOptions, Tmpfs: writeTmpfs(spec) }),
    UTSMode: host.utsMode,
    UsernsMode: host.usernsMode,
    ShmSize: host.shmBytes || spec.defaultShmBytes || shmBytesDefault,
    ...omitEmpty({ Sysctls: spec.sysctls }),
    Runtime: host.runtime || defaultRuntime,
    Isolation: spec.isolation ?? "",
    ...writeResources(container, host),
    Ulimits: spec.ulimits.map(({ name, soft, hard }) => ({ Name: name, Hard: hard, Soft: soft })),
    ...omitEmpty({ Mounts: explicitMounts(container).map(writeMount) }),
    MaskedPaths: host.maskedPaths ?? nullIfEmpty(hidden.masked),
    ReadonlyPaths: host.readonlyPaths ?? nullIfEmpty(hidden.readonly),
    ...(spec.init !== null && { Init: spec.init }),
  };
  return container.host === undefined ? withoutEmptyLists(written) : written;
}

/**
 * Replaces empty lists with null, as dockerd reports for tasks. Other containers keep the empty
 * lists that the Docker CLI sent.
 */
function withoutEmptyLists(fields: object): object {
  const isEmptyList = (name: string, value: unknown) =>
    name !== "Ulimits" && Array.isArray(value) && value.length === 0;
  return Object.fromEntries(
    Object.entries(fields).map(([name, value]) => [name, isEmptyList(name, value) ? null : value]),
  );
}

/** The HostConfig that is reported for a task's container, which has only default values. */
const taskHostConfig: HostConfig = (() => {
  const unset = GoJsonReader.root(null, "container inspect", "HostConfig");
  return readHostConfig(unset, unset, { cpus: 1, cgroupVersion: "2" }).host;
})();

function writeResources({ limits, hasUpdatedPids }: Container, host: HostConfig): object {
  const { resources } = host;
  const { memoryBytes } = limits;
  return {
    CpuShares: resources.cpuShares,
    Memory: memoryBytes,
    NanoCpus: limits.nanoCpus,
    CgroupParent: host.cgroupParent,
    BlkioWeight: resources.blockWeight,
    BlkioWeightDevice: resources.blockWeightDevices.map(({ path, value }) => ({
      Path: path,
      Weight: value,
    })),
    BlkioDeviceReadBps: resources.blockReadBytes.map(writeRate),
    BlkioDeviceWriteBps: resources.blockWriteBytes.map(writeRate),
    BlkioDeviceReadIOps: resources.blockReadOperations.map(writeRate),
    BlkioDeviceWriteIOps: resources.blockWriteOperations.map(writeRate),
    CpuPeriod: resources.cpuPeriod,
    CpuQuota: resources.cpuQuota,
    CpuRealtimePeriod: resources.cpuRealtimePeriod,
    CpuRealtimeRuntime: resources.cpuRealtimeRuntime,
    CpusetCpus: resources.cpusetCpus,
    CpusetMems: resources.cpusetMems,
    Devices: host.devices.map(({ pathOnHost, pathInContainer, permissions }) => ({
      PathOnHost: pathOnHost,
      PathInContainer: pathInContainer,
      CgroupPermissions: permissions,
    })),
    DeviceCgroupRules: nullIfEmpty(host.deviceCgroupRules),
    DeviceRequests: nullIfEmpty(host.deviceRequests.map(writeDeviceRequest)),
    MemoryReservation: resources.memoryReservationBytes,
    // If no swap limit was set, memory plus swap defaults to twice the memory limit.
    MemorySwap: resources.memorySwapBytes || memorySwapLimit(limits),
    MemorySwappiness: resources.memorySwappiness ?? requestedSwappiness(limits),
    OomKillDisable: resources.oomKillDisable,
    PidsLimit: limits.pids === 0 && !hasUpdatedPids ? null : limits.pids,
    CpuCount: 0,
    CpuPercent: 0,
    IOMaximumIOps: 0,
    IOMaximumBandwidth: 0,
  };
}

function writeRate({ path, value }: DeviceLimit): object {
  return { Path: path, Rate: value };
}

function writeDeviceRequest(request: HostConfig["deviceRequests"][number]): object {
  return {
    Driver: request.driver,
    Count: request.count,
    DeviceIDs: nullIfEmpty(request.deviceIds),
    Capabilities: request.capabilities,
    Options: request.options,
  };
}

/** Converts a hosts line, `ADDRESS NAME…`, to `NAME:ADDRESS` entries. */
function writeExtraHosts(line: string): readonly string[] {
  const [address = "", ...names] = line.split(/\s+/);
  return names.map((name) => `${name}:${address}`);
}

/** Formats links as Docker does: `/TARGET:/CONTAINER/ALIAS`. */
function writeLinks(name: string, { endpoints }: HostConfig): readonly string[] {
  const links = endpoints.flatMap((endpoint) => endpoint.links);
  return [...new Set(links)].map((link) => `/${link.replace(":", `:/${name}/`)}`);
}

function writeTmpfs({ mounts }: ContainerSpec): Readonly<Record<string, string>> {
  return Object.fromEntries(
    mounts
      .filter(isTmpfsOption)
      .map(({ target, written, tmpfsOptions = [] }) => [
        written?.target ?? target,
        tmpfsOptions.join(","),
      ]),
  );
}

/** Returns the mounts that are not already reported in `Binds`, `Tmpfs` or `Volumes`. */
function explicitMounts(container: Container): ContainerSpec["mounts"] {
  const bound = bindModes(container.host?.binds ?? []);
  return container.spec.mounts.filter(
    (mount) =>
      !bound.has(mount.target) && !isTmpfsOption(mount) && !isVolumesEntry(container, mount),
  );
}

function securityOptions({
  seccomp,
  noNewPrivileges,
  appArmorDisabled,
}: ContainerSpec): readonly string[] {
  return [
    ...(appArmorDisabled ? ["apparmor=unconfined"] : []),
    ...(noNewPrivileges ? ["no-new-privileges"] : []),
    ...(seccomp === null
      ? []
      : [`seccomp=${seccomp === "unconfined" ? seccomp : seccomp.profile}`]),
  ];
}

/** Returns null for an empty list, which is how Go encodes a nil slice. */
function nullIfEmpty<T>(list: readonly T[]): readonly T[] | null {
  return list.length === 0 ? null : list;
}
