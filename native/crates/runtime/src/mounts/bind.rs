//! Bind mounts. The source mount is cloned and configured before it is attached in the container.

use super::{Mounter, PlannedMount, mount_failure};
use crate::mount_options::Options;
use crate::rootfs_path::Kind;
use crate::sys::{self, MountAttr, Syscall};
use crate::sysctl::PROC_SUPER_MAGIC;
use rustix::io::Errno;
use shoal_protocol::{Failure, FailureCode};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

impl Mounter<'_> {
    /// Bind-mounts the source, or the tree that was prepared for it, onto the destination.
    pub(super) fn bind(
        &mut self,
        planned: &PlannedMount,
        prepared: Option<OwnedFd>,
    ) -> Result<(), Failure> {
        let operation = || describe_bind(planned);
        let to_failure = |error| mount_failure(operation(), &error);
        let options = &planned.options;
        let is_from_host_namespace = prepared.is_some();
        let tree = match prepared {
            Some(tree) => tree,
            None => {
                let source = open_source(self.calls, planned)?;
                if options.copy_symlink && self.copy_symlink(planned, source.as_fd())? {
                    return Ok(());
                }
                self.calls
                    .open_tree(source.as_fd(), options.recursive)
                    .map_err(to_failure)?
            }
        };
        let source = self.calls.stat(tree.as_fd()).map_err(to_failure)?;
        if planned.destination == ["proc"] {
            let kind = self.calls.file_system(tree.as_fd());
            if kind.map_err(|error| mount_failure(operation(), &error))? != PROC_SUPER_MAGIC {
                return Err(Failure::invalid(
                    operation(),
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
        let attempt = || -> io::Result<()> {
            if is_from_host_namespace && options.propagation.is_empty() {
                // The tree was created in the host's mount namespace, so it would otherwise
                // propagate the container's mounts to the host.
                let private = MountAttr::propagation(libc::MS_PRIVATE);
                self.calls.mount_setattr(tree.as_fd(), &private, true)?;
            }
            self.change_bind(tree.as_fd(), options)?;
            self.attach_tree(tree.as_fd(), target.fd.as_fd(), options)
        };
        attempt().map_err(|error| {
            if sys::has_errno(&error, libc::EPERM) && options.has_attributes() {
                return locked_attribute_failure(planned);
            }
            let is_type_mismatch = self
                .calls
                .stat(target.fd.as_fd())
                .is_ok_and(|target| target.is_dir() != source.is_dir());
            // move_mount(2) returns EINVAL for a file and directory mismatch, where mount(2)
            // returns ENOTDIR.
            let error = if is_type_mismatch && sys::has_errno(&error, libc::EINVAL) {
                io::Error::from_raw_os_error(libc::ENOTDIR)
            } else {
                error
            };
            mount_failure(operation(), &error)
        })
    }

    /// Sets the attributes of a bind mount. As in runc and crun, a bind that specifies any
    /// attribute gets exactly the specified ones, regardless of its source (`-v /read-only:/x:rw`).
    /// A bind that specifies none keeps the source's attributes.
    fn change_bind(&self, tree: BorrowedFd<'_>, options: &Options) -> io::Result<()> {
        let in_user_namespace = self.has_namespace(libc::CLONE_NEWUSER) && options.has_attributes();
        let before = if in_user_namespace {
            self.calls.mount_flags(tree)?
        } else {
            0
        };
        let exact_options = exact_attributes(options, in_user_namespace);
        match change(self.calls, tree, &exact_options) {
            // An enclosing user namespace may have locked attributes that were not specified. Retry
            // without clearing them.
            Err(error) if sys::has_errno(&error, libc::EPERM) => change(self.calls, tree, options),
            other => other,
        }?;
        // A tree that was opened outside the container has no locked attributes yet. It must not
        // become less restricted than it is on the host.
        if in_user_namespace && changes_locked_flags(before, self.calls.mount_flags(tree)?) {
            return Err(io::Error::from_raw_os_error(libc::EPERM));
        }
        Ok(())
    }

    /// If the source is a symlink, recreates it at the destination. Returns false if it is not a
    /// symlink.
    fn copy_symlink(
        &mut self,
        planned: &PlannedMount,
        source: BorrowedFd<'_>,
    ) -> Result<bool, Failure> {
        let operation = || format!("copying the symlink to {:?}", planned.mount.destination);
        let attempt = || -> io::Result<bool> {
            if !self.calls.stat(source)?.has_type(libc::S_IFLNK) {
                return Ok(false);
            }
            let link = self.calls.readlinkat(source, "")?;
            let (name, parents) = planned.destination.split_last().ok_or(Errno::INVAL)?;
            let parent = self.root.make(parents, Kind::Directory)?;
            match self.calls.symlinkat(&link, parent.as_fd(), name) {
                Err(error) if sys::has_errno(&error, libc::EEXIST) => {
                    let existing = self.calls.readlinkat(parent.as_fd(), name)?;
                    if existing == link {
                        Ok(true)
                    } else {
                        Err(error)
                    }
                }
                other => other.map(|()| true),
            }
        };
        attempt().map_err(|error| Failure::io(operation(), &error))
    }
}

/// Creates the detached tree for a bind mount in the caller's user namespace, ID-mapped through the
/// user namespace `id_mapping`. Returns `None` if the caller cannot create it, in which case the
/// container's init tries instead.
pub fn source_tree(
    calls: &dyn Syscall,
    planned: &PlannedMount,
    id_mapping: Option<BorrowedFd<'_>>,
) -> Result<Option<OwnedFd>, Failure> {
    let source = match open_source(calls, planned) {
        // An earlier mount under the container's root may provide the source.
        Err(failure) if id_mapping.is_none() && failure.code == FailureCode::Invalid => {
            return Ok(None);
        }
        other => other?,
    };
    let operation = || describe_bind(planned);
    let tree = match calls.open_tree(source.as_fd(), planned.options.recursive) {
        Err(error) if sys::has_errno(&error, libc::EPERM) && id_mapping.is_none() => {
            return Ok(None);
        }
        other => other.map_err(|error| mount_failure(operation(), &error))?,
    };
    if id_mapping.is_some() {
        let change = MountAttr {
            id_mapping,
            ..MountAttr::default()
        };
        let recursive = planned.options.idmap == Some(true);
        calls
            .mount_setattr(tree.as_fd(), &change, recursive)
            .map_err(|error| {
                let mut failure =
                    mount_failure(format!("{}, applying the ID mapping", operation()), &error);
                if sys::has_errno(&error, libc::EINVAL) {
                    failure.message = "its file system does not support idmapped mounts".into();
                }
                failure
            })?;
    }
    Ok(Some(tree))
}

/// Creates the detached tree for a bind mount, for a process that is about to leave the host's
/// mount namespace.
pub(crate) fn clone_source_tree(
    calls: &dyn Syscall,
    planned: &PlannedMount,
) -> Result<OwnedFd, Failure> {
    let source = open_source(calls, planned)?;
    calls
        .open_tree(source.as_fd(), planned.options.recursive)
        .map_err(|error| mount_failure(describe_bind(planned), &error))
}

fn describe_bind(planned: &PlannedMount) -> String {
    format!(
        "binding {:?} to {:?}",
        planned.mount.source, planned.mount.destination
    )
}

/// Opens the source of a bind mount on the host, with O_PATH.
pub(super) fn open_source(calls: &dyn Syscall, planned: &PlannedMount) -> Result<OwnedFd, Failure> {
    let source = &planned.mount.source;
    let options = &planned.options;
    let nofollow = if options.source_nofollow || options.copy_symlink {
        libc::O_NOFOLLOW
    } else {
        0
    };
    let opened = calls.open(source, libc::O_PATH | nofollow).and_then(|fd| {
        let is_plain_file =
            options.copy_symlink && !calls.stat(fd.as_fd())?.has_type(libc::S_IFLNK);
        if is_plain_file && !options.source_nofollow {
            // The source is not a symlink, so open it normally.
            return calls.open(source, libc::O_PATH);
        }
        Ok(fd)
    });
    opened.map_err(|error| {
        let operation = describe_bind(planned);
        if error.kind() == io::ErrorKind::NotFound {
            Failure::invalid(
                operation,
                format!("bind source path does not exist: {source}"),
            )
        } else {
            Failure::io(operation, &error)
        }
    })
}

/// The mount flags that a less privileged user namespace cannot clear, and the access time flags,
/// which it cannot change (mount_namespaces(7), "Restrictions on mount namespaces").
const LOCKED: u64 = libc::ST_RDONLY | libc::ST_NOSUID | libc::ST_NODEV | libc::ST_NOEXEC;
const LOCKED_ATIME: u64 = libc::ST_NOATIME | libc::ST_NODIRATIME | libc::ST_RELATIME;

/// Returns whether a change removed or altered a flag that the kernel would lock.
fn changes_locked_flags(before: u64, after: u64) -> bool {
    before & !after & LOCKED != 0 || (before ^ after) & LOCKED_ATIME != 0
}

/// Builds the error for a locked attribute, in runc's wording.
fn locked_attribute_failure(planned: &PlannedMount) -> Failure {
    Failure::invalid(
        format!(
            "unable to start container process: error during container init: error mounting {:?} to rootfs at {:?}",
            planned.mount.source, planned.mount.destination
        ),
        "operation not permitted: an attribute of the source mount cannot be cleared in a user namespace; remove the option that clears it",
    )
}

/// The attributes that a bind mount has only if they are specified.
const EXPLICIT_ATTRIBUTES: u64 = libc::MOUNT_ATTR_RDONLY
    | libc::MOUNT_ATTR_NOSUID
    | libc::MOUNT_ATTR_NODEV
    | libc::MOUNT_ATTR_NOEXEC
    | libc::MOUNT_ATTR_NOSYMFOLLOW;

const ATIME_MODES: u64 = libc::MOUNT_ATTR_NOATIME | libc::MOUNT_ATTR_STRICTATIME;

/// If the options specify any attribute, returns them with the unspecified attributes cleared. In a
/// user namespace, attributes that the kernel would lock are kept (mount_namespaces(7)).
fn exact_attributes(options: &Options, in_user_namespace: bool) -> Options {
    let (set, mut clear) = (options.set, options.clear);
    if options.has_attributes() {
        let clearable = if in_user_namespace {
            libc::MOUNT_ATTR_NOSYMFOLLOW
        } else {
            EXPLICIT_ATTRIBUTES
        };
        clear |= clearable & !set;
        let times = (
            clear & libc::MOUNT_ATTR__ATIME != 0,
            set & libc::MOUNT_ATTR_NODIRATIME != 0,
        );
        match times {
            // The access time mode is locked, and no other mode was requested.
            (false, false) if in_user_namespace && set & ATIME_MODES == 0 => {
                clear &= !libc::MOUNT_ATTR_NODIRATIME;
            }
            _ if in_user_namespace => {}
            // As with mount(2), `nodiratime` alone implies relatime, and an access time mode alone
            // also applies to directories.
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

/// Applies the requested attributes on top of the existing ones, first to the mount itself and then
/// recursively.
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
