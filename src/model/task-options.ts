/** Applies the label `shoal.container` to the container of a task. */

import { cleanPath } from "../lib/clean-path.ts";
import { failure } from "../lib/errors.ts";
import type { Container } from "./container.ts";
import { type BlockRate, type ContainerOptions, splitTmpfs } from "./container-options.ts";
import { isCdiName, parseDeviceMapping, toCdiRequest } from "./device-mapping.ts";
import { type HostConfig, type HostResources, plainHostConfig } from "./host-config.ts";
import { readLabel, shoalLabels } from "./labels.ts";
import type { ServiceSpec } from "./service.ts";
import type { ContainerSpec, Mount } from "./task.ts";

/** The settings of a task that its options can contradict. */
export interface OptionContext {
  readonly nanoCpus: number;
  readonly memoryBytes: number;
  readonly hasHostname: boolean;
  readonly mountTargets: readonly string[];
}

/** Throws `invalid` if the label contradicts the rest of the spec. */
export function validateContainerOptions({ labels, task }: ServiceSpec): void {
  const conflict = findOptionConflict(readLabel(shoalLabels.containerOptions, labels) ?? {}, {
    nanoCpus: task.limits?.nanoCpus ?? 0,
    memoryBytes: task.limits?.memoryBytes ?? 0,
    hasHostname: Boolean(task.container.hostname),
    mountTargets: task.container.mounts.map(({ target }) => target),
  });
  if (conflict === null) return;
  throw failure(
    "invalid",
    `invalid label ${shoalLabels.containerOptions.key}: ${conflict.join(" ")}`,
  );
}

/** Returns the first option that contradicts another setting, with a clause that says why. */
export function findOptionConflict(
  options: ContainerOptions,
  { nanoCpus, memoryBytes, hasHostname, mountTargets }: OptionContext,
): readonly [key: keyof ContainerOptions, problem: string] | null {
  // A quota counts the CPU limit, which these options would replace.
  for (const key of ["cpu_quota", "cpu_period"] as const) {
    if (options[key] === undefined || nanoCpus === 0) continue;
    return [key, "cannot be combined with a CPU limit; remove one of them"];
  }
  if ((options.cpu_rt_runtime ?? 0) > (options.cpu_rt_period ?? Number.POSITIVE_INFINITY)) {
    return ["cpu_rt_runtime", "must not be greater than cpu_rt_period"];
  }
  if (memoryBytes > 0 && (options.mem_reservation ?? 0) > memoryBytes) {
    return ["mem_reservation", "must not be greater than the memory limit"];
  }
  if (options.uts === "host" && (hasHostname || options.domainname !== undefined)) {
    return [
      "uts",
      "cannot be host if the service has a hostname or a domainname; remove one of them",
    ];
  }
  const unmounted = Object.keys(options.relabel ?? {}).find((path) => !mountTargets.includes(path));
  if (unmounted !== undefined) {
    return ["relabel", `has the path ${unmounted}, which is not the target of a mount; remove it`];
  }
  const targets = new Set(mountTargets.map(cleanPath));
  for (const { target } of (options.tmpfs ?? []).map(toTmpfsMount)) {
    if (target === "/") return ["tmpfs", "cannot replace the root file system"];
    if (targets.has(target))
      return ["tmpfs", `has the path ${target} of another mount; remove one of them`];
    targets.add(target);
  }
  return null;
}

/** Returns the spec with the options that a standalone container also has in its spec. */
export function withSpecOptions(spec: ContainerSpec, options: ContainerOptions): ContainerSpec {
  const isUnfiltered = options.privileged && !options.security_opt?.includes("seccomp=builtin");
  const mounts = spec.mounts.map((mount) => {
    const relabel = options.relabel?.[mount.target];
    return relabel === undefined ? mount : { ...mount, relabel };
  });
  return {
    ...spec,
    // A release step with an image of its own sets the field, to keep that image's entrypoint.
    ...(options.entrypoint !== undefined && { ignoresEntrypoint: spec.ignoresEntrypoint ?? true }),
    seccomp: spec.seccomp ?? (isUnfiltered ? "unconfined" : null),
    mounts: [...mounts, ...(options.tmpfs ?? []).map(toTmpfsMount)],
  };
}

