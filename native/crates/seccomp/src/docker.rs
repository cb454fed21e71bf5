//! Profiles in docker's format, whose rules hold only in some worlds; the default one is default.json, docker's meaning in our own words.
//!
//! Calls that default.json does not name fail with EPERM, or with ENOSYS when they are newer than all that it names.

use crate::arch::Arch;
use rustix::thread::CapabilitySet;
use serde::Deserialize;
use shoal_protocol::oci::{Seccomp, Syscall};
use shoal_protocol::{Doing, Failure};

const DEFAULT: &str = include_str!("default.json");

/// The capabilities that Docker gives a container which asks for nothing; its profile is made for them.
pub const DOCKERS_CAPABILITIES: [&str; 14] = [
    "CAP_CHOWN",
    "CAP_DAC_OVERRIDE",
    "CAP_FSETID",
    "CAP_FOWNER",
    "CAP_MKNOD",
    "CAP_NET_RAW",
    "CAP_SETGID",
    "CAP_SETUID",
    "CAP_SETFCAP",
    "CAP_SETPCAP",
    "CAP_NET_BIND_SERVICE",
    "CAP_SYS_CHROOT",
    "CAP_KILL",
    "CAP_AUDIT_WRITE",
];

/// Facts that the rules of a profile depend on.
pub struct World {
    /// The container's bounding set; bit n is capability n.
    pub bounding: u64,
    pub arch: Arch,
    /// The kernel's version.
    pub kernel: (u32, u32),
}

/// Docker's profile: OCI's with rules that hold only in some worlds (profiles/seccomp/seccomp.go).
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Profile {
    #[serde(flatten)]
    profile: Seccomp,
    #[serde(default)]
    arch_map: Option<Vec<Architectures>>,
    #[serde(default)]
    syscalls: Option<Vec<Rule>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Architectures {
    architecture: String,
    #[serde(default)]
    sub_architectures: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct Rule {
    #[serde(flatten)]
    rule: Syscall,
    /// The one name of old profiles.
    #[serde(default)]
    name: Option<String>,
    #[serde(default)]
    includes: Option<Condition>,
    #[serde(default)]
    excludes: Option<Condition>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Condition {
    #[serde(default)]
    caps: Option<Vec<String>>,
    /// Go's names: amd64.
    #[serde(default)]
    arches: Option<Vec<String>>,
    #[serde(default)]
    min_kernel: Option<String>,
}

impl World {
    /// This machine, for a container with this bounding set.
    pub fn of(bounding: u64) -> Result<Self, Failure> {
        let task = "reading the kernel's version";
        let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").doing(task)?;
        Ok(Self {
            bounding,
            arch: Arch::NATIVE,
            kernel: version(&release)
                .ok_or_else(|| Failure::invalid(task, format!("{release:?} is no version")))?,
        })
    }

    /// The profile of containers that ask for none.
    pub fn default_profile(&self) -> Seccomp {
        self.choose(DEFAULT)
            .expect("our own profile is well-formed")
    }

    /// The rules of docker's profile that hold here.
    pub fn choose(&self, text: &str) -> Result<Seccomp, Failure> {
        let task = "reading seccomp.profile";
        let read: Profile = serde_json::from_slice(text.as_bytes())
            .map_err(|error| Failure::invalid(task, error.to_string()))?;
        let mut profile = read.profile;
        let own = self.arch.name();
        let mapped = read.arch_map.unwrap_or_default().into_iter();
        if let Some(found) = mapped.into_iter().find(|entry| entry.architecture == own) {
            if !profile.architectures.is_empty() {
                return Err(Failure::invalid(
                    task,
                    "both architectures and archMap are given; leave one out",
                ));
            }
            profile.architectures = vec![found.architecture];
            profile
                .architectures
                .extend(found.sub_architectures.unwrap_or_default());
        }
        for rule in read.syscalls.unwrap_or_default() {
            let included = rule
                .includes
                .map_or(Ok(true), |condition| self.meets(&condition, true))?;
            let excluded = rule
                .excludes
                .map_or(Ok(false), |condition| self.meets(&condition, false))?;
            let mut chosen = rule.rule;
            chosen.names.extend(rule.name);
            if included && !excluded {
                profile.syscalls.push(chosen);
            }
        }
        Ok(profile)
    }

    /// Whether all (or, for an exclusion, any) of what a condition names holds.
    fn meets(&self, condition: &Condition, all: bool) -> Result<bool, Failure> {
        let mut found = Vec::new();
        for name in condition.caps.iter().flatten() {
            let bare = name.strip_prefix("CAP_").unwrap_or(name);
            let known = CapabilitySet::from_name(bare);
            found.push(known.is_some_and(|one| self.bounding & one.bits() != 0));
        }
        if let Some(arches) = condition.arches.as_ref().filter(|list| !list.is_empty()) {
            found.push(arches.iter().any(|name| name == go_name(self.arch)));
        }
        if let Some(kernel) = &condition.min_kernel {
            let wanted = version(kernel).ok_or_else(|| {
                Failure::invalid(
                    "reading seccomp.profile",
                    format!("minKernel {kernel:?} is no version"),
                )
            })?;
            found.push(self.kernel >= wanted);
        }
        Ok(if all {
            found.iter().all(|holds| *holds)
        } else {
            found.iter().any(|holds| *holds)
        })
    }
}

/// The first two numbers of a version.
fn version(text: &str) -> Option<(u32, u32)> {
    let mut numbers = text
        .split(|character: char| !character.is_ascii_digit())
        .map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

fn go_name(arch: Arch) -> &'static str {
    match arch {
        Arch::X86_64 => "amd64",
        Arch::X86 => "386",
        Arch::X32 => "x32",
        Arch::Aarch64 => "arm64",
        Arch::Arm => "arm",
        Arch::Riscv64 => "riscv64",
        Arch::Loongarch64 => "loong64",
    }
}

#[cfg(test)]
mod tests;
