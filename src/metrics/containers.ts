/**
 * Container metrics with cAdvisor's names and labels, so that existing cAdvisor dashboards and
 * alert rules work unchanged.
 */
import type { ContainerUsage } from "../backend/containers.ts";
import type { Container } from "../model/container.ts";
import { type Family, family, joinLabels, writeLabels } from "./text.ts";

export interface MeasuredContainer {
  readonly container: Container;
  readonly usage: ContainerUsage;
}
/** The load of the whole host, which cAdvisor reports as the container `/`. */
export interface HostLoad {
  /** The non-idle CPU time since boot. */
  readonly cpuSeconds: number;
  readonly memoryBytes: number;
  /** The memory that is still available to processes. */
  readonly memoryAvailableBytes: number;
  /** The one-minute load average. */
  readonly load1: number;
}

type Value = (usage: ContainerUsage, container: Container) => number | null;
interface Series {
  readonly name: string;
  readonly type: "counter" | "gauge";
  readonly help: string;
  readonly value: Value;
  readonly labels?: string;
}

const nsPerSecond = 1e9;

const series: readonly Series[] = [
  {
    ...counter("container_cpu_usage_seconds_total", "Total CPU time consumed."),
    value: ({ cpu }) => cpu.totalNs / nsPerSecond,
    labels: writeLabels({ cpu: "total" }),
  },
  {
    ...counter("container_cpu_user_seconds_total", "CPU time consumed in user mode."),
    value: ({ cpu }) => cpu.userNs / nsPerSecond,
  },
  {
    ...counter("container_cpu_system_seconds_total", "CPU time consumed in kernel mode."),
    value: ({ cpu }) => cpu.systemNs / nsPerSecond,
  },
  {
    ...counter("container_cpu_cfs_periods_total", "Elapsed CPU quota enforcement periods."),
    value: ({ cpu }) => cpu.periods,
  },
  {
    ...counter(
      "container_cpu_cfs_throttled_periods_total",
      "Periods in which the CPU was throttled.",
    ),
    value: ({ cpu }) => cpu.throttledPeriods,
  },
  {
    ...counter(
      "container_cpu_cfs_throttled_seconds_total",
      "Total time that the CPU was throttled.",
    ),
    value: ({ cpu }) => cpu.throttledNs / nsPerSecond,
  },
  {
    ...gauge("container_memory_usage_bytes", "Memory usage, including the page cache."),
    value: ({ memory }) => memory.usageBytes,
  },
  {
    ...gauge("container_memory_working_set_bytes", "Memory usage minus inactive file cache."),
    value: ({ memory }) => Math.max(0, memory.usageBytes - memory.inactiveFileBytes),
  },
  {
    ...gauge("container_spec_memory_limit_bytes", "Memory limit, or 0 if unlimited."),
    value: (_usage, { limits }) => limits.memoryBytes,
  },
  {
    ...gauge("container_threads", "Number of processes and threads."),
    value: ({ pids }) => pids.current,
  },
  {
    ...gauge("container_threads_max", "Limit on processes and threads. Absent if unlimited."),
    value: ({ pids }) => pids.limit,
  },
  {
    ...counter("container_fs_reads_bytes_total", "Bytes read from disks."),
    value: ({ block }) => block.readBytes,
  },
  {
    ...counter("container_fs_writes_bytes_total", "Bytes written to disks."),
    value: ({ block }) => block.writeBytes,
  },
  {
    ...counter("container_fs_reads_total", "Disk read operations."),
    value: ({ block }) => block.reads,
  },
  {
    ...counter("container_fs_writes_total", "Disk write operations."),
    value: ({ block }) => block.writes,
  },
  {
    ...gauge(
      "container_health_state",
      "1 if healthy, 0 if starting or unhealthy, -1 without a health check.",
    ),
    value: (_usage, { health }) => (health === null ? -1 : health.status === "healthy" ? 1 : 0),
  },
  {
    ...gauge("shoal_container_health_failing_streak", "Consecutive failed health checks."),
    value: (_usage, { health }) => health?.failingStreak ?? null,
  },
  {
    ...gauge("container_start_time_seconds", "Container start time, in Unix time."),
    value: (_usage, { startedAt }) => (startedAt === null ? null : startedAt / 1000),
  },
  {
    ...gauge("container_last_seen", "Time of the last sample, in Unix time."),
    value: ({ readAtMs }) => Math.floor(readAtMs / 1000),
  },
];

