//! Opens files below a directory that a container may be changing, or that another node describes.
//! No path follows a symlink, crosses a mount point or leaves the directory.

use crate::error::{Context, invalid_data};
use rustix::fs::{self, FileType, Mode, OFlags, ResolveFlags, Stat};
use rustix::io::Errno;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

pub struct Root(OwnedFd);

/// A file of any type. Opening it has no side effect, even for a device or a FIFO.
pub struct Handle {
    fd: OwnedFd,
    pub stat: Stat,
}

impl Root {
    pub fn open(path: &Path) -> io::Result<Self> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let opened = fs::open(path, flags, Mode::empty());
        Ok(Self(
            opened.context("opening", path.as_os_str().as_bytes())?,
        ))
    }

    pub fn directory(&self, path: &[u8]) -> Result<OwnedFd, Errno> {
        self.resolve(path, OFlags::RDONLY | OFlags::DIRECTORY)
    }

    pub fn handle(&self, path: &[u8]) -> Result<Handle, Errno> {
        let fd = self.resolve(path, OFlags::PATH | OFlags::NOFOLLOW)?;
        let stat = fs::fstat(&fd)?;
        Ok(Handle { fd, stat })
    }

    /// Returns the directory that contains `path`, and the name in it.
    pub fn parent<'a>(&self, path: &'a [u8]) -> io::Result<(OwnedFd, &'a [u8])> {
        let (parent, name) = split(path);
        if matches!(name, b"" | b"." | b"..") {
            return Err(invalid_data("a path has no file name"));
        }
        Ok((self.directory(parent)?, name))
    }

    fn resolve(&self, path: &[u8], flags: OFlags) -> Result<OwnedFd, Errno> {
        let path = if path.is_empty() { b"." } else { path };
        let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS | ResolveFlags::NO_XDEV;
        fs::openat2(
            &self.0,
            path,
            flags | OFlags::CLOEXEC,
            Mode::empty(),
            resolve,
        )
    }
}

impl AsFd for Root {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

impl Handle {
    pub fn file_type(&self) -> FileType {
        FileType::from_raw_mode(self.stat.st_mode)
    }

    /// Returns a path that leads to this file itself, also if it is a symlink.
    pub fn proc_path(&self) -> String {
        format!("/proc/self/fd/{}", self.fd.as_raw_fd())
    }

    /// Opens the content of a regular file.
    pub fn open(&self, access: OFlags) -> io::Result<File> {
        if self.file_type() != FileType::RegularFile {
            return Err(io::Error::other("it is not a regular file"));
        }
        let flags = access | OFlags::NOATIME | OFlags::CLOEXEC;
        Ok(fs::open(self.proc_path(), flags, Mode::empty())?.into())
    }
}

/// Returns true for the errors of a path that was removed or replaced after it was listed.
pub fn has_vanished(error: Errno) -> bool {
    matches!(error, Errno::NOENT | Errno::NOTDIR | Errno::LOOP)
}

/// Splits a path into its directory and its last name.
pub fn split(path: &[u8]) -> (&[u8], &[u8]) {
    match path.iter().rposition(|byte| *byte == b'/') {
        Some(slash) => (&path[..slash], &path[slash + 1..]),
        None => (b"", path),
    }
}
