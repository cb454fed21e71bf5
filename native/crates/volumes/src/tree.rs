//! Lists the names and files of a directory tree.

use crate::blocks::Blocks;
use crate::error::Context;
use crate::limits::{NAMES_MAX, PATH_BYTES_MAX};
use crate::progress::Progress;
use crate::root::{Root, has_vanished};
use rustix::fs::{self, AtFlags, Dir, FileType, Stat};
use rustix::io::Errno;
use std::collections::{HashMap, HashSet};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};

#[derive(Default)]
pub struct Tree {
    /// Sorted by path, so a directory precedes its entries. The root has the empty path.
    pub names: Vec<Name>,
    /// The hard links of a file share one node.
    pub nodes: Vec<Node>,
}

pub struct Name {
    pub path: Box<[u8]>,
    pub node: usize,
}

pub struct Node {
    pub kind: Kind,
    pub stamp: Stamp,
    pub blocks: Blocks,
}

/// The properties that a file keeps for as long as it exists.
#[derive(Clone, Debug, PartialEq)]
pub enum Kind {
    Directory,
    File,
    Symlink(Box<[u8]>),
    /// A FIFO, a socket or a device.
    Special {
        file_type: u32,
        device: u64,
    },
}

/// A device number and an inode number. Each btrfs subvolume has its own device number.
pub type FileId = (u64, u64);

/// Identifies one state of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Stamp {
    pub id: FileId,
    /// The ctime in nanoseconds, or 0 if the file may change without getting another one.
    pub changed: u64,
}

impl Stamp {
    pub fn of(stat: &Stat) -> Self {
        let seconds = stat.st_ctime.cast_unsigned().wrapping_mul(1_000_000_000);
        Self {
            id: (stat.st_dev, stat.st_ino),
            changed: seconds.wrapping_add(stat.st_ctime_nsec),
        }
    }

    pub fn untrusted(self) -> Self {
        Self { changed: 0, ..self }
    }

    /// Returns true if the file has certainly not changed between the two stamps.
    pub fn is_unchanged(self, later: Self) -> bool {
        self.changed != 0 && self == later
    }
}

pub struct Scan {
    pub tree: Tree,
    /// The disk usage, in which each name of a file counts.
    pub bytes: u64,
    /// False if a file vanished or was replaced during the scan.
    pub is_exact: bool,
}

pub fn scan(root: &Root, progress: &Progress) -> io::Result<Scan> {
    let (mut tree, mut bytes, mut has_all_links) = (Tree::default(), 0u64, true);
    let mut linked: HashMap<FileId, usize> = HashMap::new();
    let is_exact = walk(root, false, &mut |path, stat, parent, name| {
        progress.step();
        if tree.names.len() >= NAMES_MAX {
            return Err(io::Error::other(format!(
                "the volume has more than {NAMES_MAX} files"
            )));
        }
        let kind = match FileType::from_raw_mode(stat.st_mode) {
            FileType::Directory => Kind::Directory,
            FileType::RegularFile => Kind::File,
            FileType::Symlink => match fs::readlinkat(parent, name, Vec::new()) {
                Ok(target) => Kind::Symlink(target.into_bytes().into()),
                Err(Errno::NOENT | Errno::INVAL) => {
                    has_all_links = false;
                    return Ok(());
                }
                Err(error) => return Err(error.into()),
            },
            other => Kind::Special {
                file_type: other.as_raw_mode(),
                device: stat.st_rdev,
            },
        };
        let (stamp, mut node) = (Stamp::of(stat), tree.nodes.len());
        if kind != Kind::Directory && stat.st_nlink > 1 {
            let first = *linked.entry(stamp.id).or_insert(node);
            // An inode number can be used again during the scan.
            if tree
                .nodes
                .get(first)
                .is_some_and(|known| known.kind == kind)
            {
                node = first;
            }
        }
        if node == tree.nodes.len() {
            let blocks = Blocks::default();
            tree.nodes.push(Node {
                kind,
                stamp,
                blocks,
            });
        }
        bytes = bytes.saturating_add(disk_bytes(stat));
        let path = path.into();
        tree.names.push(Name { path, node });
        Ok(())
    })?;
    tree.names.sort_unstable_by(|a, b| a.path.cmp(&b.path));
    Ok(Scan {
        tree,
        bytes,
        is_exact: is_exact && has_all_links,
    })
}

pub struct Usage {
    pub bytes: u64,
    pub has_subvolumes: bool,
}

/// Returns the disk usage of a tree, without the file systems that are mounted in it.
pub fn measure(root: &Root) -> io::Result<Usage> {
    let (mut bytes, mut linked, mut devices) = (0u64, HashSet::new(), HashSet::new());
    walk(root, true, &mut |path, stat, _, _| {
        let is_directory = FileType::from_raw_mode(stat.st_mode) == FileType::Directory;
        if is_directory && !devices.contains(&stat.st_dev) && root.directory(path).is_ok() {
            devices.insert(stat.st_dev);
        }
        if is_directory || stat.st_nlink <= 1 || linked.insert(Stamp::of(stat).id) {
            bytes = bytes.saturating_add(disk_bytes(stat));
        }
        Ok(())
    })?;
    Ok(Usage {
        bytes,
        has_subvolumes: devices.len() > 1,
    })
}

/// Receives the path and the status of a file, and its directory and its name in that directory.
type Visit<'a> = dyn FnMut(&[u8], &Stat, BorrowedFd<'_>, &[u8]) -> io::Result<()> + 'a;

/// Visits every name once. Returns false if one of them vanished meanwhile.
fn walk(root: &Root, skips_mounts: bool, visit: &mut Visit<'_>) -> io::Result<bool> {
    visit(b"", &fs::fstat(root)?, root.as_fd(), b".")?;
    let (mut pending, mut is_exact) = (vec![Vec::new()], true);
    while let Some(parent) = pending.pop() {
        let listed = root
            .directory(&parent)
            .and_then(|fd| Ok((list(fd.as_fd())?, fd)));
        let (names, directory) = match listed {
            Err(Errno::XDEV) if skips_mounts => continue,
            Err(error) if has_vanished(error) => {
                is_exact = false;
                continue;
            }
            other => other.context("listing", &parent)?,
        };
        for name in names {
            let separator: &[u8] = if parent.is_empty() { b"" } else { b"/" };
            let path = [&parent, separator, &name].concat();
            if path.len() > PATH_BYTES_MAX {
                return Err(Errno::NAMETOOLONG).context("reading a path below", &path[..200]);
            }
            let stat = match fs::statat(&directory, &name[..], AtFlags::SYMLINK_NOFOLLOW) {
                Err(Errno::NOENT) => {
                    is_exact = false;
                    continue;
                }
                other => other.context("reading", &path)?,
            };
            visit(&path, &stat, directory.as_fd(), &name).context("reading", &path)?;
            if FileType::from_raw_mode(stat.st_mode) == FileType::Directory {
                pending.push(path);
            }
        }
    }
    Ok(is_exact)
}

/// Returns the names in a directory. One that is renamed meanwhile may be read twice.
pub fn list(directory: BorrowedFd<'_>) -> Result<Vec<Vec<u8>>, Errno> {
    let mut names = Vec::new();
    for entry in Dir::read_from(directory)? {
        let name = entry?.file_name().to_bytes().to_vec();
        if name != b"." && name != b".." {
            names.push(name);
        }
    }
    names.sort_unstable();
    names.dedup();
    Ok(names)
}

fn disk_bytes(stat: &Stat) -> u64 {
    stat.st_blocks.cast_unsigned().saturating_mul(512)
}
