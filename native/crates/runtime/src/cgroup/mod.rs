//! Control groups of a container: which layout the machine has, and one driver for each.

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

use crate::sys::{file, is};
use detect::{Layout, Mode};
use files::{CgroupFs, Files};
use shoal_protocol::{Doing, Failure, oci::Resources};
use std::os::fd::OwnedFd;
use std::path::PathBuf;

/// Whether a container may go without groups where the caller has no right to make them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// The configuration names a group, so that it must be made.
    Required,
    /// It names none (rootless): without a right to make one, only limits that are asked for are an error.
    Optional,
}

/// Controllers of v1 (none is every one) and the path below the container's own group (`exec --cgroup`).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SubCgroup {
    pub controllers: Vec<String>,
    pub path: String,
}

impl SubCgroup {
    /// Reads `path` or `controller,controller:path`.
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
                format!("bad sub cgroup path {path:?}: it leads out of the container's cgroup"),
            ));
        }
        Ok(Self { controllers, path })
    }
}

/// Operations on a container's control groups; `path` is absolute from each hierarchy's mount (see `paths::resolve`). A driver leaves out what
/// its layout does not have.
pub trait Driver: Send + Sync {
    /// Makes the group with its limits and device rules. Fails when the group is there with processes in it, or frozen: it is
    /// somebody's then. A failure leaves nothing behind that this call made, so that the caller must not `remove` the path.
    fn create(&self, path: &str, resources: &Resources) -> Result<(), Failure> {
        self.create_with(path, resources, Access::Required)
    }
    /// As `create`, for callers that may have no right to control groups at all.
    fn create_with(&self, path: &str, resources: &Resources, access: Access)
    -> Result<(), Failure>;
    /// Whether a container with these limits is cloned into its group, which then has to be made first.
    fn clones_into(&self, _resources: &Resources) -> bool {
        false
    }
    /// A descriptor to clone straight into, where the layout can (v2).
    fn clone_target(&self, _path: &str) -> Result<Option<OwnedFd>, Failure> {
        Ok(None)
    }
    /// A descriptor to clone into where a container is to have a group that keeps nothing of it but its name: the v2 mount beside v1,
    /// for callers that look there. Made by this call; `remove_empty` takes it back, as long as nothing else of the group has been made.
    fn create_empty(&self, _path: &str) -> Result<Option<OwnedFd>, Failure> {
        Ok(None)
    }
    /// Removes what `create_empty` has made.
    fn remove_empty(&self, _path: &str) {}
    /// As `clone_target`, for an exec process of the container whose init is `init`: where groups have been made inside, so
    /// that the container's own takes no process any more (v2), it is the one that init is in.
    fn join_target(&self, path: &str, _init: i32) -> Result<Option<OwnedFd>, Failure> {
        self.clone_target(path)
    }
    /// Puts a process in; nothing to do for one that was cloned into `clone_target`.
    fn attach(&self, path: &str, pid: i32) -> Result<(), Failure>;
    /// As `attach`, for a process with one thread that waits for its parent's word: gives what it is to put itself in by, with
    /// `self_attach::enter`, as that is quicker (v1). None when it is in.
    fn attach_fds(&self, path: &str, pid: i32) -> Result<Vec<OwnedFd>, Failure> {
        self.attach(path, pid).map(|()| Vec::new())
    }
    /// Puts a process in groups below the container's own, and in its own where `below` says nothing.
    fn attach_below(&self, path: &str, below: &[SubCgroup], pid: i32) -> Result<(), Failure>;
    /// Changes limits of a group with processes in it; absent is unchanged. Where the container has no group for what is
    /// asked (v1), it gets one. Device rules are only changed when there are some, and then replace the former.
    fn update(&self, path: &str, resources: &Resources) -> Result<(), Failure>;
    /// Stops every process of the group. All run again when one could not be stopped.
    fn freeze(&self, path: &str) -> Result<(), Failure>;
    /// Lets them go on.
    fn thaw(&self, path: &str) -> Result<(), Failure>;
    /// Whether the group was stopped by `freeze`.
    fn is_frozen(&self, path: &str) -> bool;
    /// Resource usage of the group; zero where there is no group.
    fn stats(&self, path: &str) -> Stats;
    /// Sends a signal to every process of the group and those below. After SIGKILL a frozen group runs again, so that it dies.
    fn kill_all(&self, path: &str, signal: i32) -> Result<(), Failure> {
        let kills = signal == libc::SIGKILL;
        if kills && self.kill_at_once(path)? {
            return Ok(());
        }
        let dirs = self.directories(path);
        let was_frozen = self.is_frozen(path);
        // Frozen, nothing forks away from under the signals and no pid is reused; a group that cannot be frozen is signalled all the same.
        let still = was_frozen || self.freeze(path).is_ok();
        kill::signal_all(&dirs, signal, still);
        if still && (!was_frozen || kills) {
            self.thaw(path)?;
        }
        if kills {
            kill::kill_rounds(&dirs);
        }
        Ok(())
    }
    /// Has the kernel kill every process of the group, where it can (v2 since Linux 5.14); whether it has.
    fn kill_at_once(&self, _path: &str) -> Result<bool, Failure> {
        Ok(false)
    }
    /// The directories of the group, one a hierarchy; some may not be there.
    fn directories(&self, path: &str) -> Vec<PathBuf>;
    /// How often the kernel has killed a process of the group for memory.
    fn oom_kills(&self, path: &str) -> u64;
    /// A watch that fires when memory runs out; None where the kernel cannot tell.
    fn oom_watch(&self, _path: &str) -> Option<OomWatch> {
        None
    }
    /// Mounts in a container at /sys/fs/cgroup: (directory name, mount options), or None for a single v2 mount.
    fn cgroup_mounts(&self, _resources: &Resources) -> Option<Vec<(String, String)>> {
        None
    }
    /// Whether device access is limited by this driver.
    fn limits_devices(&self) -> bool;

