/** Resource limits of a user's container, checked in dockerd's words (moby daemon/daemon_unix.go). */
import type { DeviceLimit, HostResources } from "../../model/host-config.ts";
import type { Limits } from "../../model/resources.ts";
import type { GoJsonReader } from "./go-json-reader.ts";
import { type Refusal, refuseAny } from "./refusals.ts";

/** Least memory of a container, in bytes: docker's 6 MB. */
const memoryBytesMin: number = 6 * 1024 * 1024;

const endlessMemory =
  "OOM killer is disabled for the container, but no memory limit is set, this can result in the system running out of resources.";

/** The parts of this machine that limits depend on. */
export interface Machine {
  readonly cpus: number;
  readonly cgroupVersion: "1" | "2";
  /** Numbers of its processors as the kernel lists them: `0-3,8`. Absent: not known, and none is refused. */
  readonly processors?: string;
  /** As `processors`, of its memory. */
  readonly memoryNodes?: string;
}
export interface ReadResources {
  readonly limits: Limits;
  readonly resources: HostResources;
  readonly warnings: readonly string[];
}

/** Reads the limits among the fields of a host configuration, or of an update: that may change swap alone. */
export function readResources(
  host: GoJsonReader,
  machine: Machine,
  isUpdate = false,
): ReadResources {
  const swappiness = host.numberOrNull("MemorySwappiness");
  const asked: HostResources = {
    memoryReservationBytes: host.number("MemoryReservation"),
    memorySwapBytes: host.number("MemorySwap"),
    // Docker's command says -1 for the kernel's own.
    memorySwappiness: swappiness === -1 ? null : swappiness,
    oomKillDisable: host.flag("OomKillDisable"),
    cpuShares: host.number("CpuShares"),
    cpuPeriod: host.number("CpuPeriod"),
    cpuQuota: host.number("CpuQuota"),
    cpuRealtimePeriod: host.number("CpuRealtimePeriod"),
    cpuRealtimeRuntime: host.number("CpuRealtimeRuntime"),
    cpusetCpus: host.text("CpusetCpus"),
    cpusetMems: host.text("CpusetMems"),
    blockWeight: host.number("BlkioWeight", "uint64"),
    blockWeightDevices: readDeviceLimits(host, "BlkioWeightDevice", "Weight"),
    blockReadBytes: readDeviceLimits(host, "BlkioDeviceReadBps", "Rate"),
    blockWriteBytes: readDeviceLimits(host, "BlkioDeviceWriteBps", "Rate"),
    blockReadOperations: readDeviceLimits(host, "BlkioDeviceReadIOps", "Rate"),
    blockWriteOperations: readDeviceLimits(host, "BlkioDeviceWriteIOps", "Rate"),
  };
  const limits: Limits = {
    nanoCpus: host.number("NanoCpus"),
    memoryBytes: host.number("Memory"),
    // Zero and everything below it is no limit.
    pids: Math.max(0, host.number("PidsLimit")),
  };
  requireMemory(limits, asked, isUpdate);
  requireCpu(limits, asked, machine);
  refuseAny([
    [
      asked.blockWeight !== 0 && (asked.blockWeight < 10 || asked.blockWeight > 1000),
      "Range of blkio weight is from 10 to 1000",
    ],
    [
      host.number("IOMaximumIOps") !== 0 || host.number("IOMaximumBandwidth") !== 0,
      "Invalid QoS settings: linux does not support Maximum IO Bandwidth or Maximum IO IOps",
    ],
  ]);
  // Without an effect on linux, or removed from the API.
  host.ignore("CpuCount", "CpuPercent", "KernelMemory", "KernelMemoryTCP");
  return { limits, ...possibleOn(machine, limits, asked) };
}

/** Leaves out what this machine's kernel cannot do and docker only warns of. */
function possibleOn(
  machine: Machine,
  { memoryBytes }: Limits,
  asked: HostResources,
): Omit<ReadResources, "limits"> {
  if (machine.cgroupVersion === "1") {
    const isEndless = asked.oomKillDisable && memoryBytes === 0;
    return { resources: asked, warnings: isEndless ? [endlessMemory] : [] };
  }
  const warnings = [
    ...(asked.memorySwappiness === null
      ? []
      : [
          "Your kernel does not support memory swappiness capabilities or the cgroup is not mounted. Memory swappiness discarded.",
        ]),
    ...(asked.oomKillDisable
      ? ["Your kernel does not support OomKillDisable. OomKillDisable discarded."]
      : []),
  ];
  return { resources: { ...asked, memorySwappiness: null, oomKillDisable: false }, warnings };
}

function requireMemory(
  { memoryBytes: memory }: Limits,
  asked: HostResources,
  isUpdate: boolean,
): void {
  const { memorySwapBytes: swap, memoryReservationBytes: reserved, memorySwappiness } = asked;
  refuseAny([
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

function requireCpu({ nanoCpus }: Limits, asked: HostResources, machine: Machine): void {
  const { cpuPeriod, cpuQuota, cpuShares, cpuRealtimePeriod, cpuRealtimeRuntime } = asked;
  refuseAny([
    [
      machine.cgroupVersion === "2" && (cpuRealtimePeriod !== 0 || cpuRealtimeRuntime !== 0),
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
      nanoCpus < 0 || nanoCpus > machine.cpus * 1e9,
      `range of CPUs is from 0.01 to ${machine.cpus}.00, as there are only ${machine.cpus} CPUs available`,
    ],
    [cpuShares < 0, `invalid CPU shares (${cpuShares}): value must be a positive integer`],
    [
      cpuPeriod !== 0 && (cpuPeriod < 1_000 || cpuPeriod > 1_000_000),
      "CPU cfs period can not be less than 1ms (i.e. 1000) or larger than 1s (i.e. 1000000)",
    ],
    [cpuQuota > 0 && cpuQuota < 1_000, "CPU cfs quota can not be less than 1ms (i.e. 1000)"],
    ...setRefusals("cpus", "CPUs", asked.cpusetCpus, machine.processors),
    ...setRefusals("mems", "memory nodes", asked.cpusetMems, machine.memoryNodes),
  ]);
}

/** Refusals of a text that is no list of numbers, and of a list with one that `available` has not. */
function setRefusals(
  field: "cpus" | "mems",
  title: string,
  asked: string,
  available: string | undefined,
): readonly Refusal[] {
  const isSet = /^(?:\d+(?:-\d+)?(?:,\d+(?:-\d+)?)*)?$/.test(asked);
  const has = available === undefined ? null : rangesOf(available);
  const isThere = ([first, last]: Range) =>
    has === null || has.some(([from, to]) => from <= first && last <= to);
  return [
    [!isSet, `Invalid value ${asked} for cpuset ${field}: invalid format: ${asked}`],
    [
      isSet && !rangesOf(asked).every(isThere),
      `Requested ${title} are not available - requested ${asked}, available: ${available}`,
    ],
  ];
}

type Range = readonly [first: number, last: number];

function rangesOf(set: string): readonly Range[] {
  return set
    .split(",")
    .filter((part) => part !== "")
    .map((part) => {
      const [first = 0, last = first] = part.split("-").map(Number);
      return [first, last];
    });
}

function readDeviceLimits(
  host: GoJsonReader,
  name: string,
  value: "Weight" | "Rate",
): readonly DeviceLimit[] {
  return host.objects(name).map((limit) => {
    const read = { path: limit.text("Path"), value: limit.number(value, "uint64") };
    limit.done();
    return read;
  });
}
