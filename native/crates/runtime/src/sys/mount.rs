//! A wrapper for mount_setattr(2), which rustix lacks.

use super::check;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};

/// The nosuid, nodev and noexec mount attributes.
pub const NOSUID_NODEV_NOEXEC: u64 =
    libc::MOUNT_ATTR_NOSUID | libc::MOUNT_ATTR_NODEV | libc::MOUNT_ATTR_NOEXEC;

/// The changes that mount_setattr(2) applies. Fields that are 0 or `None` change nothing.
#[derive(Debug, Clone, Copy, Default)]
pub struct MountAttr<'a> {
    /// The `MOUNT_ATTR_*` flags to set and to clear.
    pub set: u64,
    pub clear: u64,
    /// One of `MS_SHARED`, `MS_SLAVE`, `MS_PRIVATE` and `MS_UNBINDABLE`.
    pub propagation: u64,
    /// The user namespace that provides the ID mapping for an ID-mapped mount.
    pub id_mapping: Option<BorrowedFd<'a>>,
}

impl<'a> MountAttr<'a> {
    pub const READ_ONLY: Self = Self {
        set: libc::MOUNT_ATTR_RDONLY,
        ..Self::propagation(0)
    };

    /// Creates a change that only applies the ID mapping of a user namespace.
    pub const fn mapped(id_mapping: BorrowedFd<'a>) -> Self {
        Self {
            id_mapping: Some(id_mapping),
            ..Self::propagation(0)
        }
    }

    /// Creates a change that sets only the propagation type.
    pub const fn propagation(propagation: u64) -> Self {
        Self {
            set: 0,
            clear: 0,
            propagation,
            id_mapping: None,
        }
    }
}

/// Calls mount_setattr(2) on the mount at `fd`, and on its submounts if `recursive` is set.
pub fn mount_setattr(
    fd: BorrowedFd<'_>,
    change: &MountAttr<'_>,
    recursive: bool,
) -> io::Result<()> {
    let id_mapping = change.id_mapping.map(|fd| fd.as_raw_fd().cast_unsigned());
    let attributes = libc::mount_attr {
        attr_set: change.set | id_mapping.map_or(0, |_| libc::MOUNT_ATTR_IDMAP),
        attr_clr: change.clear,
        propagation: change.propagation,
        userns_fd: id_mapping.unwrap_or(0).into(),
    };
    let flags = libc::AT_EMPTY_PATH | if recursive { libc::AT_RECURSIVE } else { 0 };
    // SAFETY: the struct outlives the call and is passed with its size.
    check(unsafe {
        libc::syscall(
            libc::SYS_mount_setattr,
            fd.as_raw_fd(),
            c"".as_ptr(),
            flags,
            &raw const attributes,
            size_of::<libc::mount_attr>(),
        )
    })
    .map(drop)
}
