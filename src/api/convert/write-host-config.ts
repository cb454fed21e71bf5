/**
 * Builds the `HostConfig` of an inspected container. It reflects the original request, so that a
 * client can recreate the container.
 */

import type { Container } from "../../model/container.ts";
import { isVolumesEntry } from "../../model/declared-volumes.ts";
import { resolveHiddenPaths } from "../../model/hidden-paths.ts";
import type { DeviceLimit, HostConfig } from "../../model/host-config.ts";
import { memorySwapLimit, requestedSwappiness } from "../../model/resources.ts";
import { builtInRuntime } from "../../model/runtimes.ts";
import { contextLabels } from "../../model/selinux.ts";
import type { ContainerSpec } from "../../model/task.ts";
import { getHostConfig } from "../../model/task-options.ts";
import { bindModes, isTmpfsOption } from "./binds.ts";
import { networkMode } from "./container-networks.ts";
import { GoJsonReader } from "./go-json-reader.ts";
import { readHostConfig } from "./host-config.ts";
import { writeMount } from "./mount.ts";
import { nullIfEmpty, omitEmpty } from "./omit-empty.ts";
import { writePortBindings } from "./port-bindings.ts";
import { withRequestedLists } from "./requested-fields.ts";

const shmBytesDefault: number = 64 * 1024 * 1024;

export function writeHostConfig(container: Container): object {
  const { spec } = container;
  const hostConfig = getHostConfig(container) ?? taskHostConfig;
  const hiddenPaths = resolveHiddenPaths(hostConfig, []);
  const { layerBytesMax: size } = container;
  const storageOptions = size === undefined ? hostConfig.storageOptions : { size: String(size) };
  const fields = {
    Binds: nullIfEmpty(hostConfig.binds),
    ContainerIDFile: "",
    LogConfig: { Type: container.logDriver.name, Config: container.logDriver.options },
    NetworkMode: networkMode(container),
    PortBindings: writePortBindings(container.host?.ports ?? container.ports ?? []),
    RestartPolicy: {
      Name: hostConfig.restart.name,
      MaximumRetryCount: hostConfig.restart.maximumRetryCount,
    },
    AutoRemove: hostConfig.autoRemove,
    VolumeDriver: hostConfig.volumeDriver,
    VolumesFrom: nullIfEmpty(hostConfig.volumesFrom),
    ConsoleSize: [hostConfig.terminalSize?.rows ?? 0, hostConfig.terminalSize?.columns ?? 0],
    ...omitEmpty({ Annotations: hostConfig.annotations }),
    CapAdd: nullIfEmpty(container.capabilityAdd),
    CapDrop: nullIfEmpty(container.capabilityDrop),
    CgroupnsMode: hostConfig.cgroupnsMode || "private",
    Dns: spec.dns?.nameservers ?? [],
    DnsOptions: spec.dns?.options ?? [],
    DnsSearch: spec.dns?.search ?? [],
    ExtraHosts: nullIfEmpty(spec.hosts.flatMap(writeExtraHosts)),
    GroupAdd: nullIfEmpty(spec.groups),
    IpcMode: hostConfig.ipcMode || "private",
    Cgroup: "",
    Links: nullIfEmpty(writeLinks(container.name, hostConfig)),
    OomScoreAdj: spec.oomScoreAdj,
    PidMode: hostConfig.pidMode,
    Privileged: hostConfig.privileged,
    PublishAllPorts: hostConfig.publishAll,
    ReadonlyRootfs: container.readOnly,
    SecurityOpt: nullIfEmpty([
      ...(container.host === undefined ? securityOptions(spec) : []),
      ...hostConfig.securityOptions,
    ]),
    ...omitEmpty({ StorageOpt: storageOptions, Tmpfs: writeTmpfs(container) }),
    UTSMode: hostConfig.utsMode,
    UsernsMode: hostConfig.usernsMode,
    ShmSize: hostConfig.shmBytes || spec.defaultShmBytes || shmBytesDefault,
    ...omitEmpty({ Sysctls: spec.sysctls }),
    Runtime: container.runtime ?? (hostConfig.runtime || builtInRuntime),
    Isolation: spec.isolation ?? "",
    ...writeResources(container, hostConfig),
    Ulimits: spec.ulimits.map(({ name, soft, hard }) => ({ Name: name, Hard: hard, Soft: soft })),
    ...omitEmpty({ Mounts: explicitMounts(container).map(writeMount) }),
    MaskedPaths: hostConfig.maskedPaths ?? nullIfEmpty(hiddenPaths.masked),
    ReadonlyPaths: hostConfig.readonlyPaths ?? nullIfEmpty(hiddenPaths.readonly),
    ...(spec.init !== null && { Init: spec.init }),
    ...hostConfig.requestedFields,
  };
  return container.host === undefined
    ? withoutEmptyLists(fields)
    : withRequestedLists(fields, hostConfig);
}

/** Replaces empty lists with null, as dockerd reports for tasks. */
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

function writeResources({ limits, hasUpdatedPids }: Container, hostConfig: HostConfig): object {
  const { resources } = hostConfig;
  const { memoryBytes } = limits;
  return {
    CpuShares: resources.cpuShares,
    Memory: memoryBytes,
    NanoCpus: limits.nanoCpus,
    CgroupParent: hostConfig.cgroupParent,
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
    Devices: hostConfig.devices.map(({ pathOnHost, pathInContainer, permissions }) => ({
      PathOnHost: pathOnHost,
      PathInContainer: pathInContainer,
      CgroupPermissions: permissions,
    })),
    DeviceCgroupRules: nullIfEmpty(hostConfig.deviceCgroupRules),
    DeviceRequests: nullIfEmpty(hostConfig.deviceRequests.map(writeDeviceRequest)),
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
function writeLinks(name: string, { endpoints, requestedLists }: HostConfig): readonly string[] {
  // Links that were requested only for a user-defined network are shown in its endpoint.
  const showsAll = requestedLists?.includes("Links") ?? true;
  const links = endpoints.flatMap(({ networkName, links }) =>
    showsAll || networkName === "bridge" ? links : [],
  );
  return [...new Set(links)].map((link) => `/${link.replace(":", `:/${name}/`)}`);
}

function writeTmpfs(container: Container): Readonly<Record<string, string>> {
  return Object.fromEntries(
    container.spec.mounts
      .filter((mount) => isTmpfsOption(container, mount))
      .map(({ target, written, tmpfsOptions = [] }) => [
        written?.target ?? target,
        tmpfsOptions.join(","),
      ]),
  );
}

/** Returns the mounts that are not already reported in `Binds`, `Tmpfs` or `Volumes`. */
function explicitMounts(container: Container): ContainerSpec["mounts"] {
  const bindTargets = bindModes(container.host?.binds ?? []);
  return container.spec.mounts.filter(
    (mount) =>
      !bindTargets.has(mount.target) &&
      !isTmpfsOption(container, mount) &&
      !isVolumesEntry(container, mount),
  );
}

function securityOptions({
  seccomp,
  noNewPrivileges,
  appArmorDisabled,
  selinuxDisabled,
  selinuxContext,
}: ContainerSpec): readonly string[] {
  const labels = selinuxDisabled ? ["disable"] : contextLabels(selinuxContext);
  return [
    ...labels.map((label) => `label=${label}`),
    ...(appArmorDisabled ? ["apparmor=unconfined"] : []),
    ...(noNewPrivileges ? ["no-new-privileges"] : []),
    ...(seccomp === null
      ? []
      : [`seccomp=${seccomp === "unconfined" ? seccomp : seccomp.profile}`]),
  ];
}
