//! Manages container cgroups. Detects the host's layout and provides a driver for each layout.

pub mod check;
pub mod convert;
pub mod detect;
pub mod devices;
mod disabled;
pub mod ebpf;
pub mod files;
pub mod freeze;
pub mod group;
pub mod kill;
pub mod limits_v1;
pub mod limits_v2;
pub mod paths;
pub(crate) mod self_attach;
pub mod settings;
pub mod stats;
mod stats_v1;
mod stats_v2;
pub mod v1;
pub mod v2;

pub use check::{check, warnings};
pub use disabled::Disabled;
pub use group::Existing;
pub use kill::REMOVE_TIMEOUT_MS;
pub use stats::Stats;

use crate::sys::{file, has_errno};
use detect::{Layout, Mode};
use files::{CgroupFs, Files};
use shoal_protocol::{Failure, WithContext, oci::Resources};
use std::os::fd::OwnedFd;
use std::path::PathBuf;

/// Whether a container may run without a cgroup if the caller lacks permission to create one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// The cgroup must be created, for example because the configuration names it.
    Required,
    /// For a rootless container that names no cgroup. A permission error is fatal only if a limit
    /// is configured.
    Optional,
}

/// A sub-cgroup for `exec --cgroup`: a path under the container's cgroup, and the v1 controllers
/// that it applies to (all if empty).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SubCgroup {
    pub controllers: Vec<String>,
    pub path: String,
}

impl SubCgroup {
    /// Parses `path` or `controller,controller:path`.
    pub fn parse(text: &str) -> Result<Self, Failure> {
        let (controllers, path) = match text.split_once(':') {
            Some((controllers, path)) => (
                controllers.split(',').map(str::to_owned).collect(),
                path.to_owned(),
            ),
            None => (Vec::new(), text.to_owned()),
        };
        if path.split('/').any(|part| part == "..") || path.contains('\0') {
            return Err(Failure::invalid(
                "reading --cgroup",
                format!("bad sub cgroup path {path:?}: it escapes the container's cgroup"),
            ));
        }
        Ok(Self { controllers, path })
    }
}

