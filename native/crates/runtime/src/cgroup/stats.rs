//! Container resource usage, in the format of the `data` field of runc's `events --stats`
//! (types/events.go in runc), which containerd reads.

use serde::Serialize;
use shoal_protocol::oci::is_default;
use std::collections::BTreeMap;

/// The resource usage of one container. Times are in nanoseconds, and sizes are in bytes.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Stats {
    pub cpu: Cpu,
    pub cpuset: CpuSet,
    pub memory: Memory,
    pub pids: Pids,
    pub blkio: BlkIo,
    pub hugetlb: BTreeMap<String, HugeTlb>,
    /// Intel RDT statistics. The caller that assigned the container to resctrl fills these in.
    pub intel_rdt: serde_json::Map<String, serde_json::Value>,
    /// Always empty, because the runtime does not manage the container's network interfaces.
    pub network_interfaces: Vec<()>,
}

/// CPU statistics.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Cpu {
    pub usage: CpuUsage,
    pub throttling: Throttling,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub psi: Option<Pressure>,
}

/// CPU time in nanoseconds. The per-CPU lists are only available on cgroup v1.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct CpuUsage {
    #[serde(skip_serializing_if = "is_default")]
    pub total: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub percpu: Vec<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub percpu_kernel: Vec<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub percpu_user: Vec<u64>,
    pub kernel: u64,
    pub user: u64,
}

/// How often and for how long (in nanoseconds) the CPU quota throttled the container.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Throttling {
    #[serde(skip_serializing_if = "is_default")]
    pub periods: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub throttled_periods: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub throttled_time: u64,
}

/// The allowed CPUs and memory nodes, and the cgroup v1 cpuset flags.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct CpuSet {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub cpus: Vec<u16>,
    pub cpu_exclusive: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub mems: Vec<u16>,
    pub mem_hardwall: u64,
    pub mem_exclusive: u64,
    pub memory_migrate: u64,
    pub memory_spread_page: u64,
    pub memory_spread_slab: u64,
    pub memory_pressure: u64,
    pub sched_load_balance: u64,
    pub sched_relax_domain_level: i64,
}

/// Memory statistics in bytes. On both v1 and v2, `swap` is memory plus swap.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Memory {
    /// The size of the page cache.
    #[serde(skip_serializing_if = "is_default")]
    pub cache: u64,
    pub usage: MemoryData,
    pub swap: MemoryData,
    pub kernel: MemoryData,
    #[serde(rename = "kernelTCP")]
    pub kernel_tcp: MemoryData,
    /// The raw contents of `memory.stat`. Docker reports `usage` minus `total_inactive_file` (v1)
    /// or `inactive_file` (v2) as the memory usage.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub raw: BTreeMap<String, u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub psi: Option<Pressure>,
    pub event_count: MemoryEvents,
}

/// The usage and limit of one kind of memory. Unlimited is represented by the maximum value.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct MemoryData {
    pub limit: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub usage: u64,
    /// The peak usage.
    #[serde(skip_serializing_if = "is_default")]
    pub max: u64,
    /// The number of times that usage reached the limit.
    pub failcnt: u64,
}

/// Counters of memory events, such as reaching a limit or an OOM kill.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct MemoryEvents {
    #[serde(skip_serializing_if = "is_default")]
    pub low: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub high: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub max: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub oom: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub oom_kill: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub oom_group_kill: u64,
}

/// The number of tasks and its limit. A limit of 0 means unlimited.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Pids {
    #[serde(skip_serializing_if = "is_default")]
    pub current: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub limit: u64,
}

/// Block I/O statistics. These are only available if the container has its own cgroup for block
/// I/O.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct BlkIo {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub io_service_bytes_recursive: Vec<BlkIoEntry>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub io_serviced_recursive: Vec<BlkIoEntry>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub psi: Option<Pressure>,
}

/// One counter for one block device. `op` is Read, Write, Sync, Async, Discard or Total.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct BlkIoEntry {
    #[serde(skip_serializing_if = "is_default")]
    pub major: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub minor: u64,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub op: String,
    #[serde(skip_serializing_if = "is_default")]
    pub value: u64,
}

/// The usage of one huge page size, in bytes.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct HugeTlb {
    #[serde(skip_serializing_if = "is_default")]
    pub usage: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub max: u64,
    pub failcnt: u64,
}

/// Pressure stall information (PSI): how much of the time some or all tasks were stalled on a
/// resource.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Pressure {
    pub some: PsiData,
    pub full: PsiData,
}

/// The stall percentage, averaged over 10, 60 and 300 seconds, and the total stall time in
/// microseconds.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct PsiData {
    pub avg10: f64,
    pub avg60: f64,
    pub avg300: f64,
    pub total: u64,
}

/// Parses a flat-keyed file (`key N` lines).
pub fn parse_flat_keyed(text: &str) -> BTreeMap<String, u64> {
    text.lines()
        .filter_map(|line| {
            let (key, value) = line.split_once(' ')?;
            Some((key.to_owned(), value.trim().parse().ok()?))
        })
        .collect()
}

/// Parses a single number. `max` is parsed as `u64::MAX`.
pub fn parse_number(text: &str) -> u64 {
    match text.trim() {
        "max" => u64::MAX,
        digits => digits.parse().unwrap_or(0),
    }
}

/// Parses whitespace-separated numbers.
pub fn parse_numbers(text: &str) -> Vec<u64> {
    text.split_whitespace()
        .filter_map(|digits| digits.parse().ok())
        .collect()
}

/// The maximum number of CPUs or memory nodes in a list.
const LIST_MAX: usize = 8192;

/// Parses a list of ranges such as `0-3,7`.
pub fn parse_ranges(text: &str) -> Vec<u16> {
    text.trim()
        .split(',')
        .filter_map(|part| {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            Some(first.parse::<u16>().ok()?..=last.parse().ok()?)
        })
        .flatten()
        .take(LIST_MAX)
        .collect()
}

/// Parses a `*.pressure` file.
pub fn parse_pressure(text: &str) -> Option<Pressure> {
    let mut pressure = Pressure::default();
    for line in text.lines() {
        let mut fields = line.split(' ');
        let psi_data = match fields.next()? {
            "some" => &mut pressure.some,
            "full" => &mut pressure.full,
            _ => continue,
        };
        for field in fields {
            let (key, value) = field.split_once('=')?;
            match key {
                "avg10" => psi_data.avg10 = value.parse().ok()?,
                "avg60" => psi_data.avg60 = value.parse().ok()?,
                "avg300" => psi_data.avg300 = value.parse().ok()?,
                "total" => psi_data.total = value.parse().ok()?,
                _ => {}
            }
        }
    }
    Some(pressure)
}

#[cfg(test)]
mod tests;
