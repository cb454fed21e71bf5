//! Writes directories as tar archives: the changes in an upper directory, the merged view of
//! several layers, or one path of a root.

use crate::attributes::should_preserve_xattr;
use crate::digest::HashingStream;
use crate::limits::{COPY_BYTES, ENTRIES_MAX, TAR_BYTES_MAX};
use crate::paths;
use crate::tar::{Entry, Kind, Time};
use crate::tar_writer::{TarWriter, write_error};
use crate::walk::{self, WalkItem, read_error};
use crate::{Escaped, LayerError, sys};
use flate2::Compression;
use flate2::write::GzEncoder;
use rustix::fs::Stat;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::fs::File;
use std::io::{self, BufWriter, Read, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::MetadataExt;

/// The default level of both Docker and gzip.
const GZIP_LEVEL: u32 = 6;

/// How an archive is compressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CompressionFormat {
    #[default]
    None,
    Gzip,
}

/// The digests and sizes of a written archive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Written {
    /// The digest (`sha256:…`) of the archive as written. `size` is its length.
    pub digest: String,
    pub size: u64,
    /// The digest of the uncompressed tar. `bytes` is its length.
    pub diff_id: String,
    pub bytes: u64,
    pub files: u64,
    /// The total size of the regular files.
    pub file_bytes: u64,
}

/// Writes layers, ordered topmost first, as one archive. With `as_diff`, the single layer is
/// written with its whiteouts; otherwise the layers are merged. `omits_root` omits the `./` entry,
/// as Docker does.
pub fn write(
    layers: Vec<OwnedFd>,
    as_diff: bool,
    omits_root: bool,
    compression: CompressionFormat,
    mut out: impl Write,
) -> Result<Written, LayerError> {
    let write_tar = |out: &mut dyn Write| {
        let mut archive = Archive::new(out, as_diff);
        walk::walk(layers, as_diff, &[], &mut |path, found| {
            if omits_root && path.is_empty() && matches!(found, WalkItem::Entry { .. }) {
                return Ok(());
            }
            archive.add(path, found)
        })?;
        archive.finish()
    };
    if compression == CompressionFormat::None {
        return write_tar(&mut out);
    }
    let out = HashingStream::new(BufWriter::with_capacity(COPY_BYTES, out));
    let mut encoder = GzEncoder::new(out, Compression::new(GZIP_LEVEL));
    let mut written = write_tar(&mut encoder)?;
    let mut out = encoder.finish().map_err(write_error)?;
    out.flush().map_err(write_error)?;
    (_, written.digest, written.size) = out.into_parts();
    Ok(written)
}

/// Writes `path` of a running container's root as an archive, in which it is named `name`. A
/// symlink in the last component is not followed. The archive is not hashed, so the digests in the
/// result are empty.
pub fn write_subtree(
    root: BorrowedFd<'_>,
    path: &[u8],
    name: &[u8],
    skipped_dirs: &[String],
    out: impl Write,
) -> Result<Written, LayerError> {
    let map_error = |error: io::Error| read_error(path, error);
    // If `a` is a symlink, `a/` and `a/.` refer to its target directory.
    let (parent_path, last) = paths::split_last(path);
    let parent = sys::open_in_root(root, parent_path, libc::O_PATH | libc::O_DIRECTORY)
        .map_err(map_error)?;
    let status = sys::status(parent.as_fd(), last)
        .map_err(map_error)?
        .ok_or_else(|| map_error(io::Error::from_raw_os_error(libc::ENOENT)))?;
    let mut archive = Archive::for_copy(out);
    if status.st_mode & libc::S_IFMT == libc::S_IFDIR {
        let top = sys::open_child(parent.as_fd(), last, libc::O_DIRECTORY).map_err(map_error)?;
        walk::walk(vec![top], false, skipped_dirs, &mut |path, found| {
            let archive_path = match (name, path) {
                (b"", path) => path.to_vec(),
                (name, b"") => name.to_vec(),
                (b"/", path) => [b"/", path].concat(),
                (name, path) => [name, b"/", path].concat(),
            };
            archive.add(&archive_path, found)
        })?;
    } else {
        let found = WalkItem::Entry {
            parent: parent.as_fd(),
            name: last,
            status,
        };
        archive.add(name, found)?;
    }
    Ok(Written {
        digest: String::new(),
        diff_id: String::new(),
        ..archive.finish()?
    })
}

struct Archive<W: Write> {
    tar: TarWriter<BufWriter<W>>,
    as_diff: bool,
    /// Truncates times to whole seconds, as `docker cp` does. A fraction would need a 1 KiB PAX
    /// record per file.
    whole_seconds: bool,
    /// The first path of each hard-linked file, by device and inode.
    hard_links: HashMap<(u64, u64), Vec<u8>>,
    buffer: Vec<u8>,
    file_bytes: u64,
}

impl<W: Write> Archive<W> {
    fn new(out: W, as_diff: bool) -> Self {
        Self {
            tar: TarWriter::new(BufWriter::with_capacity(COPY_BYTES, out)),
            whole_seconds: false,
            as_diff,
            hard_links: HashMap::new(),
            buffer: vec![0; COPY_BYTES],
            file_bytes: 0,
        }
    }

    fn for_copy(out: W) -> Self {
        let mut archive = Self::new(out, false);
        archive.tar.disable_hashing();
        archive.whole_seconds = true;
        archive
    }

    fn finish(self) -> Result<Written, LayerError> {
        let files = self.tar.entries();
        let (_, diff_id, bytes) = self.tar.finish()?;
        Ok(Written {
            digest: diff_id.clone(),
            size: bytes,
            diff_id,
            bytes,
            files,
            file_bytes: self.file_bytes,
        })
    }

