//! Opens and caches the parent directories of archive entries. The kernel resolves each path with
//! the tree as its root, and missing directories are created.

use crate::limits::DEPTH_MAX;
use crate::tar::Entry;
use crate::{Escaped, LayerError, sys};
use std::collections::VecDeque;
use std::fs;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::rc::Rc;

/// The mode of a parent directory that has no entry of its own in the archive.
pub const IMPLIED_MODE: u32 = 0o755;
/// The maximum number of cached directories. A few suffice, because the entries of a directory are
/// usually adjacent.
const OPEN_PARENTS_MAX: usize = 16;

/// The root of the tree and the most recently used parent directories.
pub struct DirCache {
    root: OwnedFd,
    /// Open directories by path, most recently used first.
    open: VecDeque<(Vec<u8>, Rc<OwnedFd>)>,
    /// The length of the root's path, as the kernel reports it.
    root_path_bytes: Option<usize>,
}

impl DirCache {
    pub fn new(root: OwnedFd) -> Self {
        Self {
            root,
            open: VecDeque::new(),
            root_path_bytes: None,
        }
    }

    pub fn root(&self) -> BorrowedFd<'_> {
        self.root.as_fd()
    }

    /// Empties the cache. Call it after removing a name through which a cached path may have been
    /// resolved.
    pub fn clear(&mut self) {
        self.open.clear();
    }

    /// Opens the parent directory of an entry, creating any missing components.
    pub fn open_parent(
        &mut self,
        entry: &Entry,
        parent_parts: &[&[u8]],
    ) -> Result<Rc<OwnedFd>, LayerError> {
        let path = parent_parts.join(&b'/');
        if let Some(index) = self.open.iter().position(|(cached, _)| *cached == path) {
            if index > 0
                && let Some(cached) = self.open.remove(index)
            {
                self.open.push_front(cached);
            }
            return Ok(Rc::clone(&self.open[0].1));
        }
        let opened =
            self.open_or_create(parent_parts)
                .map_err(|error| match error.raw_os_error() {
                    Some(libc::ENOTDIR | libc::ELOOP | libc::EEXIST) => {
                        LayerError::Invalid(format!(
                            "entry {}: its parent is not a directory",
                            Escaped(&entry.path)
                        ))
                    }
                    _ => write_error(entry, error),
                })?;
        self.check_depth(entry, opened.as_fd())?;
        let opened = Rc::new(opened);
        self.open.truncate(OPEN_PARENTS_MAX - 1);
        self.open.push_front((path, Rc::clone(&opened)));
        Ok(opened)
    }

    fn open_or_create(&self, parts: &[&[u8]]) -> io::Result<OwnedFd> {
        let open = |parts: &[&[u8]]| {
            sys::open_in_root(
                self.root.as_fd(),
                &parts.join(&b'/'),
                libc::O_RDONLY | libc::O_DIRECTORY,
            )
        };
        // Find the longest prefix that exists. A dangling symlink counts as missing, and creating a
        // directory in its place then fails.
        let mut existing = parts.len();
        let mut opened = loop {
            match open(&parts[..existing]) {
                Err(error) if error.raw_os_error() == Some(libc::ENOENT) && existing > 0 => {
                    existing -= 1
                }
                other => break other?,
            }
        };
        for count in existing..parts.len() {
            sys::make_directory(opened.as_fd(), parts[count], IMPLIED_MODE)?;
            // Set the mode explicitly, to override the umask.
            sys::set_mode(opened.as_fd(), parts[count], IMPLIED_MODE)?;
            opened = open(&parts[..=count])?;
        }
        Ok(opened)
    }

    /// Enforces the depth limit on the directory's real path, because symlinks can make it deeper
    /// than the entry's path.
    fn check_depth(&mut self, entry: &Entry, directory: BorrowedFd<'_>) -> Result<(), LayerError> {
        let too_deep = || {
            LayerError::Invalid(format!(
                "entry {} is more than {DEPTH_MAX} directories deep",
                Escaped(&entry.path[..entry.path.len().min(64)])
            ))
        };
        let real_path =
            |fd: BorrowedFd<'_>| fs::read_link(format!("/proc/thread-self/fd/{}", fd.as_raw_fd()));
        let root_bytes = match self.root_path_bytes {
            Some(bytes) => bytes,
            None => {
                let bytes = real_path(self.root.as_fd())
                    .map_err(|error| write_error(entry, error))?
                    .as_os_str()
                    .len();
                *self.root_path_bytes.insert(bytes)
            }
        };
        match real_path(directory) {
            Ok(path) => {
                let relative_path = path.as_os_str().as_bytes().get(root_bytes..).unwrap_or(&[]);
                if relative_path.iter().filter(|byte| **byte == b'/').count() > DEPTH_MAX {
                    Err(too_deep())
                } else {
                    Ok(())
                }
            }
            Err(error) if error.raw_os_error() == Some(libc::ENAMETOOLONG) => Err(too_deep()),
            Err(error) => Err(write_error(entry, error)),
        }
    }
}

pub fn write_error(entry: &Entry, error: io::Error) -> LayerError {
    LayerError::Write(format!("writing entry {}", Escaped(&entry.path)), error)
}
