//! Performs the configured mounts in order, addressing the container's root by descriptor.

mod bind;
mod cgroup;
mod copy_up;
mod fs_mount;
mod id_maps;
mod planned;

pub(crate) use bind::clone_source_tree;
pub use bind::source_tree;
pub(crate) use cgroup::build_bind_tree as bound_view;
pub use planned::{MOUNTS_MAX, MountIdMapping, PlannedMount, plan, warnings};

use crate::rootfs_path::{Dir, Kind};
use crate::sys::{self, MountAttr, Syscall, file};
use crate::sysctl::PROC_SUPER_MAGIC;
use crate::{devices, mount_options::Options};
use rustix::io::Errno;
use shoal_protocol::{Failure, WithContext};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::PathBuf;

/// The filesystem types that need no source on the host.
const VIRTUAL_FILESYSTEMS: [&str; 7] = [
    "proc", "tmpfs", "devpts", "mqueue", "sysfs", "cgroup", "cgroup2",
];

/// Returns whether a process outside the host's mount namespace can perform this mount, provided
/// that it clones bind sources in advance.
pub(crate) fn can_mount_without_host(planned: &PlannedMount, root: &std::path::Path) -> bool {
    let options = &planned.options;
    let is_self_contained = if options.bind {
        // A source under the container's root may depend on earlier mounts.
        !options.copy_symlink && !std::path::Path::new(&planned.mount.source).starts_with(root)
    } else {
        !options.copy_up && VIRTUAL_FILESYSTEMS.contains(&planned.mount.kind.as_str())
    };
    is_self_contained && !options.remount
}

/// Settings that are shared by all mounts of a container.
#[derive(Debug, Clone, Default)]
pub struct MountContext {
    /// The v1 hierarchies under /sys/fs/cgroup as (directory, controllers), or `None` for a single
    /// v2 mount.
    pub cgroups: Option<Vec<(String, String)>>,
    /// The container's cgroup directory in each hierarchy, for a container that has no cgroup
    /// namespace.
    pub groups: Vec<PathBuf>,
    /// The cgroup path within each hierarchy, which is the common suffix of `groups`.
    pub group: String,
    /// Whether writable filesystems are mounted nodev, because no device rules restrict the
    /// container.
    pub nodev: bool,
}

/// Directories that programs trust. An image in which one of them is a symlink is rejected.
const TRUSTED_DIRS: [&str; 3] = ["proc", "sys", "dev"];
/// The only files in /proc that may be mounted over, as in runc. lxcfs uses them to show a
/// container's own metrics.
pub(super) const PROC_ALLOWED: [&str; 11] = [
    "proc/cpuinfo",
    "proc/diskstats",
    "proc/meminfo",
    "proc/stat",
    "proc/swaps",
    "proc/uptime",
    "proc/loadavg",
    "proc/slabinfo",
    "proc/net/dev",
    "proc/sys/kernel/ns_last_pid",
    "proc/sys/crypto/fips_enabled",
];

/// Performs mounts under one container root.
pub struct Mounter<'a> {
    pub calls: &'a dyn Syscall,
    pub root: Dir<'a>,
    pub context: &'a MountContext,
    /// The container's namespaces, as `CLONE_NEW*` flags.
    pub namespace_flags: u64,
    /// The SELinux label for new filesystems (`context=`), or empty for none.
    pub label: &'a str,
    /// The filesystems to make read-only after setup has finished writing to them.
    late_readonly: Vec<OwnedFd>,
    /// Which of the `TRUSTED_DIRS` have been verified not to be symlinks.
    verified: [bool; TRUSTED_DIRS.len()],
}

/// An open mount point.
struct Target {
    fd: OwnedFd,
    /// Whether the mount point already existed, as opposed to being created for this mount.
    existed: bool,
}

impl<'a> Mounter<'a> {
    /// Creates a mounter for the given root.
    pub fn new(root: Dir<'a>, context: &'a MountContext, namespace_flags: u64) -> Self {
        Self {
            calls: root.calls,
            root,
            context,
            namespace_flags,
            label: "",
            late_readonly: Vec::new(),
            verified: [false; TRUSTED_DIRS.len()],
        }
    }

    /// Performs one mount. `source` is its mount tree, if that was created outside the container.
    pub fn mount(
        &mut self,
        planned: &PlannedMount,
        source: Option<OwnedFd>,
    ) -> Result<(), Failure> {
        if planned.options.remount {
            return self.remount(planned);
        }
        if planned.options.bind {
            return self.bind(planned, source);
        }
        match planned.mount.kind.as_str() {
            "cgroup" | "cgroup2" => self.cgroup(planned, source),
            _ => self.fs_mount(planned),
        }
    }

    /// Returns the filesystems to make read-only at the end of setup.
    pub fn into_late_readonly(self) -> Vec<OwnedFd> {
        self.late_readonly
    }

    fn has_namespace(&self, kind: libc::c_int) -> bool {
        self.namespace_flags & u64::from(kind.cast_unsigned()) != 0
    }

