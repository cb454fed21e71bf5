//! Reads from mountinfo which control group layout the machine has.

use crate::proc;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// As the systemd project names them; hybrid is driven as v1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    V1,
    Hybrid,
    V2,
}

impl Mode {
    /// The word of the frame contract.
    pub fn name(self) -> &'static str {
        match self {
            Self::V1 => "v1",
            Self::Hybrid => "hybrid",
            Self::V2 => "v2",
        }
    }
}

/// One v1 hierarchy: its mount and the controllers on it; one without any has its name in their place (`name=systemd`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hierarchy {
    pub mount: PathBuf,
    pub controllers: Vec<String>,
}

impl Hierarchy {
    /// Whether the controller is on it.
    pub fn has(&self, controller: &str) -> bool {
        self.controllers.iter().any(|name| name == controller)
    }
}

/// Every hierarchy that can be used.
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

/// The layout that a /proc/self/mountinfo shows.
pub fn layout(mountinfo: &str) -> Layout {
    let mut hierarchies: Vec<Hierarchy> = Vec::new();
    let mut named: Vec<Hierarchy> = Vec::new();
    let mut unified: Option<PathBuf> = None;
    for mount in proc::mounts(mountinfo) {
        let is_better = |known: &PathBuf| usual(&mount.point) && !usual(known);
        if mount.kind == "cgroup2" && unified.as_ref().is_none_or(is_better) {
            unified = Some(mount.point);
        } else if mount.kind == "cgroup" {
            let controllers = among(&mount.options, |option| CONTROLLERS.contains(&option));
            if controllers.is_empty() {
                let names = among(&mount.options, |option| option.starts_with("name="));
                note(&mut named, mount.point, names);
            } else {
                note(&mut hierarchies, mount.point, controllers);
            }
        }
    }
    let mode = match (hierarchies.is_empty(), &unified) {
        (true, Some(_)) => Mode::V2,
        (false, Some(_)) => Mode::Hybrid,
        _ => Mode::V1,
    };
    // By themselves they make no machine one of v1.
    if !hierarchies.is_empty() {
        hierarchies.extend(named);
    }
    Layout {
        mode,
        hierarchies,
        unified,
    }
}

fn among(options: &str, wanted: impl Fn(&str) -> bool) -> Vec<String> {
    options
        .split(',')
        .filter(|option| wanted(option))
        .map(str::to_owned)
        .collect()
}

/// Takes a mount of a hierarchy down, or of one that is known already the usual one.
fn note(hierarchies: &mut Vec<Hierarchy>, mount: PathBuf, controllers: Vec<String>) {
    if controllers.is_empty() {
        return;
    }
    match hierarchies
        .iter_mut()
        .find(|known| known.controllers == controllers)
    {
        Some(known) if usual(&mount) && !usual(&known.mount) => known.mount = mount,
        Some(_) => {}
        None => hierarchies.push(Hierarchy { mount, controllers }),
    }
}

/// The path of the v2 group in the text of a /proc/PID/cgroup.
pub fn own_unified(text: &str) -> Option<&str> {
    text.lines().find_map(|line| line.strip_prefix("0::"))
}

fn usual(mount: &std::path::Path) -> bool {
    mount.starts_with("/sys/fs/cgroup")
}

#[cfg(test)]
mod tests;
