//! Finding and making paths inside a container's root, always by descriptor, so that nothing in an image leads outside.

use crate::sys::{self, Syscall, file};
use rustix::io::Errno;
use shoal_protocol::Failure;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// Most dangling links that one path may lead through, as the kernel's own limit.
const LINKS_MAX: u32 = 40;

/// Kind of a mount point.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Directory,
    File,
}

/// The components of an absolute path; `..` and NUL are refused rather than interpreted.
pub fn components(doing: &str, path: &str) -> Result<Vec<String>, Failure> {
    let refuse = |why: &str| Err(Failure::invalid(doing, format!("path {path:?} {why}")));
    if !path.starts_with('/') {
        return refuse("is not absolute; begin it with /");
    }
    if path.contains('\0') {
        return refuse("holds a NUL byte");
    }
    if named(path).any(|part| part == "..") {
        return refuse("holds `..`; write the path it means");
    }
    Ok(named(path).map(str::to_owned).collect())
}

/// The components that say where a path leads.
fn named(path: &str) -> impl Iterator<Item = &str> {
    path.split('/')
        .filter(|part| !part.is_empty() && *part != ".")
}

/// The components of a path as seen from `/`, with `.` and `..` taken for what they mean there; links are not looked at.
pub fn clean(path: &str) -> Vec<String> {
    behind_link(&[], path)
}

/// A directory, and the calls by which it is read and changed. Every path is followed inside it only.
#[derive(Clone, Copy)]
pub struct Dir<'a> {
    pub calls: &'a dyn Syscall,
    pub fd: BorrowedFd<'a>,
}

impl Dir<'_> {
    /// Opens what is there (O_PATH). None when nothing is.
    pub fn find(self, parts: &[String]) -> io::Result<Option<OwnedFd>> {
        let path = relative(parts);
        match self
            .calls
            .openat2(self.fd, &path, libc::O_PATH, file::IN_ROOT)
        {
            Ok(fd) => Ok(Some(fd)),
            Err(error) if sys::is(&error, libc::ENOENT) || sys::is(&error, libc::ENOTDIR) => {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Opens a mount point (O_PATH), making it and the directories above it (0755, root's) where they are missing.
    /// A link that leads to nothing (images have them at /etc/resolv.conf) is followed inside and its target made.
    pub fn make(self, parts: &[String], kind: Kind) -> io::Result<OwnedFd> {
        self.make_or_find(parts, kind).map(|(made, _)| made)
    }

    /// As `make`; the second is whether it was there before.
    pub fn make_or_find(self, parts: &[String], kind: Kind) -> io::Result<(OwnedFd, bool)> {
        self.make_through(parts, kind, LINKS_MAX)
    }

    /// As `make_or_find`, but a link at the last component is itself the mount point.
    pub fn make_nofollow(self, parts: &[String], kind: Kind) -> io::Result<(OwnedFd, bool)> {
        let (name, above) = parts.split_last().ok_or(Errno::NOENT)?;
        let parent = self.make(above, Kind::Directory)?;
        let flags = libc::O_PATH | libc::O_NOFOLLOW;
        match self.calls.openat(parent.as_fd(), name, flags, 0) {
            Err(error) if sys::is(&error, libc::ENOENT) => self
                .make_at(parent.as_fd(), name, kind)
                .map(|made| (made, false)),
            found => found.map(|found| (found, true)),
        }
    }

    fn make_through(self, parts: &[String], kind: Kind, links: u32) -> io::Result<(OwnedFd, bool)> {
        if let Some(found) = self.find(parts)? {
            return Ok((found, true));
        }
        let (name, above) = parts.split_last().ok_or(Errno::NOENT)?;
        let (parent, _) = self.make_through(above, Kind::Directory, links)?;
        let made = match self.make_at(parent.as_fd(), name, kind) {
            Err(error) if sys::is(&error, libc::EEXIST) => {
                let links = links.checked_sub(1).ok_or(Errno::LOOP)?;
                let target = self.calls.readlinkat(parent.as_fd(), name)?;
                self.make_through(&behind_link(above, &target), kind, links)?
                    .0
            }
            other => other?,
        };
        Ok((made, false))
    }

    fn make_at(self, parent: BorrowedFd<'_>, name: &str, kind: Kind) -> io::Result<OwnedFd> {
        let opened = libc::O_PATH | libc::O_NOFOLLOW;
        match kind {
            Kind::Directory => {
                self.calls.mkdirat(parent, name, 0o755)?;
                self.calls
                    .openat(parent, name, opened | libc::O_DIRECTORY, 0)
            }
            Kind::File => {
                let flags = libc::O_CREAT | libc::O_EXCL | libc::O_NOFOLLOW | libc::O_WRONLY;
                drop(self.calls.openat(parent, name, flags, 0o755)?);
                self.calls.openat(parent, name, opened, 0)
            }
        }
    }

    /// Like `make` for a directory, but no component may be a symlink: for the places whose identity matters (/proc, /sys, /dev).
    pub fn make_real_directory(self, parts: &[String]) -> io::Result<OwnedFd> {
        let open = || {
            let resolve = libc::RESOLVE_BENEATH | file::NO_SYMLINKS;
            let flags = libc::O_PATH | libc::O_DIRECTORY;
            self.calls
                .openat2(self.fd, &relative(parts), flags, resolve)
        };
        match (open(), parts.split_last()) {
            (Err(error), Some((name, above))) if sys::is(&error, libc::ENOENT) => {
                let parent = self.make_real_directory(above)?;
                self.calls.mkdirat(parent.as_fd(), name, 0o755)?;
                open()
            }
            (opened, _) => opened,
        }
    }
}

/// Where a link in `above` leads, never over the root: every lookup of the result is again confined to it.
fn behind_link(above: &[String], target: &str) -> Vec<String> {
    let mut parts = if target.starts_with('/') {
        Vec::new()
    } else {
        above.to_vec()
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
