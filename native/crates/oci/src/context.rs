//! The global flags, parsed once and shared by all commands.

use crate::args::ParsedArgs;
use crate::error::CliError;
use crate::log::Log;
use crate::resctrl::{self, Assignment};
use crate::store::Root;
use rustix::process::geteuid;
use shoal_protocol::oci::IntelRdt;
use shoal_protocol::{Failure, WithContext, describe};
use shoal_runtime::cgroup::detect::{self, Layout};
use shoal_runtime::proc;
use shoal_runtime::streams::FIRST_FD;
use shoal_runtime::sys::process;
use shoal_runtime::systemd::{self, Scope};
use std::path::{Path, PathBuf};

/// The default container state directory, used if `--root` is not set.
const ROOT: &str = "/run/shoal-core";

/// The global flags and the logger for a command.
pub struct Context<'a> {
    /// The name under which the program was invoked.
    pub name: &'a str,
    pub root: Root,
    /// Whether `--root` was set explicitly.
    pub root_is_explicit: bool,
    pub log: &'a Log,
    /// Whether linux.cgroupsPath uses systemd's `slice:prefix:name` format.
    pub systemd: bool,
    /// Whether containers run without cgroups.
    pub cgroups_disabled: bool,
    /// The number of consecutive file descriptors, starting at 3, that were open at startup.
    pub inherited_fds: u32,
    /// Whether to ignore cgroup permission errors that do not affect a configured limit.
    pub rootless: bool,
}

impl<'a> Context<'a> {
    /// Parses the global flags. Errors include the flag and its invalid value.
    pub fn new(
        name: &'a str,
        global: &ParsedArgs,
        log: &'a Log,
        inherited_fds: u32,
    ) -> Result<Self, CliError> {
        let root_flag = global.non_empty("root");
        let root = match root_flag {
            Some(path) => absolute(path)?,
            None => default_root(),
        };
        if root == Path::new("/") {
            return Err("--root must not be the root of the file system".into());
        }
        let (mut systemd, mut cgroups_disabled) = (global.is_enabled("systemd-cgroup"), false);
        match global.text("cgroup-manager") {
            None | Some("" | "cgroupfs") => {}
            Some("systemd") => systemd = true,
            Some("disabled") => cgroups_disabled = true,
            Some(other) => {
                return Err(format!(
                    "invalid --cgroup-manager {other:?}: expected cgroupfs, systemd or disabled"
                )
                .into());
            }
        }
        let rootless = match global.text("rootless").unwrap_or("auto") {
            "" | "auto" => !geteuid().is_root(),
            "true" | "1" | "t" => true,
            "false" | "0" | "f" => false,
            other => {
                return Err(
                    format!("invalid --rootless {other:?}: expected true, false or auto").into(),
                );
            }
        };
        Ok(Self {
            name,
            root: Root { path: root },
            root_is_explicit: root_flag.is_some(),
            log,
            systemd,
            cgroups_disabled,
            inherited_fds,
            rootless,
        })
    }

    /// Returns how many file descriptors, starting at 3, to pass to the process: the socket
    /// activation descriptors plus `extra`. Adds the socket activation variables to `env`.
    pub fn pass_descriptors(&self, extra: u32, env: &mut Vec<String>) -> Result<u32, CliError> {
        let mut passed = 0;
        if let Some(count) = activation_fd_count() {
            env.push(format!("LISTEN_FDS={count}"));
            env.push("LISTEN_PID=1".to_owned());
            passed = count.min(self.inherited_fds);
        }
        let total = passed.saturating_add(extra);
        if extra > 0 && total > self.inherited_fds {
            return Err(format!(
                "invalid value {extra} for --preserve-fds: descriptor {} is not open",
                FIRST_FD + self.inherited_fds
            )
            .into());
        }
        Ok(total)
    }

    /// Returns the systemd scope for a cgroup if the systemd driver is selected, systemd is
    /// running, and the caller is root.
    pub fn scope(&self, cgroup_path: &str) -> Option<Scope> {
        let uses_systemd = self.systemd && !self.cgroups_disabled;
        (uses_systemd && geteuid().is_root() && systemd::is_running())
            .then(|| Scope::new(cgroup_path))
    }

    /// Detects the host's cgroup layout.
    pub fn layout(&self) -> Result<Layout, Failure> {
        Ok(detect::layout(&mounts()?))
    }

    /// Returns the resctrl assignment for a new container, if its configuration requests one.
    pub fn resctrl(
        &self,
        id: &str,
        config: Option<&IntelRdt>,
    ) -> Result<Option<Assignment>, Failure> {
        config
            .map(|config| Assignment::plan(resctrl::mount_point(&mounts()?), id, config))
            .transpose()
    }
}

fn mounts() -> Result<String, Failure> {
    proc::read("/proc/self/mountinfo").context("reading /proc/self/mountinfo")
}

/// Returns the number of socket activation descriptors (sd_listen_fds(3)), provided that LISTEN_PID
/// is unset or matches this process.
fn activation_fd_count() -> Option<u32> {
    let count: u32 = std::env::var("LISTEN_FDS").ok()?.parse().ok()?;
    let is_for_this_process = match std::env::var("LISTEN_PID") {
        Ok(pid) => pid.parse() == Ok(std::process::id()),
        Err(_) => true,
    };
    (count > 0 && is_for_this_process).then_some(count)
}

/// Counts the consecutive open file descriptors, starting at 3.
pub fn inherited_fds() -> u32 {
    (FIRST_FD..)
        .take_while(|number| i32::try_from(*number).is_ok_and(process::is_open))
        .count()
        .try_into()
        .unwrap_or(0)
}

fn default_root() -> PathBuf {
    match std::env::var_os("XDG_RUNTIME_DIR") {
        Some(dir) if !geteuid().is_root() && !dir.is_empty() => {
            PathBuf::from(dir).join("shoal-core")
        }
        _ => PathBuf::from(ROOT),
    }
}

/// Resolves a path against the working directory and removes `.` and `..` components.
pub fn absolute(path: &str) -> Result<PathBuf, CliError> {
    let full_path = std::path::absolute(path)
        .map_err(|error| format!("making path {path:?} absolute: {}", describe(&error)))?;
    let mut clean = PathBuf::from("/");
    for part in full_path.components() {
        match part {
            std::path::Component::Normal(part) => clean.push(part),
            std::path::Component::ParentDir => {
                clean.pop();
            }
            _ => {}
        }
    }
    Ok(clean)
}

#[cfg(test)]
mod tests;
