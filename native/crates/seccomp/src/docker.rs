//! Reads profiles in Docker's format, in which rules can depend on capabilities, architecture and
//! kernel version. The default profile, default.json, is our own equivalent of Docker's.
//!
//! System calls that default.json does not list fail with EPERM, or with ENOSYS if they are newer
//! than every listed call.

use crate::arch::Arch;
use rustix::thread::CapabilitySet;
use serde::Deserialize;
use shoal_protocol::oci::{Seccomp, Syscall};
use shoal_protocol::{Failure, WithContext};

const DEFAULT: &str = include_str!("default.json");

/// Docker's default capabilities, for which its default profile is designed.
pub const DOCKER_DEFAULT_CAPABILITIES: [&str; 14] = [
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

/// The properties of the container and the host that a profile's rules can depend on.
pub struct Environment {
    /// The container's bounding set, in which bit n is capability n.
    pub bounding: u64,
    pub arch: Arch,
    /// The kernel's major and minor version.
    pub kernel: (u32, u32),
}

/// A Docker profile, which extends the OCI format with conditional rules
/// (profiles/seccomp/seccomp.go).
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
    /// The single system call name that older profiles use.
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
    /// Architecture names as Go spells them, such as amd64.
    #[serde(default)]
    arches: Option<Vec<String>>,
    #[serde(default)]
    min_kernel: Option<String>,
}

impl Environment {
    /// Returns the environment of a container with this bounding set on the current host.
    pub fn of(bounding: u64) -> Result<Self, Failure> {
        let operation = "reading the kernel version";
        let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").context(operation)?;
        Ok(Self {
            bounding,
            arch: Arch::NATIVE,
            kernel: version(&release).ok_or_else(|| {
                Failure::invalid(operation, format!("{release:?} is not a valid version"))
            })?,
        })
    }

    /// Returns the profile for containers that do not specify one.
    pub fn default_profile(&self) -> Seccomp {
        self.choose(DEFAULT)
            .expect("our own profile is well-formed")
    }

    /// Parses a Docker profile and keeps the rules that apply in this environment.
    pub fn choose(&self, text: &str) -> Result<Seccomp, Failure> {
        let operation = "reading seccomp.profile";
        let parsed: Profile = serde_json::from_slice(text.as_bytes())
            .map_err(|error| Failure::invalid(operation, error.to_string()))?;
        let mut profile = parsed.profile;
        let arch_name = self.arch.name();
        let mapped = parsed.arch_map.unwrap_or_default().into_iter();
        if let Some(found) = mapped
            .into_iter()
            .find(|entry| entry.architecture == arch_name)
        {
            if !profile.architectures.is_empty() {
                return Err(Failure::invalid(
                    operation,
                    "both architectures and archMap are specified; remove one of them",
                ));
            }
            profile.architectures = vec![found.architecture];
            profile
                .architectures
                .extend(found.sub_architectures.unwrap_or_default());
        }
        for rule in parsed.syscalls.unwrap_or_default() {
            let included = rule.includes.map_or(Ok(true), |condition| {
                self.matches_condition(&condition, true)
            })?;
            let excluded = rule.excludes.map_or(Ok(false), |condition| {
                self.matches_condition(&condition, false)
            })?;
            let mut chosen = rule.rule;
            chosen.names.extend(rule.name);
            if included && !excluded {
                profile.syscalls.push(chosen);
            }
        }
        Ok(profile)
    }

    /// Returns whether all parts of a condition are met or, if `all` is false, whether any part is
    /// met.
    fn matches_condition(&self, condition: &Condition, all: bool) -> Result<bool, Failure> {
        let mut results = Vec::new();
        for name in condition.caps.iter().flatten() {
            let bare = name.strip_prefix("CAP_").unwrap_or(name);
            let capability = CapabilitySet::from_name(bare);
            results.push(capability.is_some_and(|set| self.bounding & set.bits() != 0));
        }
        if let Some(arches) = condition.arches.as_ref().filter(|list| !list.is_empty()) {
            results.push(arches.iter().any(|name| name == go_name(self.arch)));
        }
        if let Some(kernel) = &condition.min_kernel {
            let minimum = version(kernel).ok_or_else(|| {
                Failure::invalid(
                    "reading seccomp.profile",
                    format!("minKernel {kernel:?} is not a valid version"),
                )
            })?;
            results.push(self.kernel >= minimum);
        }
        Ok(if all {
            results.iter().all(|is_met| *is_met)
        } else {
            results.iter().any(|is_met| *is_met)
        })
    }
}

/// Parses the major and minor number of a version.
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
