//! Bind mounts: a copy of the host's mount, changed before it is visible in the container.

use super::{Mounter, PlannedMount, complain};
use crate::mount_options::Options;
use crate::rootfs_path::Kind;
use crate::sys::{self, MountAttr, Syscall};
use crate::sysctl::PROC_SUPER_MAGIC;
use rustix::io::Errno;
use shoal_protocol::{Failure, FailureCode};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

impl Mounter<'_> {
    /// Binds the source, or its prepared tree, to the destination.
    pub(super) fn bind(
        &mut self,
        planned: &PlannedMount,
        prepared: Option<OwnedFd>,
    ) -> Result<(), Failure> {
        let doing = || doing(planned);
        let failed = |error| complain(doing(), &error);
        let options = &planned.options;
        let from_outside = prepared.is_some();
        let tree = match prepared {
            Some(tree) => tree,
            None => {
                let source = open_source(self.calls, planned)?;
                if options.copy_symlink && self.copy_symlink(planned, source.as_fd())? {
                    return Ok(());
                }
                self.calls
                    .open_tree(source.as_fd(), options.recursive)
                    .map_err(failed)?
            }
        };
        let source = self.calls.stat(tree.as_fd()).map_err(failed)?;
        if planned.destination == ["proc"] {
            let kind = self.calls.file_system(tree.as_fd());
            if kind.map_err(|error| complain(doing(), &error))? != PROC_SUPER_MAGIC {
                return Err(Failure::invalid(
                    doing(),
                    "\"/proc\" cannot be mounted because it is not of type proc",
                ));
            }
        }
        let kind = if source.is_dir() {
            Kind::Directory
        } else {
            Kind::File
        };
        let target = self.target(planned, kind)?;
        let act = || -> io::Result<()> {
            if from_outside && options.propagation.is_empty() {
                // Made in the host's mount namespace, it would still tell the host of mounts in the container.
                let private = MountAttr::propagation(libc::MS_PRIVATE);
                self.calls.mount_setattr(tree.as_fd(), &private, true)?;
            }
            self.change_bind(tree.as_fd(), options)?;
            self.put(tree.as_fd(), target.fd.as_fd(), options)
        };
        act().map_err(|error| {
            if sys::is(&error, libc::EPERM) && options.names_attributes() {
                return locked(planned);
            }
            let differs = self
                .calls
                .stat(target.fd.as_fd())
                .is_ok_and(|target| target.is_dir() != source.is_dir());
            // move_mount(2) says EINVAL for what mount(2) has its own word for.
            let error = if differs && sys::is(&error, libc::EINVAL) {
                io::Error::from_raw_os_error(libc::ENOTDIR)
            } else {
                error
            };
            complain(doing(), &error)
        })
    }

    /// The attributes of a bind. As with runc and crun, a bind that names any attribute has exactly those it names, whatever its source has
    /// (`-v /read-only:/x:rw`); one that names none keeps the source's.
    fn change_bind(&self, tree: BorrowedFd<'_>, options: &Options) -> io::Result<()> {
        let userns = self.owns(libc::CLONE_NEWUSER) && options.names_attributes();
        let before = if userns {
            self.calls.mount_flags(tree)?
        } else {
            0
        };
        let whole = exactly(options, userns);
        match change(self.calls, tree, &whole) {
            // A user namespace around us may have locked what was not even named: it stays.
            Err(error) if sys::is(&error, libc::EPERM) => change(self.calls, tree, options),
            other => other,
        }?;
        // A tree that comes from outside has no locks yet, and must not become more in the container than the host let it be.
        if userns && loosened(before, self.calls.mount_flags(tree)?) {
            return Err(io::Error::from_raw_os_error(libc::EPERM));
        }
        Ok(())
    }

    /// A source that is a link is made again as a link; false when it is none.
    fn copy_symlink(
        &mut self,
        planned: &PlannedMount,
        source: BorrowedFd<'_>,
    ) -> Result<bool, Failure> {
        let doing = || format!("copying the link to {:?}", planned.mount.destination);
        let act = || -> io::Result<bool> {
            if !self.calls.stat(source)?.is(libc::S_IFLNK) {
                return Ok(false);
            }
            let link = self.calls.readlinkat(source, "")?;
            let (name, above) = planned.destination.split_last().ok_or(Errno::INVAL)?;
            let parent = self.root.make(above, Kind::Directory)?;
            match self.calls.symlinkat(&link, parent.as_fd(), name) {
                Err(error) if sys::is(&error, libc::EEXIST) => {
                    let there = self.calls.readlinkat(parent.as_fd(), name)?;
                    if there == link { Ok(true) } else { Err(error) }
                }
                other => other.map(|()| true),
            }
        };
        act().map_err(|error| Failure::io(doing(), &error))
    }
}

/// The detached tree of a bind, made in the caller's user namespace, its owners mapped by `owners`.
/// None where the caller may not make it: the container's first process then tries itself.
pub fn source_tree(
    calls: &dyn Syscall,
    planned: &PlannedMount,
    owners: Option<BorrowedFd<'_>>,
) -> Result<Option<OwnedFd>, Failure> {
    let source = match open_source(calls, planned) {
        // An earlier mount of the container may bring it, below its root.
        Err(failure) if owners.is_none() && failure.code == FailureCode::Invalid => {
            return Ok(None);
        }
        other => other?,
    };
    let doing = || doing(planned);
    let tree = match calls.open_tree(source.as_fd(), planned.options.recursive) {
        Err(error) if sys::is(&error, libc::EPERM) && owners.is_none() => return Ok(None),
        other => other.map_err(|error| complain(doing(), &error))?,
    };
    if owners.is_some() {
        let change = MountAttr {
            owners,
            ..MountAttr::default()
        };
        let recursive = planned.options.idmap == Some(true);
        calls
            .mount_setattr(tree.as_fd(), &change, recursive)
            .map_err(|error| {
                let mut failure = complain(format!("{}, mapping its owners", doing()), &error);
                if sys::is(&error, libc::EINVAL) {
                    failure.message =
                        "its file system does not support idmapped mounts; leave idmap out".into();
                }
                failure
            })?;
    }
    Ok(Some(tree))
}

