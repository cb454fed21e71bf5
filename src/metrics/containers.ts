/** Containers with cAdvisor's names and labels, so that its dashboards and rules work as they are. */
import type { ContainerUsage } from "../backend/containers.ts";
import type { Container } from "../model/container.ts";
import { type Family, family, joinLabels, writeLabels } from "./text.ts";

export interface MeasuredContainer {
  readonly container: Container;
  readonly usage: ContainerUsage;
}
/** The machine as a whole, which cAdvisor shows as the container `/`. */
export interface MachineLoad {
  /** Processor time since the machine's start, without idle time. */
  readonly cpuSeconds: number;
  readonly memoryBytes: number;
  /** Memory that programs could still have. */
  readonly memoryAvailableBytes: number;
  /** Processes that ran or waited for a processor, on average of the last minute. */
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
    ...counter("container_cpu_usage_seconds_total", "Processor time used."),
    value: ({ cpu }) => cpu.totalNs / nsPerSecond,
    labels: writeLabels({ cpu: "total" }),
  },
  {
    ...counter("container_cpu_user_seconds_total", "Processor time used by its programs."),
    value: ({ cpu }) => cpu.userNs / nsPerSecond,
  },
  {
    ...counter("container_cpu_system_seconds_total", "Processor time used by the kernel for it."),
    value: ({ cpu }) => cpu.systemNs / nsPerSecond,
  },
  {
    ...counter("container_cpu_cfs_periods_total", "Periods in which its limit was looked at."),
    value: ({ cpu }) => cpu.periods,
  },
  {
    ...counter("container_cpu_cfs_throttled_periods_total", "Periods in which it was held back."),
    value: ({ cpu }) => cpu.throttledPeriods,
  },
  {
    ...counter("container_cpu_cfs_throttled_seconds_total", "Time for which it was held back."),
    value: ({ cpu }) => cpu.throttledNs / nsPerSecond,
  },
  {
    ...gauge("container_memory_usage_bytes", "Memory used, with files that the kernel keeps."),
    value: ({ memory }) => memory.usageBytes,
  },
  {
    ...gauge("container_memory_working_set_bytes", "Memory used that cannot simply be dropped."),
    value: ({ memory }) => Math.max(0, memory.usageBytes - memory.inactiveFileBytes),
  },
  {
    ...gauge("container_spec_memory_limit_bytes", "Memory limit; 0: none."),
    value: (_usage, { limits }) => limits.memoryBytes,
  },
  {
    ...gauge("container_threads", "Processes and threads."),
    value: ({ pids }) => pids.current,
  },
  {
    ...gauge("container_threads_max", "Most processes and threads; no sample: no limit."),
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
    ...counter("container_fs_reads_total", "Reads from disks."),
    value: ({ block }) => block.reads,
  },
  {
    ...counter("container_fs_writes_total", "Writes to disks."),
    value: ({ block }) => block.writes,
  },
  {
    ...gauge("container_health_state", "1: healthy; 0: starting or unhealthy; -1: not checked."),
    value: (_usage, { health }) => (health === null ? -1 : health.status === "healthy" ? 1 : 0),
  },
  {
    ...gauge("shoal_container_health_failing_streak", "Health checks that failed in a row."),
    value: (_usage, { health }) => health?.failingStreak ?? null,
  },
  {
    ...gauge("container_start_time_seconds", "When it was started, in Unix time."),
    value: (_usage, { startedAt }) => (startedAt === null ? null : startedAt / 1000),
  },
  {
    ...gauge("container_last_seen", "When its figures were read, in Unix time."),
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
  ["container_network_receive_packets_dropped_total", "Packets dropped, received.", "rxDropped"],
  ["container_network_transmit_bytes_total", "Bytes sent.", "txBytes"],
  ["container_network_transmit_packets_total", "Packets sent.", "txPackets"],
  ["container_network_transmit_errors_total", "Errors while sending.", "txErrors"],
  ["container_network_transmit_packets_dropped_total", "Packets dropped, to be sent.", "txDropped"],
];

/** Containers that run, and the machine. `cgroupParent` is where their control groups are. */
export function containerFamilies(
  measured: readonly MeasuredContainer[],
  machine: MachineLoad,
  cgroupParent: string,
): readonly Family[] {
  const all = measured.map((one) => ({ ...one, labels: labelsOf(one.container, cgroupParent) }));
  const ofMachine: Readonly<Record<string, number>> = {
    container_cpu_usage_seconds_total: machine.cpuSeconds,
    container_memory_working_set_bytes: machine.memoryBytes - machine.memoryAvailableBytes,
    container_spec_memory_limit_bytes: machine.memoryBytes,
  };
  const root = writeLabels({ id: "/" });
  return [
    ...series.map(({ name, type, help, value, labels = "" }) =>
      family(type, name, help, [
        ...(name in ofMachine ? [[joinLabels(root, labels), ofMachine[name] ?? 0] as const] : []),
        ...all.flatMap((one) => {
          const found = value(one.usage, one.container);
          return found === null ? [] : [[joinLabels(one.labels, labels), found] as const];
        }),
      ]),
    ),
    ...perInterface.map(([name, help, field]) =>
      family(
        "counter",
        name,
        help,
        all.flatMap(({ usage, labels }) =>
          usage.networks.map((network) => {
            const device = writeLabels({ interface: network.name });
            return [joinLabels(labels, device), network[field]] as const;
          }),
        ),
      ),
    ),
  ];
}

/** cAdvisor's labels: a container's own labels with `container_label_` in front. */
function labelsOf(container: Container, cgroupParent: string): string {
  const own: Record<string, string> = {};
  for (const [name, value] of Object.entries(container.labels).sort()) {
    // Two names may become one; a sample with the same label twice would cost the whole answer.
    own[`container_label_${name.replace(/[^A-Za-z0-9_]/g, "_")}`] ??= value;
  }
  const { id, imageRef, name } = container;
  return writeLabels({ id: `${cgroupParent}/${id}`, image: imageRef, name, ...own });
}

function counter(name: string, help: string): Pick<Series, "name" | "type" | "help"> {
  return { name, type: "counter", help };
}
function gauge(name: string, help: string): Pick<Series, "name" | "type" | "help"> {
  return { name, type: "gauge", help };
}