/// Operations on a container's cgroups. `path` is absolute within each hierarchy (see
/// `paths::resolve`). A driver skips features that its layout does not have.
pub trait Driver: Send + Sync {
    /// Creates the cgroup with its limits and device rules. Fails if the cgroup exists and is
    /// frozen or has processes. A failed call removes everything that it created. The caller must
    /// not call `remove` afterwards, because the cgroup may belong to another container.
    fn create(&self, path: &str, resources: &Resources) -> Result<(), Failure> {
        self.create_with(path, resources, Access::Required)
    }
    /// Like `create`, for callers that may lack permission to use cgroups.
    fn create_with(&self, path: &str, resources: &Resources, access: Access)
    -> Result<(), Failure>;
    /// Returns whether a container with these limits is cloned directly into its cgroup, which must
    /// then be created first.
    fn can_clone_into_cgroup(&self, _resources: &Resources) -> bool {
        false
    }
    /// Returns a descriptor for cloning a process directly into the cgroup, if the layout supports
    /// that (v2).
    fn clone_target(&self, _path: &str) -> Result<Option<OwnedFd>, Failure> {
        Ok(None)
    }
    /// Creates a cgroup without limits in the v2 hierarchy of a hybrid host, for callers that
    /// expect one there, and returns a descriptor to clone into. `remove_empty` undoes this,
    /// provided that the container's other cgroups have not been created yet.
    fn create_empty(&self, _path: &str) -> Result<Option<OwnedFd>, Failure> {
        Ok(None)
    }
    /// Removes the cgroup that `create_empty` created.
    fn remove_empty(&self, _path: &str) {}
    /// Like `clone_target`, but for an exec process. A v2 cgroup with children may no longer accept
    /// processes. In that case, returns the cgroup of the container's `init` process.
    fn join_target(&self, path: &str, _init: i32) -> Result<Option<OwnedFd>, Failure> {
        self.clone_target(path)
    }
    /// Moves a process into the cgroup. This is not needed for a process that was cloned into
    /// `clone_target`.
    fn attach(&self, path: &str, pid: i32) -> Result<(), Failure>;
    /// Like `attach`, for a single-threaded process that is waiting for its parent. On v1, returns
    /// descriptors that the process passes to `self_attach::enter`, which is faster. An empty list
    /// means that the process is already attached.
    fn prepare_attach(&self, path: &str, pid: i32) -> Result<Vec<OwnedFd>, Failure> {
        self.attach(path, pid).map(|()| Vec::new())
    }
    /// Moves a process into `sub_cgroups`. For a controller that is not listed there, the process
    /// joins the container's cgroup.
    fn attach_to_sub_cgroups(
        &self,
        path: &str,
        sub_cgroups: &[SubCgroup],
        pid: i32,
    ) -> Result<(), Failure>;
    /// Updates the limits of a running container. Unset fields are left unchanged. On v1, creates
    /// the cgroup for a controller that the container does not use yet. Device rules, if any are
    /// specified, replace the previous rules.
    fn update(&self, path: &str, resources: &Resources) -> Result<(), Failure>;
    /// Freezes all processes in the cgroup. If that fails, the cgroup is thawed again.
    fn freeze(&self, path: &str) -> Result<(), Failure>;
    /// Thaws the cgroup.
    fn thaw(&self, path: &str) -> Result<(), Failure>;
    /// Returns whether the cgroup was frozen by `freeze`.
    fn is_frozen(&self, path: &str) -> bool;
    /// Returns the cgroup's resource usage. Values are zero if the cgroup does not exist.
    fn stats(&self, path: &str) -> Stats;
    /// Sends a signal to every process in the cgroup and its descendants. After SIGKILL, a frozen
    /// cgroup is thawed so that its processes can exit.
    fn kill_all(&self, path: &str, signal: i32) -> Result<(), Failure> {
        let is_sigkill = signal == libc::SIGKILL;
        if is_sigkill && self.kill_atomically(path)? {
            return Ok(());
        }
        let dirs = self.directories(path);
        let was_frozen = self.is_frozen(path);
        // Freeze first, so that no process forks and no PID is reused while signals are sent. If
        // freezing fails, send the signals anyway.
        let frozen = was_frozen || self.freeze(path).is_ok();
        kill::signal_all(&dirs, signal, frozen);
        if frozen && (!was_frozen || is_sigkill) {
            self.thaw(path)?;
        }
        if is_sigkill {
            kill::kill_rounds(&dirs);
        }
        Ok(())
    }
    /// Kills all processes through `cgroup.kill` (v2, Linux 5.14 and later). Returns false if that
    /// is not supported.
    fn kill_atomically(&self, _path: &str) -> Result<bool, Failure> {
        Ok(false)
    }
    /// Returns the cgroup's directory in each hierarchy. Some of them may not exist.
    fn directories(&self, path: &str) -> Vec<PathBuf>;
    /// Returns the number of processes in the cgroup that the OOM killer has killed.
    fn oom_kills(&self, path: &str) -> u64;
    /// Returns whether processes wait for memory because the cgroup's OOM killer is disabled.
    fn is_stalled_by_oom(&self, _path: &str) -> bool {
        false
    }
    /// Returns whether the cgroup has run into its own memory limit, and not that of an ancestor.
    fn has_reached_memory_limit(&self, _path: &str) -> bool {
        false
    }
    /// Returns a watch for out-of-memory events, or `None` if the kernel cannot report them.
    fn oom_watch(&self, _path: &str) -> Option<OomWatch> {
        None
    }
    /// Returns the directory name and mount options of each mount under the container's
    /// /sys/fs/cgroup, or `None` for a single v2 mount.
    fn cgroup_mounts(&self, _resources: &Resources) -> Option<Vec<(String, String)>> {
        None
    }
    /// Returns whether this driver restricts device access.
    fn limits_devices(&self) -> bool;

    /// Returns the sorted PIDs in the cgroup and its descendants, as seen from the caller's PID
    /// namespace.
    fn pids(&self, path: &str) -> Vec<i32> {
        group::pids(&self.directories(path))
    }
    /// Kills the remaining processes and removes the cgroup and its descendants. Succeeds if the
    /// cgroup does not exist. Takes at most `REMOVE_TIMEOUT_MS`.
    fn remove(&self, path: &str) -> Result<(), Failure> {
        kill::destroy(&self.directories(path), &|| {
            // Ignore errors. If a process cannot be killed, removal fails with EBUSY, and that
            // error is reported.
            drop(self.kill_all(path, libc::SIGKILL));
        })
    }
}

/// The descriptors on which the kernel reports that a cgroup may have run out of memory.
pub enum OomWatch {
    /// cgroup v1: an eventfd that is registered for memory.oom_control.
    EventFd { event: OwnedFd, control: OwnedFd },
    /// cgroup v2: memory.events itself. inotify is not used, because a user has only 128 instances by default.
    EventsFile(OwnedFd),
}

impl OomWatch {
    /// The entry to pass to `poll`.
    pub fn poll_entry(&self) -> libc::pollfd {
        match self {
            Self::EventFd { event, .. } => crate::sys::process::watch(event, libc::POLLIN),
            Self::EventsFile(file) => crate::sys::process::watch(file, libc::POLLPRI),
        }
    }

    /// Consumes the pending event. Returns false if the cgroup is gone and the watch must be dropped.
    pub fn consume(&self) -> bool {
        let mut buffer = [0u8; 1024];
        let read = match self {
            Self::EventFd { event, .. } => rustix::io::read(event, &mut buffer),
            Self::EventsFile(file) => rustix::io::pread(file, &mut buffer, 0),
        };
        read != Err(rustix::io::Errno::NODEV)
    }
}

