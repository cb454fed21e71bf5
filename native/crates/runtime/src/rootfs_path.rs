//! Resolves and creates paths inside a container's root. All operations use descriptors, so that
//! nothing in an image can redirect them outside the root.

use crate::sys::{self, Syscall, file};
use rustix::io::Errno;
use shoal_protocol::Failure;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// The maximum number of dangling symlinks to follow in one path. It matches the kernel's symlink
/// limit.
const LINKS_MAX: u32 = 40;

/// The file type of a mount point.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Directory,
    File,
}

/// Splits an absolute path into components. Rejects paths that contain `..` or NUL.
pub fn components(operation: &str, path: &str) -> Result<Vec<String>, Failure> {
    let refuse = |reason: &str| {
        Err(Failure::invalid(
            operation,
            format!("path {path:?} {reason}"),
        ))
    };
    if !path.starts_with('/') {
        return refuse("is not absolute; it must start with /");
    }
    if path.contains('\0') {
        return refuse("contains a NUL byte");
    }
    if path_components(path).any(|part| part == "..") {
        return refuse("contains `..`; specify the resolved path");
    }
    Ok(path_components(path).map(str::to_owned).collect())
}

/// Returns the components of a path, skipping empty ones and `.`.
fn path_components(path: &str) -> impl Iterator<Item = &str> {
    path.split('/')
        .filter(|part| !part.is_empty() && *part != ".")
}

/// Splits a path into components relative to `/`, resolving `.` and `..` lexically. Symlinks are
/// not considered.
pub fn clean(path: &str) -> Vec<String> {
    resolve_link_target(&[], path)
}

/// A directory and the system call interface for accessing it. Path resolution never leaves the
/// directory.
#[derive(Clone, Copy)]
pub struct Dir<'a> {
    pub calls: &'a dyn Syscall,
    pub fd: BorrowedFd<'a>,
}

impl Dir<'_> {
    /// Opens a path with O_PATH. Returns `None` if it does not exist.
    pub fn find(self, parts: &[String]) -> io::Result<Option<OwnedFd>> {
        let path = relative(parts);
        match self
            .calls
            .openat2(self.fd, &path, libc::O_PATH, file::IN_ROOT)
        {
            Ok(fd) => Ok(Some(fd)),
            Err(error)
                if sys::has_errno(&error, libc::ENOENT)
                    || sys::has_errno(&error, libc::ENOTDIR) =>
            {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Opens a mount point with O_PATH, creating it and any missing parents (mode 0755, or 0644
    /// for a file, and owned by root). A dangling symlink, as images often have at
    /// /etc/resolv.conf, is resolved inside the root and its target is created.
    pub fn make(self, parts: &[String], kind: Kind) -> io::Result<OwnedFd> {
        self.make_or_find(parts, kind).map(|(created, _)| created)
    }

    /// Like `make`, but also returns whether the path already existed.
    pub fn make_or_find(self, parts: &[String], kind: Kind) -> io::Result<(OwnedFd, bool)> {
        self.make_following_links(parts, kind, LINKS_MAX)
    }

    /// Like `make_or_find`, but a symlink in the last component is not followed and becomes the
    /// mount point itself.
    pub fn make_nofollow(self, parts: &[String], kind: Kind) -> io::Result<(OwnedFd, bool)> {
        let (name, parents) = parts.split_last().ok_or(Errno::NOENT)?;
        let parent = self.make(parents, Kind::Directory)?;
        let flags = libc::O_PATH | libc::O_NOFOLLOW;
        match self.calls.openat(parent.as_fd(), name, flags, 0) {
            Err(error) if sys::has_errno(&error, libc::ENOENT) => self
                .make_at(parent.as_fd(), name, kind)
                .map(|created| (created, false)),
            found => found.map(|found| (found, true)),
        }
    }

    fn make_following_links(
        self,
        parts: &[String],
        kind: Kind,
        links_left: u32,
    ) -> io::Result<(OwnedFd, bool)> {
        if let Some(found) = self.find(parts)? {
            return Ok((found, true));
        }
        let (name, parents) = parts.split_last().ok_or(Errno::NOENT)?;
        let (parent, _) = self.make_following_links(parents, Kind::Directory, links_left)?;
        let created = match self.make_at(parent.as_fd(), name, kind) {
            Err(error) if sys::has_errno(&error, libc::EEXIST) => {
                let links_left = links_left.checked_sub(1).ok_or(Errno::LOOP)?;
                let target = self.calls.readlinkat(parent.as_fd(), name)?;
                self.make_following_links(&resolve_link_target(parents, &target), kind, links_left)?
                    .0
            }
            other => other?,
        };
        Ok((created, false))
    }

    fn make_at(self, parent: BorrowedFd<'_>, name: &str, kind: Kind) -> io::Result<OwnedFd> {
        let open_flags = libc::O_PATH | libc::O_NOFOLLOW;
        match kind {
            Kind::Directory => {
                self.calls.mkdirat(parent, name, 0o755)?;
                self.calls
                    .openat(parent, name, open_flags | libc::O_DIRECTORY, 0)
            }
            Kind::File => {
                let flags = libc::O_CREAT | libc::O_EXCL | libc::O_NOFOLLOW | libc::O_WRONLY;
                drop(self.calls.openat(parent, name, flags, 0o644)?);
                self.calls.openat(parent, name, open_flags, 0)
            }
        }
    }

    /// Like `make` for a directory, but no component may be a symlink. This is for trusted
    /// directories such as /proc, /sys and /dev.
    pub fn make_real_directory(self, parts: &[String]) -> io::Result<OwnedFd> {
        let open = || {
            let resolve = libc::RESOLVE_BENEATH | file::NO_SYMLINKS;
            let flags = libc::O_PATH | libc::O_DIRECTORY;
            self.calls
                .openat2(self.fd, &relative(parts), flags, resolve)
        };
        match (open(), parts.split_last()) {
            (Err(error), Some((name, parents))) if sys::has_errno(&error, libc::ENOENT) => {
                let parent = self.make_real_directory(parents)?;
                self.calls.mkdirat(parent.as_fd(), name, 0o755)?;
                open()
            }
            (opened, _) => opened,
        }
    }
}

/// Lexically resolves the target of a symlink in the directory `parents`. The result never escapes
/// the root, and later lookups are confined to the root as well.
fn resolve_link_target(parents: &[String], target: &str) -> Vec<String> {
    let mut parts = if target.starts_with('/') {
        Vec::new()
    } else {
        parents.to_vec()
    };
    for part in target.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop();
            }
            name => parts.push(name.to_owned()),
        }
    }
    parts
}

fn relative(parts: &[String]) -> String {
    if parts.is_empty() {
        ".".to_owned()
    } else {
        parts.join("/")
    }
}

#[cfg(test)]
mod tests;
