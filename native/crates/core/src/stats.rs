//! Collects the statistics for `docker stats`: cgroup counters, the container's network devices and
//! the host's CPU time.

use shoal_protocol::stats::{Block, Cpu, Memory, Network, Pids, Stats};
use shoal_runtime::cgroup::stats::{BlkIoEntry, Stats as Group};
use shoal_runtime::sys::process;
use std::fs;

/// The number of columns in the first line of /proc/stat to sum, as Docker does: user, nice,
/// system, idle, iowait, irq, softirq and steal.
const SYSTEM_COLUMNS: usize = 8;
/// The length of a clock tick in /proc. USER_HZ is 100 on every supported architecture.
const NS_PER_TICK: u64 = 10_000_000;

/// Collects the statistics of the container whose init is `pid`. Unreadable values are 0 or
/// omitted.
pub fn collect_stats(cgroup_stats: &Group, pid: i32) -> Stats {
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    let proc_stat = read("/proc/stat");
    Stats {
        read_at_ms: process::now_ms(),
        cpu: Cpu {
            total_ns: cgroup_stats.cpu.usage.total,
            per_cpu_ns: cgroup_stats.cpu.usage.percpu.clone(),
            user_ns: cgroup_stats.cpu.usage.user,
            system_ns: cgroup_stats.cpu.usage.kernel,
            throttled_ns: cgroup_stats.cpu.throttling.throttled_time,
            periods: cgroup_stats.cpu.throttling.periods,
            throttled_periods: cgroup_stats.cpu.throttling.throttled_periods,
        },
        system_cpu_ns: system_cpu_ns(&proc_stat),
        online_cpus: online_cpus(&proc_stat),
        memory: memory(cgroup_stats, memory_total(&read("/proc/meminfo"))),
        pids: Pids {
            current: cgroup_stats.pids.current,
            limit: (cgroup_stats.pids.limit != 0 && cgroup_stats.pids.limit != u64::MAX)
                .then_some(cgroup_stats.pids.limit),
        },
        block: block(cgroup_stats),
        networks: networks(&read(&format!("/proc/{pid}/net/dev"))),
    }
}

fn memory(cgroup_stats: &Group, host_bytes: u64) -> Memory {
    let raw = &cgroup_stats.memory.raw;
    let inactive = raw
        .get("total_inactive_file")
        .or_else(|| raw.get("inactive_file"));
    let limit = cgroup_stats.memory.usage.limit;
    Memory {
        usage_bytes: cgroup_stats.memory.usage.usage,
        inactive_file_bytes: inactive.copied().unwrap_or(0),
        limit_bytes: if limit == 0 || (host_bytes > 0 && limit > host_bytes) {
            host_bytes
        } else {
            limit
        },
        details: raw.clone(),
    }
}

fn block(cgroup_stats: &Group) -> Block {
    let sum = |entries: &[BlkIoEntry], op: &str| -> u64 {
        let matches_op = |entry: &&BlkIoEntry| entry.op.eq_ignore_ascii_case(op);
        entries
            .iter()
            .filter(matches_op)
            .map(|entry| entry.value)
            .sum()
    };
    let (bytes, operations) = (
        &cgroup_stats.blkio.io_service_bytes_recursive,
        &cgroup_stats.blkio.io_serviced_recursive,
    );
    Block {
        read_bytes: sum(bytes, "read"),
        write_bytes: sum(bytes, "write"),
        reads: sum(operations, "read"),
        writes: sum(operations, "write"),
    }
}

/// Returns the total time of all CPUs since boot, in nanoseconds.
fn system_cpu_ns(stat: &str) -> u64 {
    let total = stat
        .lines()
        .find_map(|line| line.strip_prefix("cpu "))
        .unwrap_or_default();
    let ticks: u64 = total
        .split_whitespace()
        .take(SYSTEM_COLUMNS)
        .filter_map(|text| text.parse::<u64>().ok())
        .sum();
    ticks.saturating_mul(NS_PER_TICK)
}

fn online_cpus(stat: &str) -> u32 {
    let is_cpu_line = |line: &&str| {
        line.strip_prefix("cpu")
            .is_some_and(|rest| rest.starts_with(|first: char| first.is_ascii_digit()))
    };
    u32::try_from(stat.lines().filter(is_cpu_line).count()).unwrap_or(u32::MAX)
}

fn memory_total(meminfo: &str) -> u64 {
    meminfo
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:"))
        .and_then(|rest| rest.trim().strip_suffix("kB")?.trim().parse::<u64>().ok())
        .unwrap_or(0)
        .saturating_mul(1024)
}

/// Parses /proc/PID/net/dev, omitting the loopback device.
fn networks(text: &str) -> Vec<Network> {
    text.lines()
        .filter_map(|line| {
            let (name, counters) = line.split_once(':')?;
            let counters: Vec<u64> = counters
                .split_whitespace()
                .filter_map(|text| text.parse().ok())
                .collect();
            // The columns are bytes, packets, errs, drop, fifo, frame, compressed and multicast for
            // receiving, followed by eight for transmitting.
            let counter = |column: usize| counters.get(column).copied();
            Some(Network {
                name: name.trim().to_owned(),
                rx_bytes: counter(0)?,
                rx_packets: counter(1)?,
                rx_errors: counter(2)?,
                rx_dropped: counter(3)?,
                tx_bytes: counter(8)?,
                tx_packets: counter(9)?,
                tx_errors: counter(10)?,
                tx_dropped: counter(11)?,
            })
        })
        .filter(|network| network.name != "lo")
        .collect()
}

#[cfg(test)]
mod tests;
