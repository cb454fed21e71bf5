//! Detects the host's cgroup layout from mountinfo.

use crate::proc;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The cgroup mode, as systemd defines it. Hybrid mode uses the v1 driver.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    V1,
    Hybrid,
    V2,
}

impl Mode {
    /// Returns the name that the core's protocol uses for this mode.
    pub fn name(self) -> &'static str {
        match self {
            Self::V1 => "v1",
            Self::Hybrid => "hybrid",
            Self::V2 => "v2",
        }
    }
}

/// A cgroup v1 hierarchy: its mount point and controllers. A hierarchy without controllers lists
/// its name instead (`name=systemd`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hierarchy {
    pub mount: PathBuf,
    pub controllers: Vec<String>,
}

impl Hierarchy {
    /// Returns whether the controller is attached to this hierarchy.
    pub fn has(&self, controller: &str) -> bool {
        self.controllers.iter().any(|name| name == controller)
    }
}

/// The cgroup hierarchies that are available on the host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    pub mode: Mode,
    pub hierarchies: Vec<Hierarchy>,
    pub unified: Option<PathBuf>,
}

const CONTROLLERS: [&str; 14] = [
    "cpu",
    "cpuacct",
    "cpuset",
    "memory",
    "devices",
    "freezer",
    "blkio",
    "pids",
    "hugetlb",
    "net_cls",
    "net_prio",
    "perf_event",
    "rdma",
    "misc",
];

/// Parses the cgroup layout from the contents of /proc/self/mountinfo.
pub fn layout(mountinfo: &str) -> Layout {
    let mut hierarchies: Vec<Hierarchy> = Vec::new();
    let mut named: Vec<Hierarchy> = Vec::new();
    let mut unified: Option<PathBuf> = None;
    for mount in proc::mounts(mountinfo) {
        let is_better =
            |existing: &PathBuf| is_standard_mount(&mount.point) && !is_standard_mount(existing);
        if mount.kind == "cgroup2" && unified.as_ref().is_none_or(is_better) {
            unified = Some(mount.point);
        } else if mount.kind == "cgroup" {
            let controllers =
                filter_options(&mount.options, |option| CONTROLLERS.contains(&option));
            if controllers.is_empty() {
                let names = filter_options(&mount.options, |option| option.starts_with("name="));
                record_mount(&mut named, mount.point, names);
            } else {
                record_mount(&mut hierarchies, mount.point, controllers);
            }
        }
    }
    let mode = match (hierarchies.is_empty(), &unified) {
        (true, Some(_)) => Mode::V2,
        (false, Some(_)) => Mode::Hybrid,
        _ => Mode::V1,
    };
    // Named hierarchies alone do not make this a cgroup v1 host.
    if !hierarchies.is_empty() {
        hierarchies.extend(named);
    }
    Layout {
        mode,
        hierarchies,
        unified,
    }
}

fn filter_options(options: &str, predicate: impl Fn(&str) -> bool) -> Vec<String> {
    options
        .split(',')
        .filter(|option| predicate(option))
        .map(str::to_owned)
        .collect()
}

/// Records a hierarchy's mount. If the hierarchy is mounted more than once, prefers the mount under
/// /sys/fs/cgroup.
fn record_mount(hierarchies: &mut Vec<Hierarchy>, mount: PathBuf, controllers: Vec<String>) {
    if controllers.is_empty() {
        return;
    }
    match hierarchies
        .iter_mut()
        .find(|existing| existing.controllers == controllers)
    {
        Some(existing) if is_standard_mount(&mount) && !is_standard_mount(&existing.mount) => {
            existing.mount = mount
        }
        Some(_) => {}
        None => hierarchies.push(Hierarchy { mount, controllers }),
    }
}

/// Returns the cgroup v2 path from the contents of /proc/PID/cgroup.
pub fn parse_unified_path(text: &str) -> Option<&str> {
    text.lines().find_map(|line| line.strip_prefix("0::"))
}

fn is_standard_mount(mount: &std::path::Path) -> bool {
    mount.starts_with("/sys/fs/cgroup")
}

#[cfg(test)]
mod tests;
