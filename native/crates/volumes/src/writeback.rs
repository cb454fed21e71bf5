//! Writes the cached pages of a file to its disk.

use rustix::fs::{fremovexattr, fstatfs, syncfs};
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd};

const RAMFS_MAGIC: libc::c_long = 0x8584_58f6;

/// How a file system can be made to record writes through mmap.
///
/// Only the first write to a clean page changes the ctime. After the pages of a file have been
/// written back, the next write therefore changes it again.
#[derive(Clone, Copy)]
pub enum Writeback {
    /// The pages can be written without a commit of the journal, which is free for a clean file.
    Pages,
    /// Any other file system, which may keep the pages in another file.
    Sync,
    /// Pages in memory never become clean.
    Never,
}

impl Writeback {
    pub fn of(directory: impl AsFd) -> io::Result<Self> {
        Ok(match fstatfs(directory)?.f_type {
            libc::EXT4_SUPER_MAGIC | libc::XFS_SUPER_MAGIC | libc::BTRFS_SUPER_MAGIC => Self::Pages,
            libc::TMPFS_MAGIC | RAMFS_MAGIC => Self::Never,
            _ => Self::Sync,
        })
    }

    /// Makes the ctimes show all writes so far. ZFS, for example, sets them only when it writes a page.
    pub fn update_times(self, directory: impl AsFd) -> io::Result<()> {
        match self {
            Self::Sync => Ok(syncfs(directory)?),
            Self::Pages | Self::Never => Ok(()),
        }
    }

    /// Returns true if every later write to the file changes its ctime.
    pub fn clean(self, file: &File) -> io::Result<bool> {
        wait_for_writes(file);
        match self {
            Self::Pages => sync_range(
                file,
                libc::SYNC_FILE_RANGE_WAIT_BEFORE
                    | libc::SYNC_FILE_RANGE_WRITE
                    | libc::SYNC_FILE_RANGE_WAIT_AFTER,
            )?,
            Self::Sync => file.sync_data()?,
            Self::Never => return Ok(false),
        }
        Ok(true)
    }
}

/// Starts writing the changed pages of a file, so that a later flush has less to wait for.
pub fn start(file: &File) -> io::Result<()> {
    sync_range(file, libc::SYNC_FILE_RANGE_WRITE)
}

/// Waits for the write calls that are in progress, which set the ctime only when they began.
///
/// Such a call holds the lock of the inode. The kernel takes that lock to remove an attribute, and
/// only then refuses a name that has no valid namespace, so nothing is changed.
fn wait_for_writes(file: &File) {
    let _ = fremovexattr(file, "no-namespace");
}

fn sync_range(file: &File, flags: libc::c_uint) -> io::Result<()> {
    // SAFETY: the call takes no pointers, and `file` keeps the descriptor open.
    match unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, flags) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
