/**
 * Parses the resource limits of a standalone container and validates them with dockerd's messages.
 * See daemon/daemon_unix.go in moby.
 */
import type { DeviceLimit, HostResources } from "../../model/host-config.ts";
import type { Limits } from "../../model/resources.ts";
import type { GoJsonReader } from "./go-json-reader.ts";
import { throwFirstFailure, type ValidationCheck } from "./refusals.ts";

/** The minimum memory limit, which is 6 MB as in Docker. */
const memoryBytesMin: number = 6 * 1024 * 1024;

const unlimitedMemoryWarning =
  "OOM killer is disabled for the container, but no memory limit is set, this can result in the system running out of resources.";

/** The host properties against which limits are validated. */
export interface HostCapabilities {
  readonly cpus: number;
  readonly cgroupVersion: "1" | "2";
  /**
   * The available CPUs in the kernel's list format, such as `0-3,8`. If absent, any CPU number is
   * accepted.
   */
  readonly processors?: string;
  /** The available NUMA memory nodes, in the same format as `processors`. */
  readonly memoryNodes?: string;
}
export interface ParsedResources {
  readonly limits: Limits;
  readonly resources: HostResources;
  readonly warnings: readonly string[];
}

/**
 * Reads the resource limits from a HostConfig or an update request. An update may set swap without
 * setting memory.
 */
export function readResources(
  hostConfig: GoJsonReader,
  capabilities: HostCapabilities,
  isUpdate = false,
): ParsedResources {
  const swappiness = hostConfig.numberOrNull("MemorySwappiness");
  const requested: HostResources = {
    memoryReservationBytes: hostConfig.number("MemoryReservation"),
    memorySwapBytes: hostConfig.number("MemorySwap"),
    // The Docker CLI sends -1 to select the kernel's default.
    memorySwappiness: swappiness === -1 ? null : swappiness,
    oomKillDisable: hostConfig.flag("OomKillDisable"),
    cpuShares: hostConfig.number("CpuShares"),
    cpuPeriod: hostConfig.number("CpuPeriod"),
    cpuQuota: hostConfig.number("CpuQuota"),
    cpuRealtimePeriod: hostConfig.number("CpuRealtimePeriod"),
    cpuRealtimeRuntime: hostConfig.number("CpuRealtimeRuntime"),
    cpusetCpus: hostConfig.text("CpusetCpus"),
    cpusetMems: hostConfig.text("CpusetMems"),
    blockWeight: hostConfig.number("BlkioWeight", "uint64"),
    blockWeightDevices: readDeviceLimits(hostConfig, "BlkioWeightDevice", "Weight"),
    blockReadBytes: readDeviceLimits(hostConfig, "BlkioDeviceReadBps", "Rate"),
    blockWriteBytes: readDeviceLimits(hostConfig, "BlkioDeviceWriteBps", "Rate"),
    blockReadOperations: readDeviceLimits(hostConfig, "BlkioDeviceReadIOps", "Rate"),
    blockWriteOperations: readDeviceLimits(hostConfig, "BlkioDeviceWriteIOps", "Rate"),
  };
  const limits: Limits = {
    nanoCpus: hostConfig.number("NanoCpus"),
    memoryBytes: hostConfig.number("Memory"),
    // Zero or a negative value means unlimited.
    pids: Math.max(0, hostConfig.number("PidsLimit")),
  };
  validateMemory(limits, requested, isUpdate);
  validateCpu(limits, requested, capabilities);
  throwFirstFailure([
    [
      requested.blockWeight !== 0 && (requested.blockWeight < 10 || requested.blockWeight > 1000),
      "Range of blkio weight is from 10 to 1000",
    ],
    [
      hostConfig.number("IOMaximumIOps") !== 0 || hostConfig.number("IOMaximumBandwidth") !== 0,
      "Invalid QoS settings: linux does not support Maximum IO Bandwidth or Maximum IO IOps",
    ],
  ]);
  // These fields have no effect on Linux or were removed from the API.
  hostConfig.ignore("CpuCount", "CpuPercent", "KernelMemory", "KernelMemoryTCP");
  return { limits, ...dropUnsupported(capabilities, limits, requested) };
}

/**
 * Drops the settings that the host's kernel does not support and for which Docker only prints a
 * warning.
 */
function dropUnsupported(
  capabilities: HostCapabilities,
  { memoryBytes }: Limits,
  requested: HostResources,
): Omit<ParsedResources, "limits"> {
  if (capabilities.cgroupVersion === "1") {
    const isUnlimited = requested.oomKillDisable && memoryBytes === 0;
    return { resources: requested, warnings: isUnlimited ? [unlimitedMemoryWarning] : [] };
  }
  const warnings = [
    ...(requested.memorySwappiness === null
      ? []
      : [
          "Your kernel does not support memory swappiness capabilities or the cgroup is not mounted. Memory swappiness discarded.",
        ]),
    ...(requested.oomKillDisable
      ? ["Your kernel does not support OomKillDisable. OomKillDisable discarded."]
      : []),
  ];
  return { resources: { ...requested, memorySwappiness: null, oomKillDisable: false }, warnings };
}

