//! Builds a container's filesystem, from the new mount namespace to pivot_root. Everything is
//! planned first, and then set up in the same order as in other runtimes.

mod no_pivot;
mod plan;

pub(crate) use self::plan::HostMountFds;
pub use self::plan::{FilesystemPlan, MountSources, resolve_sources};

use self::plan::is_cgroup_mount;
use crate::labels::Modules;
use crate::mounts::{MountContext, Mounter};
use crate::rootfs_path::{Dir, Kind};
use crate::sys::{MountAttr, Syscall};
use crate::{devices, masks, root, sysctl};
use shoal_protocol::{Failure, WithContext};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// A container's filesystem while it is being set up in the container's mount namespace.
pub struct Filesystem<'a> {
    calls: &'a dyn Syscall,
    plan: &'a FilesystemPlan,
    context: &'a MountContext,
    root: OwnedFd,
    sources: MountSources,
    late_readonly: Vec<OwnedFd>,
    parent: Option<SourceProvider<'a>>,
    groups: CgroupState,
    /// The descriptors opened on the host, if this process has left the host's mount namespace.
    host_fds: Option<HostMountFds>,
}

/// The progress of joining and mounting the container's cgroups.
#[derive(Debug, Default)]
struct CgroupState {
    entered: bool,
    /// The cgroup mount tree that the parent created.
    cgroup_tree: Option<OwnedFd>,
    /// The index of the cgroup mount, if it is deferred until `finish`.
    deferred_mount: Option<usize>,
}

/// A callback that moves the process into its cgroups and returns the cgroup mount tree that the
/// parent created, if any.
pub type EnterCgroups<'a> = &'a mut dyn FnMut() -> Result<Option<OwnedFd>, Failure>;

impl CgroupState {
    fn enter(&mut self, enter: EnterCgroups<'_>) -> Result<(), Failure> {
        if !self.entered {
            self.cgroup_tree = enter()?;
            self.entered = true;
        }
        Ok(())
    }
}

/// A callback that requests from the parent the ID-mapped tree for the mount at an index, as seen
/// in the caller's mount namespace. A process in the container is not permitted to create ID-mapped
/// mounts.
pub type SourceProvider<'a> = &'a dyn Fn(usize) -> Result<OwnedFd, Failure>;

impl<'a> Filesystem<'a> {
    /// Isolates the mount namespace from the host's and mounts the root filesystem. If
    /// `prepared_root` is set, that detached mount is used as the root.
    pub fn begin(
        calls: &'a dyn Syscall,
        plan: &'a FilesystemPlan,
        context: &'a MountContext,
        sources: MountSources,
        prepared_root: Option<OwnedFd>,
    ) -> Result<Self, Failure> {
        let sources = plan.with_shared_sources(calls, sources)?;
        // Without a mount namespace, the mounts are shared with the parent, so their propagation
        // must not change.
        if plan.has_namespace(libc::CLONE_NEWNS) {
            calls
                .mount("", "/", "", plan.host_propagation(), "")
                .context("separating the mounts from the host's")?;
        }
        let nodev = if context.nodev {
            libc::MOUNT_ATTR_NODEV
        } else {
            0
        };
        let is_slave = matches!(plan.propagation, Some((libc::MS_SLAVE, _)));
        let root = match prepared_root {
            Some(prepared_root) => {
                // Root of a user namespace may not search the directories above the usual place.
                let mount_point = if plan.has_namespace(libc::CLONE_NEWUSER) {
                    std::path::Path::new("/")
                } else {
                    root::mount_point(&plan.source)
                };
                root::attach(calls, mount_point, prepared_root.as_fd())?;
                prepared_root
            }
            None => root::mount(calls, &plan.source, nodev, is_slave)?,
        };
        Ok(Self {
            calls,
            plan,
            context,
            root,
            sources,
            late_readonly: Vec::new(),
            parent: None,
            groups: CgroupState::default(),
            host_fds: None,
        })
    }

    /// Like `begin`, for a process that has left the host's mount namespace. Its root is an empty
    /// directory, and `prepared_root` is mounted over it.
    pub(crate) fn begin_detached(
        calls: &'a dyn Syscall,
        plan: &'a FilesystemPlan,
        context: &'a MountContext,
        mut host_fds: HostMountFds,
        prepared_root: OwnedFd,
    ) -> Result<Self, Failure> {
        let attach = || -> io::Result<()> {
            let empty = calls.open("/", libc::O_PATH | libc::O_DIRECTORY)?;
            calls.move_mount(prepared_root.as_fd(), empty.as_fd())
        };
        attach().context("attaching the root filesystem")?;
        Ok(Self {
            calls,
            plan,
            context,
            root: prepared_root,
            sources: std::mem::take(&mut host_fds.sources),
            late_readonly: Vec::new(),
            parent: None,
            groups: CgroupState::default(),
            host_fds: Some(host_fds),
        })
    }

