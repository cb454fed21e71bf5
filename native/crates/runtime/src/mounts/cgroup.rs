//! The container's view of its own control groups: a mount of a cgroup namespace's root, or a bind of the group's directories.

use super::{MountContext, Mounter, PlannedMount, complain};
use crate::proc;
use crate::rootfs_path::Kind;
use crate::sys::mount::INERT;
use crate::sys::{FsContext, MountAttr, Syscall, is};
use rustix::io::Errno;
use shoal_protocol::Failure;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;

impl Mounter<'_> {
    /// Mounts the view, as the layout of the machine has it, whatever version the entry names: the one that is `given` (`bound`), or one of its
    /// own making.
    pub(super) fn cgroup(
        &mut self,
        planned: &PlannedMount,
        given: Option<OwnedFd>,
    ) -> Result<(), Failure> {
        let doing = || format!("mounting control groups on {:?}", planned.mount.destination);
        let target = self.target(planned, Kind::Directory)?;
        let view = View {
            calls: self.calls,
            context: self.context,
            namespaced: self.owns(libc::CLONE_NEWCGROUP),
            readonly: readonly(planned),
        };
        let act = || -> io::Result<()> {
            let put = |tree: BorrowedFd<'_>| self.put(tree, target.fd.as_fd(), &planned.options);
            match (given, &self.context.cgroups) {
                (Some(given), _) => put(given.as_fd()),
                (None, None) => {
                    let group = self.context.groups.first().map(std::path::PathBuf::as_path);
                    let tree = view.hierarchy("cgroup2", "", group)?;
                    view.protect(tree.as_fd(), MountAttr::default())?;
                    put(tree.as_fd())
                }
                (None, Some(views)) => {
                    let tmpfs = places(self.calls, views)?;
                    // First of all: before Linux 6.15 nothing can be attached to what is attached nowhere.
                    put(tmpfs.as_fd())?;
                    view.fill(tmpfs.as_fd(), views, |controllers, group| {
                        view.hierarchy("cgroup", controllers, group)
                    })?;
                    view.protect(tmpfs.as_fd(), MountAttr::default())
                }
            }
        };
        act().map_err(|error| complain(doing(), &error))
    }
}

/// The view of v1 groups as a tree that is attached nowhere, made by who has made the groups: binds of their directories, which a cgroup namespace
/// with its root there shows as it shows mounts of its own. None where the machine cannot (before Linux 6.15) or has nothing to bind.
pub(crate) fn bound(
    calls: &dyn Syscall,
    context: &MountContext,
    planned: &PlannedMount,
) -> Option<OwnedFd> {
    let views = context.cgroups.as_ref()?;
    let view = View {
        calls,
        context,
        namespaced: false,
        readonly: readonly(planned),
    };
    let act = || -> io::Result<OwnedFd> {
        let tmpfs = places(calls, views)?;
        view.fill(tmpfs.as_fd(), views, |_, group| {
            let path = group.and_then(Path::to_str);
            calls.open_tree_path(path.ok_or(io::ErrorKind::NotFound)?, false)
        })?;
        // As the mounts that they are copies of, they would be peers of the host's.
        let own = MountAttr {
            clear: libc::MOUNT_ATTR_RDONLY & !view.readonly,
            propagation: libc::MS_PRIVATE,
            ..MountAttr::default()
        };
        view.protect(tmpfs.as_fd(), own)?;
        Ok(tmpfs)
    };
    // Without it init mounts them, and tells what is wrong.
    act().ok()
}

fn readonly(planned: &PlannedMount) -> u64 {
    (planned.options.set | planned.options.set_recursive) & libc::MOUNT_ATTR_RDONLY
}

struct View<'a> {
    calls: &'a dyn Syscall,
    context: &'a MountContext,
    /// It is made in the container's own cgroup namespace.
    namespaced: bool,
    /// `ATTR_RDONLY` or 0.
    readonly: u64,
}

