/** Resource usage of a container in docker's stats format. The command computes its percentages from two samples. */

import type { ContainerUsage } from "../../backend/containers.ts";
import type { InstantMs } from "../../lib/clock.ts";
import type { Container } from "../../model/container.ts";
import { timeText } from "./time.ts";

/** `before`: the sample that processor times are compared with; null: none. */
export function writeUsage(
  container: Container,
  usage: ContainerUsage | null,
  before: ContainerUsage | null,
  cgroupVersion: "1" | "2",
): object {
  const read = (one: ContainerUsage | null) =>
    timeText(one === null ? null : (one.readAtMs as InstantMs));
  return {
    name: `/${container.name}`,
    id: container.id,
    read: read(usage),
    preread: read(before),
    pids_stats:
      usage === null
        ? {}
        : {
            current: usage.pids.current,
            ...(usage.pids.limit !== null && { limit: usage.pids.limit }),
          },
    blkio_stats: writeBlock(usage),
    num_procs: 0,
    storage_stats: {},
    cpu_stats: writeCpu(usage),
    precpu_stats: writeCpu(before),
    memory_stats:
      usage === null
        ? {}
        : {
            usage: usage.memory.usageBytes,
            limit: usage.memory.limitBytes,
            // The command takes from the usage what the kernel could drop, and finds it by the version's own name.
            stats: {
              ...usage.memory.details,
              [cgroupVersion === "1" ? "total_inactive_file" : "inactive_file"]:
                usage.memory.inactiveFileBytes,
            },
          },
    ...(usage !== null && { networks: writeNetworks(usage) }),
  };
}

function writeCpu(usage: ContainerUsage | null): object {
  const { cpu, systemCpuNs, onlineCpus } = usage ?? { cpu: null, systemCpuNs: 0, onlineCpus: 0 };
  return {
    cpu_usage: {
      total_usage: cpu?.totalNs ?? 0,
      usage_in_kernelmode: cpu?.systemNs ?? 0,
      usage_in_usermode: cpu?.userNs ?? 0,
    },
    ...(usage !== null && { system_cpu_usage: systemCpuNs, online_cpus: onlineCpus }),
    throttling_data: {
      periods: cpu?.periods ?? 0,
      throttled_periods: cpu?.throttledPeriods ?? 0,
      throttled_time: cpu?.throttledNs ?? 0,
    },
  };
}

function writeBlock(usage: ContainerUsage | null): object {
  const both = (read: number, write: number) => [
    { major: 0, minor: 0, op: "read", value: read },
    { major: 0, minor: 0, op: "write", value: write },
  ];
  const { readBytes, writeBytes, reads, writes } = usage?.block ?? {
    readBytes: 0,
    writeBytes: 0,
    reads: 0,
    writes: 0,
  };
  return {
    io_service_bytes_recursive: usage === null ? null : both(readBytes, writeBytes),
    io_serviced_recursive: usage === null ? null : both(reads, writes),
    io_queue_recursive: null,
    io_service_time_recursive: null,
    io_wait_time_recursive: null,
    io_merged_recursive: null,
    io_time_recursive: null,
    sectors_recursive: null,
  };
}

function writeNetworks(usage: ContainerUsage): object {
  return Object.fromEntries(
    usage.networks.map((one) => [
      one.name,
      {
        rx_bytes: one.rxBytes,
        rx_packets: one.rxPackets,
        rx_errors: one.rxErrors,
        rx_dropped: one.rxDropped,
        tx_bytes: one.txBytes,
        tx_packets: one.txPackets,
        tx_errors: one.txErrors,
        tx_dropped: one.txDropped,
      },
    ]),
  );
}
