//! Walks layer directories in a deterministic order, parents first, either as a merged tree or as
//! the changes of a single layer.
//!
//! Every step uses a directory descriptor and never follows symlinks, so a process that is still
//! writing to the tree cannot redirect the walk outside it.

use crate::limits::{DEPTH_MAX, PATH_BYTES_MAX};
use crate::{Escaped, LayerError, sys};
use rustix::fs::Stat;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

const OPAQUE: &[u8] = b"trusted.overlay.opaque";
/// With these attributes, overlayfs takes part of a file or directory from another location, so the
/// layer is not self-contained.
const INDIRECTION_XATTRS: [&[u8]; 2] = [b"trusted.overlay.redirect", b"trusted.overlay.metacopy"];

/// What the walk finds at a path.
pub enum WalkItem<'a> {
    /// A file or directory. If several layers have the directory, this is the topmost one.
    Entry {
        parent: BorrowedFd<'a>,
        name: &'a [u8],
        status: Stat,
    },
    /// A whiteout, which hides the path in the lower layers.
    Whiteout,
    /// An opaque directory, which hides its contents in the lower layers.
    Opaque,
}

/// The callback for each result. Paths have no leading `/`, and the root's path is empty.
pub type Visit<'a> = dyn FnMut(&[u8], WalkItem<'_>) -> Result<(), LayerError> + 'a;

/// Walks a stack of directories, ordered topmost first. With `as_diff`, whiteouts and opaque
/// markers are visited too. The directories listed in `skipped_dirs` are visited without their
/// contents.
pub fn walk(
    layers: Vec<OwnedFd>,
    as_diff: bool,
    skipped_dirs: &[String],
    visit: &mut Visit<'_>,
) -> Result<(), LayerError> {
    let Some(top) = layers.first() else {
        return Err(LayerError::Invalid("there is no layer".into()));
    };
    let map_error = |error| LayerError::Write("reading the root".into(), error);
    let status = sys::status(top.as_fd(), b".")
        .map_err(map_error)?
        .ok_or_else(|| map_error(io::Error::from_raw_os_error(libc::ENOENT)))?;
    let root = WalkItem::Entry {
        parent: top.as_fd(),
        name: b".",
        status,
    };
    visit(b"", root)?;
    let mut walker = Walker {
        as_diff,
        skipped_dirs,
        path: Vec::new(),
        visit,
    };
    walker.directory(&layers, 0)
}

struct Walker<'a, 'b> {
    as_diff: bool,
    skipped_dirs: &'a [String],
    path: Vec<u8>,
    visit: &'a mut Visit<'b>,
}

impl Walker<'_, '_> {
    fn directory(&mut self, layers: &[OwnedFd], depth: usize) -> Result<(), LayerError> {
        if depth > DEPTH_MAX {
            return Err(LayerError::Invalid(format!(
                "{}… is more than {DEPTH_MAX} directories deep, the limit of one layer",
                Escaped(&self.path[..self.path.len().min(64)])
            )));
        }
        // Map each name to the topmost layer that contains it.
        let mut names: BTreeMap<Vec<u8>, usize> = BTreeMap::new();
        for (index, layer) in layers.iter().enumerate() {
            for name in read_names(layer).map_err(|error| self.read_error(error))? {
                names.entry(name).or_insert(index);
            }
        }
        let parent_len = self.path.len();
        for (name, index) in names {
            if parent_len > 0 {
                self.path.push(b'/');
            }
            self.path.extend_from_slice(&name);
            if self.path.len() > PATH_BYTES_MAX {
                return Err(LayerError::Invalid(format!(
                    "{}… is longer than {PATH_BYTES_MAX} bytes",
                    Escaped(&self.path[..64])
                )));
            }
            self.visit_name(&layers[index..], &name, depth)?;
            self.path.truncate(parent_len);
        }
        Ok(())
    }

    /// Visits a name that exists in the first of `layers`.
    fn visit_name(
        &mut self,
        layers: &[OwnedFd],
        name: &[u8],
        depth: usize,
    ) -> Result<(), LayerError> {
        let top = layers[0].as_fd();
        // Skip an entry that was removed after the directory was listed.
        let Some(status) = sys::status(top, name).map_err(|error| self.read_error(error))? else {
            return Ok(());
        };
        if is_whiteout(&status) {
            return if self.as_diff {
                (self.visit)(&self.path, WalkItem::Whiteout)
            } else {
                Ok(())
            };
        }
        self.check_self_contained(top, name, &status)?;
        let found = WalkItem::Entry {
            parent: top,
            name,
            status,
        };
        (self.visit)(&self.path, found)?;
        let is_skipped = self
            .skipped_dirs
            .iter()
            .any(|path| path.as_bytes() == self.path);
        if status.st_mode & libc::S_IFMT != libc::S_IFDIR || is_skipped {
            return Ok(());
        }
        let mut merged = Vec::new();
        for layer in layers {
            let Some(status) =
                sys::status(layer.as_fd(), name).map_err(|error| self.read_error(error))?
            else {
                continue;
            };
            if status.st_mode & libc::S_IFMT != libc::S_IFDIR {
                break;
            }
            let opened = sys::open_child(layer.as_fd(), name, libc::O_DIRECTORY)
                .map_err(|error| self.read_error(error))?;
            let opaque = sys::xattr(opened.as_fd(), b".", OPAQUE)
                .map_err(|error| self.read_error(error))?
                .is_some_and(|value| value == b"y");
            if merged.is_empty() && opaque && self.as_diff {
                (self.visit)(&self.path, WalkItem::Opaque)?;
            }
            merged.push(opened);
            if opaque {
                break;
            }
        }
        self.directory(&merged, depth + 1)
    }

    fn check_self_contained(
        &self,
        parent: BorrowedFd<'_>,
        name: &[u8],
        status: &Stat,
    ) -> Result<(), LayerError> {
        if !matches!(status.st_mode & libc::S_IFMT, libc::S_IFDIR | libc::S_IFREG) {
            return Ok(());
        }
        for key in INDIRECTION_XATTRS {
            if sys::xattr(parent, name, key)
                .map_err(|error| self.read_error(error))?
                .is_some()
            {
                return Err(LayerError::Invalid(format!(
                    "{} has the attribute {}: part of it is stored elsewhere, because overlayfs was mounted with redirect_dir or metacopy",
                    Escaped(&self.path),
                    Escaped(key)
                )));
            }
        }
        Ok(())
    }

    fn read_error(&self, error: io::Error) -> LayerError {
        read_error(&self.path, error)
    }
}

pub fn read_error(path: &[u8], error: io::Error) -> LayerError {
    LayerError::Write(format!("reading {}", Escaped(path)), error)
}

pub fn is_whiteout(status: &Stat) -> bool {
    status.st_mode & libc::S_IFMT == libc::S_IFCHR && status.st_rdev == 0
}

fn read_names(directory: &OwnedFd) -> io::Result<Vec<Vec<u8>>> {
    // The /proc link resolves to exactly this directory.
    let path = format!("/proc/thread-self/fd/{}", directory.as_raw_fd());
    fs::read_dir(Path::new(&path))?
        .map(|entry| entry.map(|entry| entry.file_name().as_bytes().to_vec()))
        .collect()
}
