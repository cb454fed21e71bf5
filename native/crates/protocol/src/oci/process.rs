//! The process that runs in a container, and its user (config.md "Process").

use super::field::{config_struct, limit};
use serde::{Deserialize, Serialize};

config_struct! {
    /// The container process and its execution environment.
    pub struct Process {
        pub terminal: bool,
        /// The size of the terminal, when there is one.
        pub console_size: Option<ConsoleSize>,
        pub user: User,
        pub args: Vec<String>,
        pub env: Vec<String>,
        pub cwd: String,
        pub capabilities: Capabilities,
        pub rlimits: Vec<Rlimit>,
        pub no_new_privileges: bool,
        pub apparmor_profile: String,
        pub selinux_label: String,
        pub oom_score_adj: Option<i32>,
        pub scheduler: Option<Scheduler>,
        pub io_priority: Option<IoPriority>,
        #[serde(rename = "execCPUAffinity")]
        pub exec_cpu_affinity: Option<CpuAffinity>,
    }
}

config_struct! {
    /// Size of a terminal in characters.
    pub struct ConsoleSize {
        pub height: u16,
        pub width: u16,
    }
}

config_struct! {
    /// Numeric user and groups inside the container.
    pub struct User {
        pub uid: u32,
        pub gid: u32,
        /// File mode creation mask; 0022 when absent.
        pub umask: Option<u32>,
        pub additional_gids: Vec<u32>,
    }
}

config_struct! {
    /// The five capability sets, by name (`CAP_CHOWN`).
    pub struct Capabilities {
        pub bounding: Vec<String>,
        pub effective: Vec<String>,
        pub permitted: Vec<String>,
        pub inheritable: Vec<String>,
        pub ambient: Vec<String>,
    }
}

/// A resource limit, such as `RLIMIT_NOFILE`. `u64::MAX` means unlimited.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rlimit {
    #[serde(rename = "type")]
    pub kind: String,
    #[serde(deserialize_with = "limit")]
    pub hard: u64,
    #[serde(deserialize_with = "limit")]
    pub soft: u64,
}

impl super::field::Field for Rlimit {
    fn read<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Self::deserialize(from)
    }
}

config_struct! {
    /// The CPU scheduling attributes for sched_setattr(2). `runtime`, `deadline` and `period` are
    /// in nanoseconds.
    pub struct Scheduler {
        pub policy: String,
        pub nice: i32,
        pub priority: i32,
        pub flags: Vec<String>,
        pub runtime: u64,
        pub deadline: u64,
        pub period: u64,
    }
}

config_struct! {
    /// The I/O priority for ioprio_set(2).
    pub struct IoPriority {
        pub class: String,
        pub priority: i32,
    }
}

config_struct! {
    /// The CPU affinity of an exec process before (`initial`) and after (`final`) it joins the
    /// container's cgroup. Each is a list such as `0-2,5`.
    pub struct CpuAffinity {
        pub initial: String,
        #[serde(rename = "final")]
        pub last: String,
    }
}

#[cfg(test)]
mod tests;
