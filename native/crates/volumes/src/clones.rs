//! Clones files during a pause, on a file system with reflinks, so that they can be read after it.

use crate::limits::CLONES_MAX;
use crate::root::Root;
use rustix::fs::{self, Mode, OFlags};
use std::fs::File;

pub struct Clones<'a> {
    root: &'a Root,
    file_bytes_min: u64,
    count: usize,
    /// Writes to a cloned file need new space until its clone is closed.
    spare_bytes: u64,
}

impl<'a> Clones<'a> {
    pub fn new(root: &'a Root, file_bytes_min: u64) -> Self {
        let free_bytes = fs::fstatvfs(root).map_or(0, |stat| stat.f_bavail * stat.f_frsize);
        Self {
            root,
            file_bytes_min,
            count: 0,
            spare_bytes: free_bytes / 2,
        }
    }

    /// Returns `None` if the file is better read at once, or cannot be cloned. A clone has no name,
    /// so it disappears with this process.
    pub fn clone_file(&mut self, file: &File, size: u64) -> Option<File> {
        if size < self.file_bytes_min || size > self.spare_bytes || self.count >= CLONES_MAX {
            return None;
        }
        let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
        let clone = fs::openat(self.root, "..", flags, Mode::RUSR).ok()?;
        fs::ioctl_ficlone(&clone, file).ok()?;
        self.count += 1;
        self.spare_bytes -= size;
        Some(clone.into())
    }
}
