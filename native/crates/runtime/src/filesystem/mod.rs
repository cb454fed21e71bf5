//! The files of a container, from its own mount namespace to the pivot: planned as a whole, then built in the order that runtimes agree on.

mod no_pivot;
mod plan;

pub(crate) use self::plan::HostMountFds;
pub use self::plan::{FilesystemPlan, MountSources, resolve_sources};

use self::plan::is_view;
use crate::labels::Modules;
use crate::mounts::{MountContext, Mounter};
use crate::rootfs_path::{Dir, Kind};
use crate::sys::{MountAttr, Syscall};
use crate::{devices, masks, root, sysctl};
use shoal_protocol::{Doing, Failure};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// The files of a container while they are built, in its own mount namespace.
pub struct Filesystem<'a> {
    calls: &'a dyn Syscall,
    plan: &'a FilesystemPlan,
    context: &'a MountContext,
    root: OwnedFd,
    sources: MountSources,
    late_readonly: Vec<OwnedFd>,
    parent: Option<AskParent<'a>>,
    groups: CgroupState,
    /// For a process that has left the host's mounts.
    host_fds: Option<HostMountFds>,
}

/// How far the process is with its control groups.
#[derive(Debug, Default)]
struct CgroupState {
    entered: bool,
    /// The view of them that its parent has made.
    view: Option<OwnedFd>,
    /// The mount that is the view, where `finish` is to mount it.
    last: Option<usize>,
}

/// Puts the process into its groups, and gives the view of them that its parent has made, if any.
pub type EnterGroups<'a> = &'a mut dyn FnMut() -> Result<Option<OwnedFd>, Failure>;

impl CgroupState {
    fn enter(&mut self, enter: EnterGroups<'_>) -> Result<(), Failure> {
        if !self.entered {
            self.view = enter()?;
            self.entered = true;
        }
        Ok(())
    }
}

/// Gives the tree of the mount with this index, its owners mapped, as the caller's mount namespace has it: nobody in the container may
/// map owners, so that its parent does.
pub type AskParent<'a> = &'a dyn Fn(usize) -> Result<OwnedFd, Failure>;