/// The detached tree of a bind, for a process that is about to leave the host's mounts.
pub(crate) fn taken_tree(calls: &dyn Syscall, planned: &PlannedMount) -> Result<OwnedFd, Failure> {
    let source = open_source(calls, planned)?;
    calls
        .open_tree(source.as_fd(), planned.options.recursive)
        .map_err(|error| complain(doing(planned), &error))
}

fn doing(planned: &PlannedMount) -> String {
    format!(
        "binding {:?} to {:?}",
        planned.mount.source, planned.mount.destination
    )
}

/// Opens the source of a bind (O_PATH) as the host sees it.
pub(super) fn open_source(calls: &dyn Syscall, planned: &PlannedMount) -> Result<OwnedFd, Failure> {
    let source = &planned.mount.source;
    let options = &planned.options;
    let nofollow = if options.source_nofollow || options.copy_symlink {
        libc::O_NOFOLLOW
    } else {
        0
    };
    let opened = calls.open(source, libc::O_PATH | nofollow).and_then(|fd| {
        let link = options.copy_symlink && !calls.stat(fd.as_fd())?.is(libc::S_IFLNK);
        if link && !options.source_nofollow {
            // Only a link is wanted unfollowed.
            return calls.open(source, libc::O_PATH);
        }
        Ok(fd)
    });
    opened.map_err(|error| {
        let doing = doing(planned);
        if error.kind() == io::ErrorKind::NotFound {
            Failure::invalid(doing, format!("bind source path does not exist: {source}"))
        } else {
            Failure::io(doing, &error)
        }
    })
}

/// Flags of a mount that stay set in a user namespace that it is passed on to, and those of access times, which stay as they are
/// (mount_namespaces(7), "Restrictions on mount namespaces").
const LOCKED: u64 = libc::ST_RDONLY | libc::ST_NOSUID | libc::ST_NODEV | libc::ST_NOEXEC;
const LOCKED_TIMES: u64 = libc::ST_NOATIME | libc::ST_NODIRATIME | libc::ST_RELATIME;

/// Whether a change took what would be locked away.
fn loosened(before: u64, after: u64) -> bool {
    before & !after & LOCKED != 0 || (before ^ after) & LOCKED_TIMES != 0
}

/// In runc's words.
fn locked(planned: &PlannedMount) -> Failure {
    Failure::invalid(
        format!(
            "unable to start container process: error during container init: error mounting {:?} to rootfs at {:?}",
            planned.mount.source, planned.mount.destination
        ),
        "operation not permitted: an attribute that the source has cannot be taken away in a user namespace; leave it out of options",
    )
}

/// Attributes that a bind has only when it names them.
const NAMED_ONLY: u64 = libc::MOUNT_ATTR_RDONLY
    | libc::MOUNT_ATTR_NOSUID
    | libc::MOUNT_ATTR_NODEV
    | libc::MOUNT_ATTR_NOEXEC
    | libc::MOUNT_ATTR_NOSYMFOLLOW;

const KINDS_OF_TIMES: u64 = libc::MOUNT_ATTR_NOATIME | libc::MOUNT_ATTR_STRICTATIME;

/// The options with what they leave out cleared, if they name any attribute. In a user namespace what the kernel would lock there
/// (mount_namespaces(7)) is kept.
fn exactly(options: &Options, userns: bool) -> Options {
    let (set, mut clear) = (options.set, options.clear);
    if options.names_attributes() {
        let all = if userns {
            libc::MOUNT_ATTR_NOSYMFOLLOW
        } else {
            NAMED_ONLY
        };
        clear |= all & !set;
        let times = (
            clear & libc::MOUNT_ATTR__ATIME != 0,
            set & libc::MOUNT_ATTR_NODIRATIME != 0,
        );
        match times {
            // Locked as it is, and not asked to be another kind.
            (false, false) if userns && set & KINDS_OF_TIMES == 0 => {
                clear &= !libc::MOUNT_ATTR_NODIRATIME;
            }
            _ if userns => {}
            // `nodiratime` alone goes with relative times, and a time alone with those of directories, as for mount(2).
            (false, true) => clear |= libc::MOUNT_ATTR__ATIME,
            (true, false) => clear |= libc::MOUNT_ATTR_NODIRATIME,
            _ => {}
        }
    }
    Options {
        set,
        clear,
        ..options.clone()
    }
}

/// The attributes that are asked for, on top of what the mount has: for itself, then for everything below.
pub(super) fn change(
    calls: &dyn Syscall,
    tree: BorrowedFd<'_>,
    options: &Options,
) -> io::Result<()> {
    for (set, clear, recursive) in [
        (options.set, options.clear, false),
        (options.set_recursive, options.clear_recursive, true),
    ] {
        if (set, clear) != (0, 0) {
            let change = MountAttr {
                set,
                clear,
                ..MountAttr::default()
            };
            calls.mount_setattr(tree, &change, recursive)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