function validateMemory(
  { memoryBytes: memory }: Limits,
  requested: HostResources,
  isUpdate: boolean,
): void {
  const { memorySwapBytes: swap, memoryReservationBytes: reserved, memorySwappiness } = requested;
  throwFirstFailure([
    [memory !== 0 && memory < memoryBytesMin, "Minimum memory limit allowed is 6MB"],
    [
      memory > 0 && swap > 0 && swap < memory,
      "Minimum memoryswap limit should be larger than memory limit, see usage",
    ],
    [
      memory === 0 && swap > 0 && !isUpdate,
      "You should always set the Memory limit when using Memoryswap limit, see usage",
    ],
    [
      memorySwappiness !== null && (memorySwappiness < 0 || memorySwappiness > 100),
      `Invalid value: ${memorySwappiness}, valid memory swappiness range is 0-100`,
    ],
    [reserved !== 0 && reserved < memoryBytesMin, "Minimum memory reservation allowed is 6MB"],
    [
      memory > 0 && reserved > memory,
      "Minimum memory limit can not be less than memory reservation limit, see usage",
    ],
  ]);
}

function validateCpu(
  { nanoCpus }: Limits,
  requested: HostResources,
  capabilities: HostCapabilities,
): void {
  const { cpuPeriod, cpuQuota, cpuShares, cpuRealtimePeriod, cpuRealtimeRuntime } = requested;
  throwFirstFailure([
    [
      capabilities.cgroupVersion === "2" && (cpuRealtimePeriod !== 0 || cpuRealtimeRuntime !== 0),
      "Your kernel does not support CPU real-time scheduler",
    ],
    [
      cpuRealtimePeriod !== 0 && cpuRealtimeRuntime > cpuRealtimePeriod,
      "cpu real-time runtime cannot be higher than cpu real-time period",
    ],
    [
      nanoCpus > 0 && cpuPeriod > 0,
      "Conflicting options: Nano CPUs and CPU Period cannot both be set",
    ],
    [
      nanoCpus > 0 && cpuQuota > 0,
      "Conflicting options: Nano CPUs and CPU Quota cannot both be set",
    ],
    [
      nanoCpus < 0 || nanoCpus > capabilities.cpus * 1e9,
      `range of CPUs is from 0.01 to ${capabilities.cpus}.00, as there are only ${capabilities.cpus} CPUs available`,
    ],
    [cpuShares < 0, `invalid CPU shares (${cpuShares}): value must be a positive integer`],
    [
      cpuPeriod !== 0 && (cpuPeriod < 1_000 || cpuPeriod > 1_000_000),
      "CPU cfs period can not be less than 1ms (i.e. 1000) or larger than 1s (i.e. 1000000)",
    ],
    [cpuQuota > 0 && cpuQuota < 1_000, "CPU cfs quota can not be less than 1ms (i.e. 1000)"],
    ...cpusetChecks("cpus", "CPUs", requested.cpusetCpus, capabilities.processors),
    ...cpusetChecks("mems", "memory nodes", requested.cpusetMems, capabilities.memoryNodes),
  ]);
}

/** Returns the checks that a cpuset is well-formed and is a subset of `available`. */
function cpusetChecks(
  field: "cpus" | "mems",
  title: string,
  requested: string,
  available: string | undefined,
): readonly ValidationCheck[] {
  const isWellFormed = /^(?:\d+(?:-\d+)?(?:,\d+(?:-\d+)?)*)?$/.test(requested);
  const availableRanges = available === undefined ? null : parseRanges(available);
  const isAvailable = ([first, last]: Range) =>
    availableRanges === null || availableRanges.some(([from, to]) => from <= first && last <= to);
  return [
    [!isWellFormed, `Invalid value ${requested} for cpuset ${field}: invalid format: ${requested}`],
    [
      isWellFormed && !parseRanges(requested).every(isAvailable),
      `Requested ${title} are not available - requested ${requested}, available: ${available}`,
    ],
  ];
}

type Range = readonly [first: number, last: number];

function parseRanges(set: string): readonly Range[] {
  return set
    .split(",")
    .filter((part) => part !== "")
    .map((part) => {
      const [first = 0, last = first] = part.split("-").map(Number);
      return [first, last];
    });
}

function readDeviceLimits(
  hostConfig: GoJsonReader,
  name: string,
  value: "Weight" | "Rate",
): readonly DeviceLimit[] {
  return hostConfig.objects(name, (limit) => {
    const parsed = { path: limit.text("Path"), value: limit.number(value, "uint64") };
    limit.rejectUnknownFields();
    return parsed;
  });
}