    /// Sets the callback that requests the trees that `FilesystemPlan::sources` could not create in
    /// advance. It is called only after the process has joined its cgroups, because the parent does
    /// not listen earlier.
    pub fn set_source_provider(&mut self, parent: SourceProvider<'a>) {
        self.parent = Some(parent);
    }

    /// Performs all mounts and populates /dev.
    ///
    /// `enter_network` is called once, before the first sysfs mount or at the end, because sysfs
    /// shows the network namespace of the process that mounts it. Likewise, `enter_cgroups` is
    /// called before cgroups are mounted. Where possible, the cgroup mount is deferred until
    /// `finish`, unless `is_visible_during_setup` indicates that a hook can see the mounts before
    /// then.
    pub fn mount_all(
        &mut self,
        enter_network: &mut dyn FnMut() -> Result<(), Failure>,
        enter_cgroups: EnterCgroups<'_>,
        is_visible_during_setup: bool,
    ) -> Result<(), Failure> {
        let mut has_entered_network = false;
        let mut has_devices = self.plan.devices.is_none();
        let mut sources = std::mem::take(&mut self.sources.0).into_iter();
        let root = Dir {
            calls: self.calls,
            fd: self.root.as_fd(),
        };
        let mut mounter = mounter(root, self.plan, self.context);
        let last_dev = self
            .plan
            .mounts
            .iter()
            .rposition(|planned| planned.destination == ["dev"]);
        let sources = self.plan.mounts.iter().map(|_| sources.next().flatten());
        let mut ordered: Vec<_> = self.plan.mounts.iter().zip(sources).enumerate().collect();
        // Mount cgroups as late as possible, because the parent is still creating them.
        ordered.sort_by_key(|(index, _)| self.plan.can_defer(*index));
        for (index, (planned, mut source)) in ordered {
            if !has_entered_network && planned.mount.kind == "sysfs" {
                enter_network()?;
                has_entered_network = true;
            }
            if is_cgroup_mount(planned) {
                if !is_visible_during_setup
                    && !self.groups.entered
                    && self.plan.can_defer_past_masks(index)
                {
                    self.groups.deferred_mount = Some(index);
                    continue;
                }
                self.groups.enter(enter_cgroups)?;
                source = self.groups.cgroup_tree.take();
            }
            if let (None, Some(_), Some(request_source)) =
                (&source, &planned.id_mapping, self.parent)
            {
                // The parent listens for requests only after it has attached this process.
                self.groups.enter(enter_cgroups)?;
                source = Some(request_source(index)?);
            }
            mounter.mount(planned, source)?;
            if !has_devices && Some(index) == last_dev {
                self.fill_devices()?;
                has_devices = true;
            }
        }
        self.late_readonly = mounter.into_late_readonly();
        if !has_devices {
            self.fill_devices()?;
        }
        if !has_entered_network {
            enter_network()?;
        }
        if self.groups.deferred_mount.is_none() {
            self.groups.enter(enter_cgroups)?;
        }
        Ok(())
    }

    fn fill_devices(&self) -> Result<(), Failure> {
        let nodes = devices::with_defaults(self.plan.devices.as_deref().unwrap_or_default());
        let kcore = match &self.host_fds {
            Some(host_fds) => host_fds.kcore,
            None => devices::has_kcore(self.calls),
        };
        devices::fill(self.dir(), &nodes, self.context.nodev, kcore)
    }