/** As in Docker, a privileged container on cgroup v1 is in the node's cgroup namespace by default. */
export function withCgroupDefault<T extends Pick<Container, "options">>(
  container: T,
  isCgroupV1: boolean,
): T {
  const { options } = container;
  if (!isCgroupV1 || !options?.privileged) return container;
  return { ...container, options: { cgroup: "host", ...options } };
}

function toTmpfsMount(text: string): Mount {
  const { target, options } = splitTmpfs(text);
  return {
    kind: "tmpfs",
    source: null,
    target: cleanPath(target),
    readOnly: false,
    propagation: null,
    sizeBytes: null,
    mode: null,
    tmpfsOptions: options,
    createSource: false,
    written: { field: "Tmpfs", target },
    nonRecursive: false,
    volume: null,
  };
}

/**
 * Returns the host config that a container runs with. For a task it is derived from the devices and
 * options, and undefined if it has neither. `Container.host` still tells a standalone container.
 */
export function getHostConfig({
  host,
  devices,
  options,
}: Pick<Container, "host" | "devices" | "options">): HostConfig | undefined {
  if (host !== undefined) return host;
  if (options === undefined) return devices && { ...plainHostConfig, ...devices };
  const { security_opt: security = [], devices: names = [] } = options;
  const cdiNames = names.filter(isCdiName);
  return {
    ...plainHostConfig,
    privileged: options.privileged ?? false,
    pidMode: options.pid ?? "",
    ipcMode: options.ipc ?? "",
    utsMode: options.uts ?? "",
    cgroupnsMode: options.cgroup ?? "",
    resources: toHostResources(options),
    devices: [
      ...(devices?.devices ?? []),
      ...names.flatMap((name) => parseDeviceMapping(name) ?? []),
    ],
    deviceRequests: [
      ...(devices?.deviceRequests ?? []),
      ...(cdiNames.length === 0 ? [] : [toCdiRequest(cdiNames)]),
    ],
    deviceCgroupRules: options.device_cgroup_rules ?? [],
    shmBytes: options.shm_size ?? 0,
    cgroupParent: options.cgroup_parent ?? "",
    // As for `docker run`, this option is expressed by the lists of paths.
    securityOptions: security.filter((option) => option !== "systempaths=unconfined"),
    ...(security.includes("systempaths=unconfined") && { maskedPaths: [], readonlyPaths: [] }),
    domainname: options.domainname ?? "",
    annotations: options.annotations ?? {},
  };
}

function toHostResources(options: ContainerOptions): HostResources {
  const { blkio_config: block = {} } = options;
  const toLimits = (rates: readonly BlockRate[] = []) =>
    rates.map(({ path, rate }) => ({ path, value: rate }));
  return {
    ...plainHostConfig.resources,
    memoryReservationBytes: options.mem_reservation ?? 0,
    oomKillDisable: options.oom_kill_disable ?? false,
    cpuShares: options.cpu_shares ?? 0,
    cpuPeriod: options.cpu_period ?? 0,
    cpuQuota: options.cpu_quota ?? 0,
    cpuRealtimePeriod: options.cpu_rt_period ?? 0,
    cpuRealtimeRuntime: options.cpu_rt_runtime ?? 0,
    cpusetCpus: options.cpuset ?? "",
    blockWeight: block.weight ?? 0,
    blockWeightDevices: (block.weight_device ?? []).map(({ path, weight }) => ({
      path,
      value: weight,
    })),
    blockReadBytes: toLimits(block.device_read_bps),
    blockWriteBytes: toLimits(block.device_write_bps),
    blockReadOperations: toLimits(block.device_read_iops),
    blockWriteOperations: toLimits(block.device_write_iops),
  };
}