    fn add(&mut self, path: &[u8], found: WalkItem<'_>) -> Result<(), LayerError> {
        if self.tar.entries() >= ENTRIES_MAX || self.tar.bytes() > TAR_BYTES_MAX {
            return Err(LayerError::Invalid(format!(
                "at {}, the archive exceeds the layer limit of {ENTRIES_MAX} entries or {TAR_BYTES_MAX} bytes",
                Escaped(path)
            )));
        }
        match found {
            WalkItem::Whiteout => {
                let name_start = path
                    .iter()
                    .rposition(|byte| *byte == b'/')
                    .map_or(0, |name_start| name_start + 1);
                self.tar.entry(&whiteout_entry(
                    [&path[..name_start], b".wh.", &path[name_start..]].concat(),
                ))
            }
            WalkItem::Opaque => self
                .tar
                .entry(&whiteout_entry([path, b"/.wh..wh..opq"].concat())),
            WalkItem::Entry {
                parent,
                name,
                status,
            } => {
                if self.as_diff && name.starts_with(b".wh.") {
                    return Err(LayerError::Invalid(format!(
                        "{} has a name that is reserved for whiteouts; rename it",
                        Escaped(path)
                    )));
                }
                self.entry(path, parent, name, &status)
            }
        }
    }

    fn entry(
        &mut self,
        path: &[u8],
        parent: BorrowedFd<'_>,
        name: &[u8],
        status: &Stat,
    ) -> Result<(), LayerError> {
        let (major, minor) = (libc::major(status.st_rdev), libc::minor(status.st_rdev));
        let kind = match status.st_mode & libc::S_IFMT {
            libc::S_IFREG => Kind::File,
            libc::S_IFDIR => Kind::Directory,
            libc::S_IFLNK => Kind::SymbolicLink,
            libc::S_IFIFO => Kind::Fifo,
            libc::S_IFCHR => Kind::CharacterDevice { major, minor },
            libc::S_IFBLK => Kind::BlockDevice { major, minor },
            // Skip sockets, which tar cannot represent and which are useless without their
            // listener.
            _ => return Ok(()),
        };
        let mut entry = Entry {
            path: match (kind, path) {
                (_, b"") => b"./".to_vec(),
                (_, b"/") => b"/".to_vec(),
                (Kind::Directory, path) => [path, b"/"].concat(),
                (_, path) => path.to_vec(),
            },
            kind,
            mode: status.st_mode & 0o7777,
            uid: status.st_uid,
            gid: status.st_gid,
            modified: Time {
                seconds: status.st_mtime,
                nanoseconds: u32::try_from(status.st_mtime_nsec).unwrap_or(0),
            },
            ..Entry::default()
        };
        if self.whole_seconds {
            entry.modified.nanoseconds = 0;
        }
        if kind != Kind::Directory && status.st_nlink > 1 {
            let inode = (status.st_dev, status.st_ino);
            if let Some(first) = self.hard_links.get(&inode) {
                entry.kind = Kind::HardLink;
                entry.link.clone_from(first);
                return self.tar.entry(&entry);
            }
            self.hard_links.insert(inode, path.to_vec());
        }
        let map_error = |error: io::Error| read_error(path, error);
        entry.xattrs = xattrs(parent, name, kind).map_err(map_error)?;
        match kind {
            Kind::SymbolicLink => {
                entry.link = sys::link_target(parent, name).map_err(map_error)?;
                self.tar.entry(&entry)
            }
            Kind::File => {
                let file = open_file(parent, name, status).map_err(map_error)?;
                entry.size = file.metadata().map_err(map_error)?.len();
                self.file(path, &entry, file)
            }
            _ => self.tar.entry(&entry),
        }
    }

    /// Writes a file with exactly the size in its header. A file that shrinks during the read is
    /// padded with zeros, and one that grows is truncated.
    fn file(&mut self, path: &[u8], entry: &Entry, file: File) -> Result<(), LayerError> {
        self.tar.entry(entry)?;
        self.file_bytes += entry.size;
        let mut remaining = entry.size;
        let mut content = file.chain(io::repeat(0));
        while remaining > 0 {
            let chunk = &mut self.buffer[..remaining.min(COPY_BYTES as u64) as usize];
            let read = content.read_exact(chunk);
            read.map_err(|error| read_error(path, error))?;
            self.tar.content(chunk)?;
            remaining -= chunk.len() as u64;
        }
        self.tar.pad(entry.size)
    }
}

/// Returns a whiteout entry: an empty file with fixed metadata.
fn whiteout_entry(path: Vec<u8>) -> Entry {
    Entry {
        path,
        ..Entry::default()
    }
}

/// Returns the file's preserved extended attributes, sorted by name.
fn xattrs(parent: BorrowedFd<'_>, name: &[u8], kind: Kind) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
    let mut attributes = Vec::new();
    for key in sys::xattr_names(parent, name)? {
        if should_preserve_xattr(&key, kind)
            && let Some(value) = sys::xattr(parent, name, &key)?
        {
            attributes.push((key, value));
        }
    }
    attributes.sort();
    Ok(attributes)
}

/// Opens a regular file. Fails if it has been replaced since `status` was read, for example by a
/// FIFO or a device.
fn open_file(parent: BorrowedFd<'_>, name: &[u8], status: &Stat) -> io::Result<File> {
    let fd = sys::open_child(parent, name, libc::O_NONBLOCK | libc::O_NOCTTY)?;
    let file = File::from(fd);
    let metadata = file.metadata()?;
    if metadata.is_file() && metadata.ino() == status.st_ino {
        return Ok(file);
    }
    Err(io::Error::from_raw_os_error(libc::ESTALE))
}