const perInterface: readonly (readonly [
  name: string,
  help: string,
  field: Exclude<keyof ContainerUsage["networks"][number], "name">,
])[] = [
  ["container_network_receive_bytes_total", "Bytes received.", "rxBytes"],
  ["container_network_receive_packets_total", "Packets received.", "rxPackets"],
  ["container_network_receive_errors_total", "Errors while receiving.", "rxErrors"],
  ["container_network_receive_packets_dropped_total", "Inbound packets dropped.", "rxDropped"],
  ["container_network_transmit_bytes_total", "Bytes sent.", "txBytes"],
  ["container_network_transmit_packets_total", "Packets sent.", "txPackets"],
  ["container_network_transmit_errors_total", "Errors while sending.", "txErrors"],
  ["container_network_transmit_packets_dropped_total", "Outbound packets dropped.", "txDropped"],
];

/**
 * Returns the metrics of the running containers and the host. `cgroupParent` is the parent cgroup
 * of the containers.
 */
export function containerFamilies(
  measured: readonly MeasuredContainer[],
  host: HostLoad,
  cgroupParent: string,
): readonly Family[] {
  const labeled = measured.map((entry) => ({
    ...entry,
    labels: containerLabels(entry.container, cgroupParent),
  }));
  const hostValues: Readonly<Record<string, number>> = {
    container_cpu_usage_seconds_total: host.cpuSeconds,
    container_memory_working_set_bytes: host.memoryBytes - host.memoryAvailableBytes,
    container_spec_memory_limit_bytes: host.memoryBytes,
  };
  const root = writeLabels({ id: "/" });
  return [
    ...series.map(({ name, type, help, value, labels = "" }) =>
      family(type, name, help, [
        ...(name in hostValues ? [[joinLabels(root, labels), hostValues[name] ?? 0] as const] : []),
        ...labeled.flatMap((entry) => {
          const found = value(entry.usage, entry.container);
          return found === null ? [] : [[joinLabels(entry.labels, labels), found] as const];
        }),
      ]),
    ),
    ...perInterface.map(([name, help, field]) =>
      family(
        "counter",
        name,
        help,
        labeled.flatMap(({ usage, labels }) =>
          usage.networks.map((network) => {
            const device = writeLabels({ interface: network.name });
            return [joinLabels(labels, device), network[field]] as const;
          }),
        ),
      ),
    ),
  ];
}

/**
 * Returns cAdvisor's labels, which include the container's labels prefixed with `container_label_`.
 */
function containerLabels(container: Container, cgroupParent: string): string {
  const prefixedLabels: Record<string, string> = {};
  for (const [name, value] of Object.entries(container.labels).sort()) {
    // Two names can collide after sanitizing. Keep the first, because a duplicate label would
    // invalidate the whole scrape.
    prefixedLabels[`container_label_${name.replace(/[^A-Za-z0-9_]/g, "_")}`] ??= value;
  }
  const { id, imageRef, name } = container;
  return writeLabels({ id: `${cgroupParent}/${id}`, image: imageRef, name, ...prefixedLabels });
}

function counter(name: string, help: string): Pick<Series, "name" | "type" | "help"> {
  return { name, type: "counter", help };
}
function gauge(name: string, help: string): Pick<Series, "name" | "type" | "help"> {
  return { name, type: "gauge", help };
}
