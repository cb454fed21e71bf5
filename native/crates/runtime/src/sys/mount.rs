//! The system call that changes mounts, which rustix lacks.

use super::check;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};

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

/// mount_setattr(2) of the mount at an open file, and everything below when `recursive`.
pub fn mount_setattr(
    of: BorrowedFd<'_>,
    change: &MountAttr<'_>,
    recursive: bool,
) -> io::Result<()> {
    let owners = change
        .owners
        .map(|fd| {
            u64::try_from(fd.as_raw_fd()).map_err(|_| io::Error::from_raw_os_error(libc::EBADF))
        })
        .transpose()?;
    let attributes = libc::mount_attr {
        attr_set: change.set
            | if owners.is_some() {
                libc::MOUNT_ATTR_IDMAP
            } else {
                0
            },
        attr_clr: change.clear,
        propagation: change.propagation,
        userns_fd: owners.unwrap_or(0),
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
