//! Visits the entries of a volume. Each one is opened relative to its parent and without following
//! symbolic links, so that a container cannot direct the walk to the host's files.

use rustix::fs::{self, AtFlags, Dir, FileType, Mode, OFlags, Stat};
use rustix::io::Errno;
use std::ffi::{CStr, OsStr};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// The maximum depth of directories. Each level uses a stack frame and a file descriptor.
const DEPTH_MAX: usize = 2048;
const DIRECTORY_FLAGS: OFlags = OFlags::DIRECTORY.union(OFlags::CLOEXEC);

pub struct Entry<'a> {
    pub parent: BorrowedFd<'a>,
    pub name: &'a CStr,
    /// The path from the root of the walk, which itself is `.`.
    pub path: &'a Path,
    pub kind: FileType,
    pub stat: Stat,
}

type Visitor<'a> = dyn FnMut(&Entry) -> io::Result<()> + 'a;

pub fn open_root(root: &Path) -> io::Result<OwnedFd> {
    fs::open(root, DIRECTORY_FLAGS, Mode::empty()).map_err(|error| at_path(root, error.into()))
}

/// Visits a directory after its entries, and the root last. Entries that vanish are skipped.
pub fn walk(root: &Path, visit: &mut Visitor) -> io::Result<()> {
    walk_entry(open_root(root)?.as_fd(), c".", Path::new("."), 0, visit)
}

fn walk_entry(
    parent: BorrowedFd,
    name: &CStr,
    path: &Path,
    depth: usize,
    visit: &mut Visitor,
) -> io::Result<()> {
    let stat = match fs::statat(parent, name, AtFlags::SYMLINK_NOFOLLOW) {
        Err(Errno::NOENT) => return Ok(()),
        result => result.map_err(|error| at_path(path, error.into()))?,
    };
    let kind = FileType::from_raw_mode(stat.st_mode);
    if kind == FileType::Directory {
        let flags = DIRECTORY_FLAGS | OFlags::NOFOLLOW;
        let directory = match fs::openat(parent, name, flags, Mode::empty()) {
            Err(Errno::NOENT) => return Ok(()),
            result => result.map_err(|error| at_path(path, error.into()))?,
        };
        walk_children(Dir::new(directory)?, path, depth + 1, visit)?;
    }
    let entry = Entry {
        parent,
        name,
        path,
        kind,
        stat,
    };
    visit(&entry).map_err(|error| at_path(path, error))
}

fn walk_children(
    mut directory: Dir,
    path: &Path,
    depth: usize,
    visit: &mut Visitor,
) -> io::Result<()> {
    if depth > DEPTH_MAX {
        let reason = format!("directories are nested more than {DEPTH_MAX} levels deep");
        return Err(io::Error::other(reason));
    }
    while let Some(child) = directory.read() {
        let child = child.map_err(|error| at_path(path, error.into()))?;
        let name = child.file_name();
        if name != c"." && name != c".." {
            let child_path = path.join(OsStr::from_bytes(name.to_bytes()));
            walk_entry(directory.fd()?, name, &child_path, depth, visit)?;
        }
    }
    Ok(())
}

fn at_path(path: &Path, error: io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