    /// Opens the mount point for an entry, creating it if it is missing.
    fn target(&mut self, planned: &PlannedMount, kind: Kind) -> Result<Target, Failure> {
        let operation = || format!("opening the mount point {:?}", planned.mount.destination);
        let parts = &planned.destination;
        let requires_real_directory = matches!(planned.mount.kind.as_str(), "proc" | "sysfs")
            && !planned.options.bind
            || parts.len() == 1 && TRUSTED_DIRS.contains(&parts[0].as_str());
        let target = if requires_real_directory {
            let trusted_dir = self
                .root
                .make_real_directory(parts)
                .map_err(|error| devices::directory_failure(&operation(), &error))?;
            // The directory is not a symlink, and mounting over it does not change that.
            let index = TRUSTED_DIRS
                .iter()
                .position(|trusted_dir| [*trusted_dir] == parts[..]);
            if let Some(verified) = index.and_then(|index| self.verified.get_mut(index)) {
                *verified = true;
            }
            Target {
                fd: trusted_dir,
                existed: true,
            }
        } else {
            self.check_trusted_dir(planned)?;
            let result = if planned.options.target_nofollow {
                self.root.make_nofollow(parts, kind)
            } else {
                self.root.make_or_find(parts, kind)
            };
            let (fd, existed) = result.map_err(|error| Failure::io(operation(), &error))?;
            Target { fd, existed }
        };
        self.reject_proc_target(planned, target.fd.as_fd())?;
        Ok(target)
    }

    /// If the mount point is under /proc, /sys or /dev, verifies that this directory is not a
    /// symlink.
    fn check_trusted_dir(&mut self, planned: &PlannedMount) -> Result<(), Failure> {
        let first = &planned.destination[0];
        let Some(index) = TRUSTED_DIRS
            .iter()
            .position(|trusted_dir| trusted_dir == first)
        else {
            return Ok(());
        };
        if self.verified[index] {
            return Ok(());
        }
        let opened = self.calls.openat2(
            self.root.fd,
            first,
            libc::O_PATH | libc::O_DIRECTORY,
            libc::RESOLVE_BENEATH | file::NO_SYMLINKS,
        );
        match opened {
            Err(error) if !sys::has_errno(&error, libc::ENOENT) => Err(devices::directory_failure(
                &format!(
                    "opening /{first} for the mount on {:?}",
                    planned.mount.destination
                ),
                &error,
            )),
            _ => {
                self.verified[index] = true;
                Ok(())
            }
        }
    }

    /// Rejects any mount point that resolves into procfs, except for those in `PROC_ALLOWED`
    /// (CVE-2019-19921, CVE-2025-52881).
    fn reject_proc_target(
        &self,
        planned: &PlannedMount,
        target: BorrowedFd<'_>,
    ) -> Result<(), Failure> {
        let on_proc = self.calls.file_system(target).context(format_args!(
            "inspecting the mount point {:?}",
            planned.mount.destination
        ))? == PROC_SUPER_MAGIC;
        let path = planned.destination.join("/");
        if !on_proc || path == "proc" || PROC_ALLOWED.contains(&path.as_str()) {
            return Ok(());
        }
        Err(Failure::invalid(
            format!("mounting on {:?}", planned.mount.destination),
            "it resolves into /proc, where mounts are not allowed; choose another destination",
        ))
    }

    /// Sets the propagation of a tree and attaches it to the target.
    fn attach_tree(
        &self,
        tree: BorrowedFd<'_>,
        target: BorrowedFd<'_>,
        options: &Options,
    ) -> io::Result<()> {
        self.propagate(tree, options)?;
        self.calls.move_mount(tree, target)
    }

    fn propagate(&self, tree: BorrowedFd<'_>, options: &Options) -> io::Result<()> {
        for &(kind, recursive) in &options.propagation {
            let change = MountAttr::propagation(kind);
            self.calls.mount_setattr(tree, &change, recursive)?;
        }
        Ok(())
    }

    /// Modifies the existing mount at the destination.
    fn remount(&mut self, planned: &PlannedMount) -> Result<(), Failure> {
        let operation = || format!("remounting {:?}", planned.mount.destination);
        let options = &planned.options;
        let attempt = || -> io::Result<()> {
            let target = self.root.find(&planned.destination)?.ok_or(Errno::NOENT)?;
            if options.bind || (options.data.is_empty() && options.flags == 0) {
                bind::change(self.calls, target.as_fd(), options)?;
            } else {
                let flags = libc::MS_REMOUNT | fs_mount::flags(options);
                self.calls.mount(
                    &planned.mount.source,
                    &file::proc_path(&target),
                    &planned.mount.kind,
                    flags,
                    &fs_mount::data(options),
                )?;
            }
            self.propagate(target.as_fd(), options)
        };
        attempt().map_err(|error| mount_failure(operation(), &error))
    }
}

/// Converts a mount error to a failure. A value that the filesystem rejects is reported as invalid
/// input, and anything else as a system error.
fn mount_failure(operation: String, error: &io::Error) -> Failure {
    let mut failure = Failure::io(operation, error);
    if error.kind() == io::ErrorKind::InvalidInput {
        failure.code = shoal_protocol::FailureCode::Invalid;
    }
    if error.raw_os_error() == Some(libc::ENOTDIR) {
        failure.message = "not a directory: Are you trying to mount a directory onto a file (or vice-versa)? Check if the specified host path exists and is the expected type".into();
    }
    failure
}