    fn dir(&self) -> Dir<'_> {
        Dir {
            calls: self.calls,
            fd: self.root.as_fd(),
        }
    }

    /// Returns the root directory, for lookups and commands that run before the pivot.
    pub fn root(&self) -> BorrowedFd<'_> {
        self.root.as_fd()
    }

    /// Bind-mounts a terminal onto /dev/console. It uses the terminal's descriptor and refuses a
    /// symlink as the target (CVE-2025-52565).
    pub fn bind_console(&self, terminal: BorrowedFd<'_>) -> Result<(), Failure> {
        let bind = || -> io::Result<()> {
            let dev = self.dir().make_real_directory(&["dev".into()])?;
            let dev = Dir {
                fd: dev.as_fd(),
                ..self.dir()
            };
            devices::bind_to_file(dev, "console", terminal, 0o600)
        };
        bind().context("binding the terminal to /dev/console")
    }

    /// Creates the working directory, applies sysctls, sets up read-only and masked paths, and
    /// mounts the cgroups if that was deferred.
    pub fn finish(&mut self, enter_cgroups: EnterCgroups<'_>) -> Result<(), Failure> {
        self.make_working_directory()?;
        if !self.plan.sysctl.is_empty() {
            let proc_root = sysctl::private_proc(self.calls)?;
            sysctl::apply(self.calls, proc_root.as_fd(), &self.plan.sysctl)?;
        }
        masks::make_readonly(self.dir(), &self.plan.readonly_paths)?;
        let null = self
            .host_fds
            .as_mut()
            .and_then(|host_fds| host_fds.null.take());
        masks::mask(self.dir(), &self.plan.masked, null)?;
        if let Some(index) = self.groups.deferred_mount.take() {
            self.groups.enter(enter_cgroups)?;
            let cgroup_tree = self.groups.cgroup_tree.take();
            let mut mounter = mounter(self.dir(), self.plan, self.context);
            mounter.mount(&self.plan.mounts[index], cgroup_tree)?;
        }
        self.apply_readonly()
    }

    fn apply_readonly(&mut self) -> Result<(), Failure> {
        let readonly = MountAttr::READ_ONLY;
        for tree in std::mem::take(&mut self.late_readonly) {
            let result = self.calls.mount_setattr(tree.as_fd(), &readonly, false);
            result.context("making a tmpfs read-only")?;
        }
        if self.plan.readonly {
            let result = self
                .calls
                .mount_setattr(self.root.as_fd(), &readonly, false);
            result.context("making the root read-only")?;
        }
        Ok(())
    }

    /// Creates the working directory as root if it is missing, as Docker does.
    fn make_working_directory(&self) -> Result<(), Failure> {
        let parts = &self.plan.working_directory;
        if parts.is_empty() {
            return Ok(());
        }
        match self.dir().make(parts, Kind::Directory) {
            // Ignore EROFS. If the directory is missing, chdir reports that later.
            Err(error) if !crate::sys::has_errno(&error, libc::EROFS) => Err(error).context(
                format_args!("creating working directory \"/{}\"", parts.join("/")),
            ),
            _ => Ok(()),
        }
    }

    /// Makes the container's root this process's `/` and working directory, leaving no way back to
    /// the host's files. With `no_pivot` (for a host that runs from an initramfs), the root is
    /// moved over the host's root instead.
    pub fn enter(self, no_pivot: bool) -> Result<(), Failure> {
        self.calls
            .change_dir(self.root.as_fd())
            .context("entering the root")?;
        if no_pivot {
            self.move_root_over_host()?;
        } else if self.host_fds.is_some() || !self.plan.has_namespace(libc::CLONE_NEWNS) {
            let changed = self
                .calls
                .chroot()
                .and_then(|()| self.calls.change_dir_to_root());
            return changed.context("changing the root");
        } else {
            self.pivot().context("pivoting into the root")?;
        }
        let Some((kind, recursive)) = self.plan.propagation else {
            return Ok(());
        };
        let flags = kind | if recursive { libc::MS_REC } else { 0 };
        self.calls
            .mount("", "/", "", flags, "")
            .context("setting linux.rootfsPropagation")
    }

    fn pivot(&self) -> io::Result<()> {
        self.calls.pivot_root()?;
        self.calls.unmount(c".", libc::MNT_DETACH)?;
        self.calls.change_dir_to_root()
    }

    fn move_root_over_host(&self) -> Result<(), Failure> {
        let move_root = || -> io::Result<()> {
            let host = self.calls.open("/", libc::O_PATH | libc::O_DIRECTORY)?;
            let root_path = std::fs::canonicalize(root::mount_point(&self.plan.source))?;
            no_pivot::unmount(self.calls, &root_path)?;
            self.calls.move_mount(self.root.as_fd(), host.as_fd())?;
            self.calls.chroot()?;
            self.calls.change_dir_to_root()
        };
        move_root().context("moving the root over the host's")
    }
}

fn mounter<'a>(root: Dir<'a>, plan: &'a FilesystemPlan, context: &'a MountContext) -> Mounter<'a> {
    let mut mounter = Mounter::new(root, context, plan.namespace_flags);
    // Ignore the label on a host without SELinux, as runc and crun do.
    if !plan.mount_label.is_empty() && Modules::detect_on_host(root.calls).selinux {
        mounter.label = &plan.mount_label;
    }
    mounter
}

#[cfg(test)]
mod tests;
