//! The system call that changes mounts, which rustix lacks.

use super::check;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};

/// Attributes of a mount whose files give no privilege, open no device and do not run.
pub const INERT: u64 = libc::MOUNT_ATTR_NOSUID | libc::MOUNT_ATTR_NODEV | libc::MOUNT_ATTR_NOEXEC;

/// Changes of mount_setattr(2); 0 and None leave things as they are.
#[derive(Debug, Clone, Copy, Default)]
pub struct MountAttr<'a> {
    /// `MOUNT_ATTR_*` to set and to clear.
    pub set: u64,
    pub clear: u64,
    /// One of `MS_SHARED`, `MS_SLAVE`, `MS_PRIVATE` and `MS_UNBINDABLE`.
    pub propagation: u64,
    /// A user namespace by whose mapping the owners of files are seen.
    pub owners: Option<BorrowedFd<'a>>,
}

impl MountAttr<'_> {
    pub const READ_ONLY: Self = Self {
        set: libc::MOUNT_ATTR_RDONLY,
        ..Self::propagation(0)
    };

    /// A change of the propagation alone.
    pub const fn propagation(propagation: u64) -> Self {
        Self {
            set: 0,
            clear: 0,
            propagation,
            owners: None,
        }
    }
}

/// mount_setattr(2) of the mount at an open file, and everything below when `recursive`.
pub fn mount_setattr(
    of: BorrowedFd<'_>,
    change: &MountAttr<'_>,
    recursive: bool,
) -> io::Result<()> {
    let owners = change.owners.map(|fd| fd.as_raw_fd().cast_unsigned());
    let attributes = libc::mount_attr {
        attr_set: change.set | owners.map_or(0, |_| libc::MOUNT_ATTR_IDMAP),
        attr_clr: change.clear,
        propagation: change.propagation,
        userns_fd: owners.unwrap_or(0).into(),
    };
    let flags = libc::AT_EMPTY_PATH | if recursive { libc::AT_RECURSIVE } else { 0 };
    // SAFETY: the struct lives over the call and the size is its own.
    check(unsafe {
        libc::syscall(
            libc::SYS_mount_setattr,
            of.as_raw_fd(),
            c"".as_ptr(),
            flags,
            &raw const attributes,
            size_of::<libc::mount_attr>(),
        )
    })
    .map(drop)
}
