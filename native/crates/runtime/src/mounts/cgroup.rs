//! Mounts a container's own cgroups inside it, either as a new mount in its cgroup namespace or as
//! bind mounts of the cgroup directories.

use super::{MountContext, Mounter, PlannedMount, mount_failure};
use crate::proc;
use crate::rootfs_path::Kind;
use crate::sys::mount::NOSUID_NODEV_NOEXEC;
use crate::sys::{FsContext, MountAttr, Syscall, has_errno};
use rustix::io::Errno;
use shoal_protocol::Failure;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;

impl Mounter<'_> {
    /// Mounts the container's cgroups in the host's layout, regardless of the version that the
    /// mount entry names. Uses the `prepared` tree (see `build_bind_tree`) if there is one.
    pub(super) fn cgroup(
        &mut self,
        planned: &PlannedMount,
        prepared: Option<OwnedFd>,
    ) -> Result<(), Failure> {
        let operation = || format!("mounting cgroups on {:?}", planned.mount.destination);
        let target = self.target(planned, Kind::Directory)?;
        let cgroup_mounter = CgroupMounter {
            calls: self.calls,
            context: self.context,
            namespaced: self.has_namespace(libc::CLONE_NEWCGROUP),
            readonly: readonly(planned),
        };
        let attempt = || -> io::Result<()> {
            let attach_tree =
                |tree: BorrowedFd<'_>| self.attach_tree(tree, target.fd.as_fd(), &planned.options);
            match (prepared, &self.context.cgroups) {
                (Some(prepared), _) => attach_tree(prepared.as_fd()),
                (None, None) => {
                    let group = self.context.groups.first().map(std::path::PathBuf::as_path);
                    let tree = cgroup_mounter.hierarchy("cgroup2", "", group)?;
                    cgroup_mounter.restrict_attributes(tree.as_fd(), MountAttr::default())?;
                    attach_tree(tree.as_fd())
                }
                (None, Some(hierarchies)) => {
                    let tmpfs = create_tmpfs(self.calls, hierarchies)?;
                    // Attach the tmpfs first, because before Linux 6.15 nothing can be mounted onto
                    // a detached mount.
                    attach_tree(tmpfs.as_fd())?;
                    cgroup_mounter.fill(tmpfs.as_fd(), hierarchies, |controllers, group| {
                        cgroup_mounter.hierarchy("cgroup", controllers, group)
                    })?;
                    cgroup_mounter.restrict_attributes(tmpfs.as_fd(), MountAttr::default())
                }
            }
        };
        attempt().map_err(|error| mount_failure(operation(), &error))
    }
}

/// Builds a detached tree that bind-mounts the container's v1 cgroup directories. The process that
/// created the cgroups calls this. In a cgroup namespace rooted at those cgroups, the binds look
/// the same as new mounts.
///
/// Returns `None` if the kernel does not support this (before Linux 6.15) or there is nothing to
/// bind.
pub(crate) fn build_bind_tree(
    calls: &dyn Syscall,
    context: &MountContext,
    planned: &PlannedMount,
) -> Option<OwnedFd> {
    let hierarchies = context.cgroups.as_ref()?;
    let cgroup_mounter = CgroupMounter {
        calls,
        context,
        namespaced: false,
        readonly: readonly(planned),
    };
    let attempt = || -> io::Result<OwnedFd> {
        let tmpfs = create_tmpfs(calls, hierarchies)?;
        cgroup_mounter.fill(tmpfs.as_fd(), hierarchies, |_, group| {
            let path = group.and_then(Path::to_str);
            calls.open_tree_path(path.ok_or(io::ErrorKind::NotFound)?, false)
        })?;
        // Make the clones private. Otherwise they would be peers of the host's mounts.
        let attributes = MountAttr {
            clear: libc::MOUNT_ATTR_RDONLY & !cgroup_mounter.readonly,
            propagation: libc::MS_PRIVATE,
            ..MountAttr::default()
        };
        cgroup_mounter.restrict_attributes(tmpfs.as_fd(), attributes)?;
        Ok(tmpfs)
    };
    // On failure, init mounts the cgroups itself and reports any error.
    attempt().ok()
}

fn readonly(planned: &PlannedMount) -> u64 {
    (planned.options.set | planned.options.set_recursive) & libc::MOUNT_ATTR_RDONLY
}

struct CgroupMounter<'a> {
    calls: &'a dyn Syscall,
    context: &'a MountContext,
    /// Whether the mount is created in the container's own cgroup namespace.
    namespaced: bool,
    /// Either `MOUNT_ATTR_RDONLY` or 0.
    readonly: u64,
}

