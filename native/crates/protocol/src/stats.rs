//! A snapshot of a container's resource usage, for `docker stats`. Counters are cumulative since
//! the container started.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The response to `stats`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Stats {
    pub read_at_ms: u64,
    pub cpu: Cpu,
    /// The total time of all host CPUs, including idle time, in nanoseconds. CPU usage is
    /// `cpu.total_ns` relative to this value.
    pub system_cpu_ns: u64,
    pub online_cpus: u32,
    pub memory: Memory,
    pub pids: Pids,
    pub block: Block,
    /// The devices in the container's network namespace, except `lo`.
    pub networks: Vec<Network>,
}

/// CPU usage. Times are in nanoseconds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Cpu {
    pub total_ns: u64,
    /// The share of each CPU in `total_ns`. Only cgroup v1 reports it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub per_cpu_ns: Vec<u64>,
    pub user_ns: u64,
    pub system_ns: u64,
    pub throttled_ns: u64,
    pub periods: u64,
    pub throttled_periods: u64,
}

/// Memory usage in bytes. Docker displays `usage_bytes` minus `inactive_file_bytes`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Memory {
    pub usage_bytes: u64,
    pub inactive_file_bytes: u64,
    /// The container's limit, capped at the host's total memory.
    pub limit_bytes: u64,
    /// The kernel's `memory.stat`.
    #[serde(default)]
    pub details: BTreeMap<String, u64>,
}

/// The number of processes and threads. `limit` is `None` if unlimited.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Pids {
    pub current: u64,
    pub limit: Option<u64>,
}

/// Bytes and operations of all block devices.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Block {
    pub read_bytes: u64,
    pub write_bytes: u64,
    pub reads: u64,
    pub writes: u64,
}

/// The counters of one network device, from the container's point of view.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Network {
    pub name: String,
    pub rx_bytes: u64,
    pub rx_packets: u64,
    pub rx_errors: u64,
    pub rx_dropped: u64,
    pub tx_bytes: u64,
    pub tx_packets: u64,
    pub tx_errors: u64,
    pub tx_dropped: u64,
}