/// The tmpfs that a view is mounted in: a directory for each hierarchy, and links for the controllers that share one.
fn places(calls: &dyn Syscall, views: &[(String, String)]) -> io::Result<OwnedFd> {
    let draft = FsContext::new(calls, "tmpfs")?;
    draft.set("source", "tmpfs")?;
    draft.set("mode", "755")?;
    let tmpfs = draft.mount(INERT)?;
    for (name, controllers) in views {
        calls.mkdirat(tmpfs.as_fd(), name, 0o755)?;
        for alias in controllers.split(',') {
            // A named hierarchy (name=systemd) has no controller to link.
            if alias != name && !alias.contains('=') {
                calls.symlinkat(name, tmpfs.as_fd(), alias)?;
            }
        }
    }
    Ok(tmpfs)
}

impl View<'_> {
    /// Puts what `tree` gives of a hierarchy's controllers and the container's group in the place of each.
    fn fill(
        &self,
        tmpfs: BorrowedFd<'_>,
        views: &[(String, String)],
        tree: impl Fn(&str, Option<&Path>) -> io::Result<OwnedFd>,
    ) -> io::Result<()> {
        for (name, controllers) in views {
            let tree = tree(controllers, self.group_of(name))?;
            self.calls.move_mount_at(tree.as_fd(), tmpfs, name)?;
        }
        Ok(())
    }

    /// Sets what a copy of the host's mount does not have by itself, for all that is mounted there at once, beside `further` changes.
    fn protect(&self, tree: BorrowedFd<'_>, further: MountAttr<'_>) -> io::Result<()> {
        let change = MountAttr {
            set: INERT | self.readonly,
            ..further
        };
        self.calls.mount_setattr(tree, &change, true)
    }

    /// One hierarchy as the container may see it: of its cgroup namespace, or else its own group only, which is still to be protected.
    fn hierarchy(
        &self,
        kind: &str,
        controllers: &str,
        group: Option<&Path>,
    ) -> io::Result<OwnedFd> {
        if self.namespaced || group.is_none() {
            match self.mounted(kind, controllers) {
                Err(error) if group.is_none() => return Err(error),
                // Not allowed in this user namespace, or mounted elsewhere with other options.
                Err(_) => {}
                tree => return tree,
            }
        }
        let path = group.and_then(Path::to_str).ok_or(Errno::NOENT)?;
        match self.calls.open_tree_path(path, true) {
            // A container that may have no group is in its caller's, and sees that one, as with runc.
            Err(error) if is(&error, libc::ENOENT) && !self.namespaced => {
                let groups = proc::read("/proc/self/cgroup")?;
                let own = inherited(path, &self.context.group, &groups, controllers);
                self.calls.open_tree_path(&own.ok_or(error)?, true)
            }
            tree => tree,
        }
    }

    fn mounted(&self, kind: &str, controllers: &str) -> io::Result<OwnedFd> {
        let draft = FsContext::new(self.calls, kind)?;
        draft.set("source", kind)?;
        for controller in controllers.split(',').filter(|name| !name.is_empty()) {
            match controller.split_once('=') {
                Some((key, value)) => draft.set(key, value)?,
                None => draft.flag(controller)?,
            }
        }
        if controllers.contains('=') {
            draft.flag("none")?;
        }
        draft.mount(INERT | self.readonly)
    }

    /// The container's group in the hierarchy that is mounted as `name`: mounts of hierarchies lie side by side,
    /// so that of all groups the one with this name nearest to the root is meant.
    fn group_of(&self, name: &str) -> Option<&Path> {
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

/// The directory of this process's own group, by /proc/self/cgroup, in the hierarchy in which the container's would be `wanted`: its mount,
/// then `group`. `controllers` are the hierarchy's; none is the v2 one.
fn inherited(wanted: &str, group: &str, groups: &str, controllers: &str) -> Option<String> {
    let mount = wanted.strip_suffix(group.trim_end_matches('/'))?;
    let own = groups.lines().find_map(|line| {
        let (_, line) = line.split_once(':')?;
        let (names, path) = line.split_once(':')?;
        (names == controllers).then_some(path)
    })?;
    Some(format!("{mount}{}", own.trim_end_matches('/')))
}

#[cfg(test)]
mod tests;