impl<'a> Filesystem<'a> {
    /// Cuts the mount namespace off from the host's and mounts the root: the one that is `given`, attached nowhere yet, or one of its own making.
    pub fn begin(
        calls: &'a dyn Syscall,
        plan: &'a FilesystemPlan,
        context: &'a MountContext,
        sources: MountSources,
        given: Option<OwnedFd>,
    ) -> Result<Self, Failure> {
        let sources = plan.with_shared_sources(calls, sources)?;
        // Without a mount namespace the mounts are the parent's, and their propagation must not change.
        if plan.owns(libc::CLONE_NEWNS) {
            calls
                .mount("", "/", "", plan.host_propagation(), "")
                .doing("separating the mounts from the host's")?;
        }
        let nodev = if context.nodev {
            libc::MOUNT_ATTR_NODEV
        } else {
            0
        };
        let listening = matches!(plan.propagation, Some((libc::MS_SLAVE, _)));
        let root = match given {
            Some(given) => {
                root::attach(calls, &plan.source, given.as_fd())?;
                given
            }
            None => root::mount(calls, &plan.source, nodev, listening)?,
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

    /// As `begin`, for a process that has left the host's mounts: its root is an empty directory, over which the `given` one is put.
    pub(crate) fn begin_detached(
        calls: &'a dyn Syscall,
        plan: &'a FilesystemPlan,
        context: &'a MountContext,
        mut host_fds: HostMountFds,
        given: OwnedFd,
    ) -> Result<Self, Failure> {
        let act = || -> io::Result<()> {
            let empty = calls.open("/", libc::O_PATH | libc::O_DIRECTORY)?;
            calls.move_mount(given.as_fd(), empty.as_fd())
        };
        act().doing("putting the root in its place")?;
        Ok(Self {
            calls,
            plan,
            context,
            root: given,
            sources: std::mem::take(&mut host_fds.sources),
            late_readonly: Vec::new(),
            parent: None,
            groups: CgroupState::default(),
            host_fds: Some(host_fds),
        })
    }

    /// Parent of the trees that `FilesystemPlan::sources` could not make yet. It is asked after `enter_cgroup` only, when it listens.
    pub fn ask(&mut self, parent: AskParent<'a>) {
        self.parent = Some(parent);
    }

    /// Mounts everything and fills /dev. `enter_network` is called once, before a sysfs is mounted, which shows the network of who mounts it, or at
    /// the end; so is `enter_groups`, before control groups are mounted. Unless it is `shown` to somebody before `finish`, their view is left to
    /// that where it can be.
    pub fn mount_all(
        &mut self,
        enter_network: &mut dyn FnMut() -> Result<(), Failure>,
        enter_groups: EnterGroups<'_>,
        shown: bool,
    ) -> Result<(), Failure> {
        let mut networked = false;
        let mut filled = self.plan.devices.is_none();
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
        let mut all: Vec<_> = self.plan.mounts.iter().zip(sources).enumerate().collect();
        // The groups are being made meanwhile.
        all.sort_by_key(|(index, _)| self.plan.can_wait(*index));
        for (index, (planned, mut source)) in all {
            if !networked && planned.mount.kind == "sysfs" {
                enter_network()?;
                networked = true;
            }
            if is_view(planned) {
                if !shown && !self.groups.entered && self.plan.can_be_last(index) {
                    self.groups.last = Some(index);
                    continue;
                }
                self.groups.enter(enter_groups)?;
                source = self.groups.view.take();
            }
            if let (None, Some(_), Some(ask)) = (&source, &planned.owners, self.parent) {
                // It hears us only then.
                self.groups.enter(enter_groups)?;
                source = Some(ask(index)?);
            }
            mounter.mount(planned, source)?;
            if !filled && Some(index) == last_dev {
                self.fill_devices()?;
                filled = true;
            }
        }
        self.late_readonly = mounter.into_late_readonly();
        if !filled {
            self.fill_devices()?;
        }
        if !networked {
            enter_network()?;
        }
        if self.groups.last.is_none() {
            self.groups.enter(enter_groups)?;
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

    /// The root, for what is looked up or run in it before the pivot.
    pub fn root(&self) -> BorrowedFd<'_> {
        self.root.as_fd()
    }

    /// Puts a terminal onto /dev/console, by its descriptor and onto a file that is no link (CVE-2025-52565).
    pub fn bind_console(&self, terminal: BorrowedFd<'_>) -> Result<(), Failure> {
        let act = || -> io::Result<()> {
            let dev = self.dir().make_real_directory(&["dev".into()])?;
            let dev = Dir {
                fd: dev.as_fd(),
                ..self.dir()
            };
            devices::bind_to_file(dev, "console", terminal, 0o600)
        };
        act().doing("binding the terminal to /dev/console")
    }

    /// The working directory, kernel settings, what may not be seen or written, and the view of the control groups if that is left.
    pub fn finish(&mut self, enter_groups: EnterGroups<'_>) -> Result<(), Failure> {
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
        if let Some(index) = self.groups.last.take() {
            self.groups.enter(enter_groups)?;
            let view = self.groups.view.take();
            let mut mounter = mounter(self.dir(), self.plan, self.context);
            mounter.mount(&self.plan.mounts[index], view)?;
        }
        self.protect()
    }

    fn protect(&mut self) -> Result<(), Failure> {
        let readonly = MountAttr::READ_ONLY;
        for tree in std::mem::take(&mut self.late_readonly) {
            let made = self.calls.mount_setattr(tree.as_fd(), &readonly, false);
            made.doing("making a tmpfs read-only")?;
        }
        if self.plan.readonly {
            let made = self
                .calls
                .mount_setattr(self.root.as_fd(), &readonly, false);
            made.doing("making the root read-only")?;
        }
        Ok(())
    }

    /// Docker makes a missing working directory, as root.
    fn make_working_directory(&self) -> Result<(), Failure> {
        let parts = &self.plan.working_directory;
        if parts.is_empty() {
            return Ok(());
        }
        match self.dir().make(parts, Kind::Directory) {
            // On a read-only file system chdir will tell what is missing.
            Err(error) if !crate::sys::is(&error, libc::EROFS) => Err(error).doing(format_args!(
                "making working directory \"/{}\"",
                parts.join("/")
            )),
            _ => Ok(()),
        }
    }

    /// Makes the root the process's `/` and working directory, and leaves no way back to the host's files.
    /// Without a pivot (a host whose root is an initramfs) the root is moved over the host's instead.
    pub fn enter(self, no_pivot: bool) -> Result<(), Failure> {
        self.calls
            .change_dir(self.root.as_fd())
            .doing("entering the root")?;
        if no_pivot {
            self.move_over()?;
        } else if self.host_fds.is_some() || !self.plan.owns(libc::CLONE_NEWNS) {
            let changed = self
                .calls
                .chroot()
                .and_then(|()| self.calls.change_dir_to_root());
            return changed.doing("changing the root");
        } else {
            self.pivot().doing("pivoting into the root")?;
        }
        let Some((kind, recursive)) = self.plan.propagation else {
            return Ok(());
        };
        let flags = kind | if recursive { libc::MS_REC } else { 0 };
        self.calls
            .mount("", "/", "", flags, "")
            .doing("setting linux.rootfsPropagation")
    }

    fn pivot(&self) -> io::Result<()> {
        self.calls.pivot_root()?;
        self.calls.unmount(c".", libc::MNT_DETACH)?;
        self.calls.change_dir_to_root()
    }

    fn move_over(&self) -> Result<(), Failure> {
        let act = || -> io::Result<()> {
            let host = self.calls.open("/", libc::O_PATH | libc::O_DIRECTORY)?;
            let place = std::fs::canonicalize(root::mount_point(&self.plan.source))?;
            no_pivot::unmount(self.calls, &place)?;
            self.calls.move_mount(self.root.as_fd(), host.as_fd())?;
            self.calls.chroot()?;
            self.calls.change_dir_to_root()
        };
        act().doing("moving the root over the host's")
    }
}

fn mounter<'a>(root: Dir<'a>, plan: &'a FilesystemPlan, context: &'a MountContext) -> Mounter<'a> {
    let mut mounter = Mounter::new(root, context, plan.owned);
    // On a machine without SELinux a label is nobody's: runc and crun leave it out too.
    if !plan.mount_label.is_empty() && Modules::of_host(root.calls).selinux {
        mounter.label = &plan.mount_label;
    }
    mounter
}

#[cfg(test)]
mod tests;
