//! Clones a volume with reflinks, and preserves its owners, modes, times, extended attributes, hard
//! links and special files. It fails if a file cannot be cloned, and never copies data instead.

use super::file_times;
use super::walk::{Entry, walk};
use rustix::fs::{self, AtFlags, CWD, FileType, Gid, Mode, OFlags, Uid, XattrFlags};
use rustix::io::Errno;
use std::collections::HashMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// The kernel's limit for the value of an extended attribute, and for the list of their names.
const ATTRIBUTE_BYTES_MAX: usize = 64 * 1024;

/// Only this process may write to `target`, because its files are addressed by their paths.
pub fn clone_tree(source: &Path, target: &Path) -> io::Result<()> {
    std::fs::create_dir(target)?;
    let target = &target.canonicalize()?;
    let mut linked: HashMap<(u64, u64), PathBuf> = HashMap::new();
    let mut buffer = vec![0; 2 * ATTRIBUTE_BYTES_MAX];
    walk(source, &mut |entry| {
        let path: PathBuf = target.join(entry.path).components().collect();
        if entry.kind != FileType::Directory {
            create_directory(path.parent().unwrap_or(target))?;
            if entry.stat.st_nlink > 1 {
                let inode = (entry.stat.st_dev, entry.stat.st_ino);
                if let Some(first) = linked.get(&inode) {
                    return Ok(fs::linkat(CWD, first, CWD, &path, AtFlags::empty())?);
                }
                linked.insert(inode, path.clone());
            }
        }
        create(entry, &path)?;
        copy_metadata(entry, &path, &mut buffer)
    })
}

/// The walk visits a directory after its entries, so they create it. A symbolic link is in the way
/// only if a container has replaced it meanwhile, and it must not be followed.
fn create_directory(path: &Path) -> io::Result<()> {
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let resolve = fs::ResolveFlags::NO_SYMLINKS;
    match fs::openat2(CWD, path, flags, Mode::empty(), resolve) {
        Err(Errno::NOENT) => {
            create_directory(path.parent().ok_or(Errno::NOENT)?)?;
            Ok(fs::mkdir(path, Mode::RWXU)?)
        }
        result => Ok(result.map(drop)?),
    }
}

fn create(entry: &Entry, path: &Path) -> io::Result<()> {
    match entry.kind {
        FileType::Directory => create_directory(path),
        FileType::RegularFile => {
            let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
            let source = fs::openat(entry.parent, entry.name, flags, Mode::empty())?;
            Ok(fs::ioctl_ficlone(File::create_new(path)?, source)?)
        }
        FileType::Symlink => {
            let link_target = fs::readlinkat(entry.parent, entry.name, Vec::new())?;
            Ok(fs::symlink(link_target, path)?)
        }
        kind => Ok(fs::mknodat(
            CWD,
            path,
            kind,
            Mode::empty(),
            entry.stat.st_rdev,
        )?),
    }
}

/// The owner is set first, because that clears the setuid bit and the file's capabilities.
fn copy_metadata(entry: &Entry, path: &Path, buffer: &mut [u8]) -> io::Result<()> {
    let stat = &entry.stat;
    let (owner, group) = (Uid::from_raw(stat.st_uid), Gid::from_raw(stat.st_gid));
    fs::chownat(
        CWD,
        path,
        Some(owner),
        Some(group),
        AtFlags::SYMLINK_NOFOLLOW,
    )?;
    let source = Path::new(&format!("/proc/self/fd/{}", entry.parent.as_raw_fd()))
        .join(OsStr::from_bytes(entry.name.to_bytes()));
    let (names, value) = buffer.split_at_mut(ATTRIBUTE_BYTES_MAX);
    let names_length = fs::llistxattr(&source, &mut *names)?;
    for name in names[..names_length].split(|byte| *byte == 0) {
        if !name.is_empty() {
            let length = fs::lgetxattr(&source, name, &mut *value)?;
            fs::lsetxattr(path, name, &value[..length], XattrFlags::empty())?;
        }
    }
    if entry.kind != FileType::Symlink {
        fs::chmod(path, Mode::from_raw_mode(stat.st_mode))?;
    }
    let times = file_times(stat);
    Ok(fs::utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?)
}
