/**
 * Converts a container's resource usage to Docker's stats format. The Docker CLI computes
 * percentages from two samples.
 */

import type { ContainerUsage } from "../../backend/containers.ts";
import type { InstantMs } from "../../lib/clock.ts";
import type { Container } from "../../model/container.ts";
import { formatTime } from "./time.ts";

/** `previous` is the earlier sample for computing CPU usage, or null if there is none. */
export function writeUsage(
  container: Container,
  usage: ContainerUsage | null,
  previous: ContainerUsage | null,
  cgroupVersion: "1" | "2",
): object {
  const readTime = (sample: ContainerUsage | null) =>
    formatTime(sample === null ? null : (sample.readAtMs as InstantMs));
  return {
    name: `/${container.name}`,
    id: container.id,
    read: readTime(usage),
    preread: readTime(previous),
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
    precpu_stats: writeCpu(previous),
    memory_stats:
      usage === null
        ? {}
        : {
            usage: usage.memory.usageBytes,
            limit: usage.memory.limitBytes,
            // The CLI subtracts inactive file cache from the usage. The key that it reads depends
            // on the cgroup version.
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
      ...(cpu?.perCpuNs && { percpu_usage: cpu.perCpuNs }),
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
  const toReadWriteEntries = (read: number, write: number) => [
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
    io_service_bytes_recursive: usage === null ? null : toReadWriteEntries(readBytes, writeBytes),
    io_serviced_recursive: usage === null ? null : toReadWriteEntries(reads, writes),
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
    usage.networks.map((network) => [
      network.name,
      {
        rx_bytes: network.rxBytes,
        rx_packets: network.rxPackets,
        rx_errors: network.rxErrors,
        rx_dropped: network.rxDropped,
        tx_bytes: network.txBytes,
        tx_packets: network.txPackets,
        tx_errors: network.txErrors,
        tx_dropped: network.txDropped,
      },
    ]),
  );
}
