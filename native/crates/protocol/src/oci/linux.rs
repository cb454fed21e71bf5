//! The Linux part of a configuration (config-linux.md).

use super::field::config_struct;
use super::{IdMapping, Resources, Seccomp};
use std::collections::BTreeMap;

config_struct! {
    /// Namespaces, limits and kernel settings of a container.
    pub struct Linux {
        pub namespaces: Vec<Namespace>,
        pub uid_mappings: Vec<IdMapping>,
        pub gid_mappings: Vec<IdMapping>,
        /// The offsets by clock name: `boottime` or `monotonic`.
        pub time_offsets: BTreeMap<String, TimeOffset>,
        pub devices: Vec<Device>,
        /// The devices to move into the container, by their name on the host.
        pub net_devices: BTreeMap<String, NetDevice>,
        pub resources: Resources,
        pub cgroups_path: String,
        pub rootfs_propagation: String,
        pub masked_paths: Vec<String>,
        pub readonly_paths: Vec<String>,
        pub mount_label: String,
        pub sysctl: BTreeMap<String, String>,
        pub seccomp: Option<Seccomp>,
        pub intel_rdt: Option<IntelRdt>,
        pub memory_policy: Option<MemoryPolicy>,
        pub personality: Option<Personality>,
    }
}

config_struct! {
    /// A namespace to create, or to join if `path` is set.
    pub struct Namespace {
        #[serde(rename = "type")]
        pub kind: String,
        pub path: Option<String>,
    }
}

config_struct! {
    /// The offset of a time namespace's clock from the host's.
    pub struct TimeOffset {
        pub secs: i64,
        pub nanosecs: u32,
    }
}

config_struct! {
    /// A device node. Its type is `c`, `b`, `u` (unbuffered character) or `p` (FIFO).
    pub struct Device {
        pub path: String,
        #[serde(rename = "type")]
        pub kind: String,
        pub major: i64,
        pub minor: i64,
        pub file_mode: Option<u32>,
        pub uid: Option<u32>,
        pub gid: Option<u32>,
    }
}

config_struct! {
    /// A network interface of the host that moves into the container.
    pub struct NetDevice {
        /// The name in the container. If empty, the host's name is kept.
        pub name: String,
    }
}

config_struct! {
    /// Cache and memory bandwidth allocation (Intel RDT and compatible features).
    pub struct IntelRdt {
        #[serde(rename = "closID")]
        pub clos_id: String,
        pub schemata: Vec<String>,
        #[serde(rename = "l3CacheSchema")]
        pub l3_cache_schema: String,
        pub mem_bw_schema: String,
        #[serde(rename = "enableCMT")]
        pub enable_cmt: bool,
        #[serde(rename = "enableMBM")]
        pub enable_mbm: bool,
        pub enable_monitoring: bool,
    }
}

config_struct! {
    /// The NUMA policy for set_mempolicy(2). `nodes` is a list such as `0-3,7`.
    pub struct MemoryPolicy {
        pub mode: String,
        pub nodes: String,
        pub flags: Vec<String>,
    }
}

config_struct! {
    /// The execution domain for personality(2): `LINUX` or `LINUX32`.
    pub struct Personality {
        pub domain: String,
        pub flags: Vec<String>,
    }
}