/// Creates the tmpfs that holds the cgroup mounts, with a directory for each hierarchy and symlinks
/// for co-mounted controllers.
fn create_tmpfs(calls: &dyn Syscall, hierarchies: &[(String, String)]) -> io::Result<OwnedFd> {
    let fs_context = FsContext::new(calls, "tmpfs")?;
    fs_context.set("source", "tmpfs")?;
    fs_context.set("mode", "755")?;
    let tmpfs = fs_context.mount(NOSUID_NODEV_NOEXEC)?;
    for (name, controllers) in hierarchies {
        calls.mkdirat(tmpfs.as_fd(), name, 0o755)?;
        for alias in controllers.split(',') {
            // A named hierarchy (name=systemd) has no controller that needs a symlink.
            if alias != name && !alias.contains('=') {
                calls.symlinkat(name, tmpfs.as_fd(), alias)?;
            }
        }
    }
    Ok(tmpfs)
}

impl CgroupMounter<'_> {
    /// Mounts each hierarchy on its directory in `tmpfs`. `tree` creates the mount from the
    /// hierarchy's controllers and the container's cgroup.
    fn fill(
        &self,
        tmpfs: BorrowedFd<'_>,
        hierarchies: &[(String, String)],
        tree: impl Fn(&str, Option<&Path>) -> io::Result<OwnedFd>,
    ) -> io::Result<()> {
        for (name, controllers) in hierarchies {
            let tree = tree(controllers, self.find_cgroup(name))?;
            self.calls.move_mount_at(tree.as_fd(), tmpfs, name)?;
        }
        Ok(())
    }

    /// Recursively applies the restrictive attributes that a clone of a host mount lacks, along
    /// with the changes in `extra`.
    fn restrict_attributes(&self, tree: BorrowedFd<'_>, extra: MountAttr<'_>) -> io::Result<()> {
        let change = MountAttr {
            set: NOSUID_NODEV_NOEXEC | self.readonly,
            ..extra
        };
        self.calls.mount_setattr(tree, &change, true)
    }

    /// Returns a mount of one hierarchy: a new mount in the container's cgroup namespace, or else a
    /// bind of the container's cgroup. The caller must still call `restrict_attributes`.
    fn hierarchy(
        &self,
        kind: &str,
        controllers: &str,
        group: Option<&Path>,
    ) -> io::Result<OwnedFd> {
        if self.namespaced || group.is_none() {
            match self.new_mount(kind, controllers) {
                Err(error) if group.is_none() => return Err(error),
                // Fall back to a bind. Mounting is not permitted in this user namespace, or the
                // hierarchy is mounted elsewhere with different options.
                Err(_) => {}
                tree => return tree,
            }
        }
        let path = group.and_then(Path::to_str).ok_or(Errno::NOENT)?;
        match self.calls.open_tree_path(path, true) {
            // A container that could not create a cgroup stays in its caller's cgroup. Show that
            // cgroup, as runc does.
            Err(error) if has_errno(&error, libc::ENOENT) && !self.namespaced => {
                let groups = proc::read("/proc/self/cgroup")?;
                let own_dir = inherited_cgroup_dir(path, &self.context.group, &groups, controllers);
                self.calls.open_tree_path(&own_dir.ok_or(error)?, true)
            }
            tree => tree,
        }
    }

    fn new_mount(&self, kind: &str, controllers: &str) -> io::Result<OwnedFd> {
        let fs_context = FsContext::new(self.calls, kind)?;
        fs_context.set("source", kind)?;
        for controller in controllers.split(',').filter(|name| !name.is_empty()) {
            match controller.split_once('=') {
                Some((key, value)) => fs_context.set(key, value)?,
                None => fs_context.flag(controller)?,
            }
        }
        if controllers.contains('=') {
            fs_context.flag("none")?;
        }
        fs_context.mount(NOSUID_NODEV_NOEXEC | self.readonly)
    }

    /// Returns the container's cgroup in the hierarchy that is mounted as `name`. Hierarchy mount
    /// points are siblings, so this is the path in which `name` appears closest to the root.
    fn find_cgroup(&self, name: &str) -> Option<&Path> {
        let depth = |group: &Path| {
            group
                .iter()
                .position(|component| component.to_str() == Some(name))
        };
        self.context
            .groups
            .iter()
            .filter_map(|group| depth(group).map(|depth| (depth, group.as_path())))
            .min_by_key(|(depth, _)| *depth)
            .map(|(_, group)| group)
    }
}

/// Returns the directory of this process's cgroup in one hierarchy, from the contents of
/// /proc/self/cgroup. `container_dir` is the hierarchy's mount point followed by `group`.
/// `controllers` identifies the hierarchy and is empty for v2.
fn inherited_cgroup_dir(
    container_dir: &str,
    group: &str,
    groups: &str,
    controllers: &str,
) -> Option<String> {
    let mount = container_dir.strip_suffix(group.trim_end_matches('/'))?;
    let own_path = groups.lines().find_map(|line| {
        let (_, line) = line.split_once(':')?;
        let (names, path) = line.split_once(':')?;
        (names == controllers).then_some(path)
    })?;
    Some(format!("{mount}{}", own_path.trim_end_matches('/')))
}

#[cfg(test)]
mod tests;