/// Returns the driver for the host's layout.
pub fn driver(layout: &Layout) -> Box<dyn Driver> {
    new_driver(layout, false, Existing::Replace)
}

/// Like `driver`, but on a hybrid host it also creates the cgroup in the v2 hierarchy. runc does
/// that, and its callers expect it.
pub fn runc_compatible_driver(layout: &Layout, existing: Existing) -> Box<dyn Driver> {
    new_driver(layout, true, existing)
}

fn new_driver(layout: &Layout, runc_compatible: bool, existing: Existing) -> Box<dyn Driver> {
    let v2 = |mount: &PathBuf, role, existing| v2::V2 {
        mount: mount.clone(),
        files: &CgroupFs,
        role,
        existing,
    };
    let uses_ebpf = || {
        !layout
            .hierarchies
            .iter()
            .any(|hierarchy| hierarchy.has("devices"))
            && ebpf::available()
    };
    if let (Mode::V2, Some(mount)) = (layout.mode, &layout.unified) {
        let role = v2::V2Role::Standalone {
            devices: uses_ebpf(),
        };
        return Box::new(v2(mount, role, existing));
    }
    let unified_existing = match existing {
        Existing::Join => Existing::Join,
        _ => Existing::Replace,
    };
    let role = || v2::V2Role::Hybrid {
        devices: uses_ebpf(),
    };
    let unified_driver = |mount| v2(mount, role(), unified_existing);
    Box::new(v1::V1 {
        hierarchies: layout.hierarchies.clone(),
        files: &CgroupFs,
        unified: layout.unified.as_ref().map(unified_driver),
        runc_compatible,
        existing,
    })
}

/// Rejects a path that could escape the hierarchy. The error includes the path.
pub fn check_path(path: &str) -> Result<(), Failure> {
    paths::check(path).map(drop)
}

/// Sends a signal once to every process in the cgroup, without freezing it.
pub fn signal_all(driver: &dyn Driver, path: &str, signal: i32) {
    kill::signal_all(&driver.directories(path), signal, false);
}

/// Returns whether a failure means that the caller lacks permission to create the cgroup.
fn is_denied(failure: &Failure) -> bool {
    matches!(
        failure.errno,
        Some(libc::EACCES | libc::EPERM | libc::EROFS)
    )
}

/// Handles a failure in `create_with`. A permission error is ignored if access is optional and no
/// limit is configured.
fn handle_permission_error(
    access: Access,
    limited_controller: Option<&str>,
    failure: Failure,
) -> Result<(), Failure> {
    if access == Access::Required || !is_denied(&failure) {
        return Err(failure);
    }
    match limited_controller {
        None => Ok(()),
        // The message ends with runc's wording, which callers match.
        Some(controller) => Err(Failure {
            message: format!(
                "container could not join or create cgroup ({}: {}); rootless needs no limits + no cgrouppath when no permission is granted for cgroups",
                failure.operation, failure.message
            ),
            operation: format!("cannot set {controller} limit"),
            ..failure
        }),
    }
}

/// Returns whether this process is root on the host, and not just in a user namespace.
fn is_privileged() -> bool {
    rustix::process::geteuid().is_root()
        && std::fs::read_to_string("/proc/self/uid_map")
            .is_ok_and(|map| map.split_whitespace().eq(["0", "0", "4294967295"]))
}

/// Returns the value for `key` in a flat-keyed file (`key N` lines), or 0 if the key is missing.
fn flat_keyed_value(text: &str, key: &str) -> u64 {
    text.lines()
        .filter_map(|line| line.split_once(' '))
        .find(|(name, _)| *name == key)
        .and_then(|(_, value)| value.trim().parse().ok())
        .unwrap_or(0)
}

/// Moves a process into a single cgroup.
fn enter(files: &dyn Files, dir: &std::path::Path, pid: i32) -> Result<(), Failure> {
    files
        .write(&dir.join("cgroup.procs"), &pid.to_string())
        .map_err(|error| {
            attach_failure(
                &format!("adding pid {pid} to cgroup {}", dir.display()),
                &error,
            )
        })
}

/// Builds the error for a cgroup that rejects a process.
fn attach_failure(operation: &str, error: &std::io::Error) -> Failure {
    let mut failure = Failure::io(operation, error);
    if has_errno(error, libc::EINVAL) {
        failure.message +=
            " (possibly a real-time process in a cgroup that has no real-time runtime)";
    }
    failure
}

fn open_dir(dir: &std::path::Path) -> Result<OwnedFd, Failure> {
    file::open(dir, libc::O_PATH | libc::O_DIRECTORY)
        .context(format_args!("opening cgroup {}", dir.display()))
}

#[cfg(test)]
mod tests;
