//! The cgroup limits of a container (config-linux.md "Control groups"). An absent value leaves the
//! limit unchanged.

use super::field::config_struct;
use std::collections::BTreeMap;

config_struct! {
    /// The limits for all cgroup controllers.
    pub struct Resources {
        pub devices: Vec<DeviceRule>,
        pub memory: Option<Memory>,
        pub cpu: Option<Cpu>,
        pub pids: Option<Pids>,
        #[serde(rename = "blockIO")]
        pub block_io: Option<BlockIo>,
        pub hugepage_limits: Vec<HugepageLimit>,
        pub network: Option<Network>,
        /// The RDMA limits by device name.
        pub rdma: BTreeMap<String, Rdma>,
        /// Values to write verbatim to cgroup v2 files, by file name.
        pub unified: BTreeMap<String, String>,
    }
}

config_struct! {
    /// A rule that allows or denies access to devices. An absent or negative device number is a
    /// wildcard.
    pub struct DeviceRule {
        pub allow: bool,
        /// `c`, `b`, or `a` for all types. Empty also means all.
        #[serde(rename = "type")]
        pub kind: String,
        pub major: Option<i64>,
        pub minor: Option<i64>,
        /// A combination of `r`, `w` and `m` (mknod).
        pub access: String,
    }
}

config_struct! {
    /// Memory limits in bytes, where -1 means unlimited. `swap` is memory plus swap, as in Docker.
    pub struct Memory {
        pub limit: Option<i64>,
        pub reservation: Option<i64>,
        pub swap: Option<i64>,
        pub kernel: Option<i64>,
        #[serde(rename = "kernelTCP")]
        pub kernel_tcp: Option<i64>,
        /// From 0 to 100.
        pub swappiness: Option<u64>,
        #[serde(rename = "disableOOMKiller")]
        pub disable_oom_killer: Option<bool>,
        pub use_hierarchy: Option<bool>,
        /// Whether to reject a limit below the current usage.
        pub check_before_update: Option<bool>,
    }
}

config_struct! {
    /// CPU limits. `shares` uses the cgroup v1 range (2 to 262144). The quota, burst, period and
    /// realtime fields are in microseconds.
    pub struct Cpu {
        pub shares: Option<u64>,
        pub quota: Option<i64>,
        pub burst: Option<u64>,
        pub period: Option<u64>,
        pub realtime_runtime: Option<i64>,
        pub realtime_period: Option<u64>,
        pub cpus: Option<String>,
        pub mems: Option<String>,
        /// 1 schedules the cgroup as SCHED_IDLE.
        pub idle: Option<i64>,
    }
}

config_struct! {
    /// The maximum number of processes and threads, where -1 means unlimited.
    pub struct Pids {
        pub limit: Option<i64>,
    }
}

config_struct! {
    /// The weights (10 to 1000) and rate limits for block I/O.
    pub struct BlockIo {
        pub weight: Option<u16>,
        pub leaf_weight: Option<u16>,
        pub weight_device: Vec<WeightDevice>,
        pub throttle_read_bps_device: Vec<ThrottleDevice>,
        pub throttle_write_bps_device: Vec<ThrottleDevice>,
        #[serde(rename = "throttleReadIOPSDevice")]
        pub throttle_read_iops_device: Vec<ThrottleDevice>,
        #[serde(rename = "throttleWriteIOPSDevice")]
        pub throttle_write_iops_device: Vec<ThrottleDevice>,
    }
}

config_struct! {
    /// The weight for one block device.
    pub struct WeightDevice {
        pub major: i64,
        pub minor: i64,
        pub weight: Option<u16>,
        pub leaf_weight: Option<u16>,
    }
}

config_struct! {
    /// A rate limit for one block device, in bytes or operations per second. 0 means unlimited.
    pub struct ThrottleDevice {
        pub major: i64,
        pub minor: i64,
        pub rate: u64,
    }
}

config_struct! {
    /// The limit in bytes for huge pages of one size, such as `2MB` or `1GB`.
    pub struct HugepageLimit {
        /// runc matches field names case-insensitively, and some callers write this one in
        /// lowercase.
        #[serde(alias = "pagesize")]
        pub page_size: String,
        pub limit: u64,
    }
}

config_struct! {
    /// The class ID and priorities for network packets (cgroup v1 only).
    pub struct Network {
        #[serde(rename = "classID")]
        pub class_id: Option<u32>,
        pub priorities: Vec<InterfacePriority>,
    }
}

config_struct! {
    /// Priority of one interface's packets.
    pub struct InterfacePriority {
        pub name: String,
        pub priority: u32,
    }
}

config_struct! {
    /// The limits on handles and objects for one RDMA device.
    pub struct Rdma {
        pub hca_handles: Option<u32>,
        pub hca_objects: Option<u32>,
    }
}

impl BlockIo {
    /// Returns the rate limits for bytes read, bytes written, read operations and write operations.
    pub fn throttles(&self) -> [&[ThrottleDevice]; 4] {
        [
            &self.throttle_read_bps_device,
            &self.throttle_write_bps_device,
            &self.throttle_read_iops_device,
            &self.throttle_write_iops_device,
        ]
    }
}