    /// Every process of the group and those below, in the caller's pid namespace, sorted.
    fn pids(&self, path: &str) -> Vec<i32> {
        group::pids(&self.directories(path))
    }
    /// Kills what is left in the group and removes it, with the groups made inside; succeeds when there is no such group.
    /// Takes at most `REMOVE_TIMEOUT_MS`.
    fn remove(&self, path: &str) -> Result<(), Failure> {
        kill::destroy(&self.directories(path), &|| {
            // A process that cannot be killed shows as a group that stays busy, which is the error.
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

/// The driver for this machine.
pub fn driver(layout: &Layout) -> Box<dyn Driver> {
    of(layout, false, Existing::Replace)
}

/// As `driver`, for containers whose callers look for their group in the v2 mount of a hybrid machine too (runc makes one there).
pub fn driver_for_callers(layout: &Layout, existing: Existing) -> Box<dyn Driver> {
    of(layout, true, existing)
}

fn of(layout: &Layout, named: bool, existing: Existing) -> Box<dyn Driver> {
    let v2 = |mount: &PathBuf, role, existing| v2::V2 {
        mount: mount.clone(),
        files: &CgroupFs,
        role,
        existing,
    };
    let by_ebpf = || !layout.hierarchies.iter().any(|one| one.has("devices")) && ebpf::available();
    if let (Mode::V2, Some(mount)) = (layout.mode, &layout.unified) {
        let role = v2::V2Role::Everything { devices: by_ebpf() };
        return Box::new(v2(mount, role, existing));
    }
    let of_beside = match existing {
        Existing::Join => Existing::Join,
        _ => Existing::Replace,
    };
    let role = || v2::V2Role::BesideV1 { devices: by_ebpf() };
    let beside = |mount| v2(mount, role(), of_beside);
    Box::new(v1::V1 {
        hierarchies: layout.hierarchies.clone(),
        files: &CgroupFs,
        unified: layout.unified.as_ref().map(beside),
        named,
        existing,
    })
}

/// Refuses a path that could leave the hierarchy, naming it.
pub fn check_path(path: &str) -> Result<(), Failure> {
    paths::check(path).map(drop)
}

/// Sends a signal to every process of the group once, without stopping the group for it.
pub fn signal_all(driver: &dyn Driver, path: &str, signal: i32) {
    kill::signal_all(&driver.directories(path), signal, false);
}

/// Whether a failure is that the caller has no right to make groups there.
fn is_denied(failure: &Failure) -> bool {
    matches!(
        failure.errno,
        Some(libc::EACCES | libc::EPERM | libc::EROFS)
    )
}

/// The end of a `create_with` that was denied.
fn denied(access: Access, asked: Option<&str>, failure: Failure) -> Result<(), Failure> {
    if access == Access::Required || !is_denied(&failure) {
        return Err(failure);
    }
    match asked {
        None => Ok(()),
        Some(controller) => Err(Failure {
            message: format!(
                "container could not join or create cgroup ({}: {}); rootless needs no limits + no cgrouppath when no permission is granted for cgroups",
                failure.doing, failure.message
            ),
            doing: format!("cannot set {controller} limit"),
            ..failure
        }),
    }
}

/// Whether this process is root on the machine, not only in a user namespace.
fn is_privileged() -> bool {
    rustix::process::geteuid().is_root()
        && std::fs::read_to_string("/proc/self/uid_map")
            .is_ok_and(|map| map.split_whitespace().eq(["0", "0", "4294967295"]))
}

/// `key N` in a flat-keyed file; 0 when absent.
fn keyed(text: &str, key: &str) -> u64 {
    text.lines()
        .filter_map(|line| line.split_once(' '))
        .find(|(name, _)| *name == key)
        .and_then(|(_, value)| value.trim().parse().ok())
        .unwrap_or(0)
}

/// Puts a process in one group.
fn enter(files: &dyn Files, dir: &std::path::Path, pid: i32) -> Result<(), Failure> {
    files
        .write(&dir.join("cgroup.procs"), &pid.to_string())
        .map_err(|error| {
            not_entered(
                &format!("adding pid {pid} to cgroup {}", dir.display()),
                &error,
            )
        })
}

/// A group that does not take a process.
fn not_entered(doing: &str, error: &std::io::Error) -> Failure {
    let mut failure = Failure::io(doing, error);
    if is(error, libc::EINVAL) {
        failure.message += " (a realtime process in a group without realtime runtime?)";
    }
    failure
}

fn open_dir(dir: &std::path::Path) -> Result<OwnedFd, Failure> {
    file::open(dir, libc::O_PATH | libc::O_DIRECTORY)
        .doing(format_args!("opening cgroup {}", dir.display()))
}

#[cfg(test)]
mod tests;
