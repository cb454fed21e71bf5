//! Directories back into archives: what an upper directory changes, a whole root of several layers, and a new layer of an upper directory.

use crate::attributes::is_kept;
use crate::digest::HashingReader;
use crate::limits::{COPY_BYTES, ENTRIES_MAX, TAR_BYTES_MAX};
use crate::paths;
use crate::tar::{Entry, Kind, Time};
use crate::tar_writer::{TarWriter, writing};
use crate::walk::{self, Found, reading};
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

/// As docker and gzip do.
const GZIP_LEVEL: u32 = 6;

/// How an archive is compressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Packing {
    #[default]
    None,
    Gzip,
}

/// The archive that was written.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Written {
    /// `sha256:…` and length of the archive as it was written.
    pub digest: String,
    pub size: u64,
    /// The same of the uncompressed tar.
    pub diff_id: String,
    pub bytes: u64,
    pub files: u64,
    /// The sum of the sizes of its regular files.
    pub file_bytes: u64,
}

/// Writes layers, the uppermost first, as one archive. `alone`: the only one with its whiteouts, else as one tree.
/// `omits_root` leaves out the entry `./`, as Docker does.
pub fn write(
    layers: Vec<OwnedFd>,
    alone: bool,
    omits_root: bool,
    packing: Packing,
    mut out: impl Write,
) -> Result<Written, LayerError> {
    let tree = |out: &mut dyn Write| {
        let mut archive = Archive::new(out, alone);
        walk::walk(layers, alone, &[], &mut |path, found| {
            if omits_root && path.is_empty() && matches!(found, Found::Entry { .. }) {
                return Ok(());
            }
            archive.add(path, found)
        })?;
        archive.finish()
    };
    if packing == Packing::None {
        return tree(&mut out);
    }
    let out = HashingReader::new(BufWriter::with_capacity(COPY_BYTES, out));
    let mut encoder = GzEncoder::new(out, Compression::new(GZIP_LEVEL));
    let mut written = tree(&mut encoder)?;
    let mut out = encoder.finish().map_err(writing)?;
    out.flush().map_err(writing)?;
    (_, written.digest, written.size) = out.into_parts();
    Ok(written)
}

/// Writes what is at `path` of a running root, a link at its end not followed, as an archive in which it is called `name`.
/// The archive is not hashed, so the digests of the result are empty.
pub fn write_part(
    root: BorrowedFd<'_>,
    path: &[u8],
    name: &[u8],
    unread: &[String],
    out: impl Write,
) -> Result<Written, LayerError> {
    let failed = |error: io::Error| reading(path, error);
    // `a/` and `a/.` are the directory that a link leads to.
    let (above, last) = paths::split_last(path);
    let parent =
        sys::open_in_root(root, above, libc::O_PATH | libc::O_DIRECTORY).map_err(failed)?;
    let status = sys::status(parent.as_fd(), last)
        .map_err(failed)?
        .ok_or_else(|| failed(io::Error::from_raw_os_error(libc::ENOENT)))?;
    let mut archive = Archive::for_copy(out);
    if status.st_mode & libc::S_IFMT == libc::S_IFDIR {
        let top = sys::open_child(parent.as_fd(), last, libc::O_DIRECTORY).map_err(failed)?;
        walk::walk(vec![top], false, unread, &mut |path, found| {
            let whole = match (name, path) {
                (b"", path) => path.to_vec(),
                (name, b"") => name.to_vec(),
                (b"/", path) => [b"/", path].concat(),
                (name, path) => [name, b"/", path].concat(),
            };
            archive.add(&whole, found)
        })?;
    } else {
        let found = Found::Entry {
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
    alone: bool,
    /// Times are cut to whole seconds, as `docker cp` has them. A fraction needs a PAX record of 1 KiB for each file.
    whole_seconds: bool,
    /// First paths of files that have several, by device and inode.
    names: HashMap<(u64, u64), Vec<u8>>,
    buffer: Vec<u8>,
    file_bytes: u64,
}

impl<W: Write> Archive<W> {
    fn new(out: W, alone: bool) -> Self {
        Self {
            tar: TarWriter::new(BufWriter::with_capacity(COPY_BYTES, out)),
            whole_seconds: false,
            alone,
            names: HashMap::new(),
            buffer: vec![0; COPY_BYTES],
            file_bytes: 0,
        }
    }

    fn for_copy(out: W) -> Self {
        let mut archive = Self::new(out, false);
        archive.tar.only_count();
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

    fn add(&mut self, path: &[u8], found: Found<'_>) -> Result<(), LayerError> {
        if self.tar.entries() >= ENTRIES_MAX || self.tar.bytes() > TAR_BYTES_MAX {
            return Err(LayerError::Broken(format!(
                "at {} it is over the limit of one layer, {ENTRIES_MAX} entries or {TAR_BYTES_MAX} bytes",
                Escaped(path)
            )));
        }
        match found {
            Found::Whiteout => {
                let at = path
                    .iter()
                    .rposition(|byte| *byte == b'/')
                    .map_or(0, |at| at + 1);
                self.tar
                    .entry(&marker([&path[..at], b".wh.", &path[at..]].concat()))
            }
            Found::Opaque => self.tar.entry(&marker([path, b"/.wh..wh..opq"].concat())),
            Found::Entry {
                parent,
                name,
                status,
            } => {
                if self.alone && name.starts_with(b".wh.") {
                    return Err(LayerError::Broken(format!(
                        "{} has a name that layers use for what is removed; rename it",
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
            // A socket means nothing without the process that listens at it, and tar has none.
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
            if let Some(first) = self.names.get(&inode) {
                entry.kind = Kind::HardLink;
                entry.link.clone_from(first);
                return self.tar.entry(&entry);
            }
            self.names.insert(inode, path.to_vec());
        }
        let failed = |error: io::Error| reading(path, error);
        entry.xattrs = xattrs(parent, name, kind).map_err(failed)?;
        match kind {
            Kind::SymbolicLink => {
                entry.link = sys::link_target(parent, name).map_err(failed)?;
                self.tar.entry(&entry)
            }
            Kind::File => {
                let file = open_file(parent, name, status).map_err(failed)?;
                entry.size = file.metadata().map_err(failed)?.len();
                self.file(path, &entry, file)
            }
            _ => self.tar.entry(&entry),
        }
    }

    /// The content, as long as the header says: of a file that shrinks meanwhile the rest is zeros, of one that grows it is left out.
    fn file(&mut self, path: &[u8], entry: &Entry, file: File) -> Result<(), LayerError> {
        self.tar.entry(entry)?;
        self.file_bytes += entry.size;
        let mut left = entry.size;
        let mut content = file.chain(io::repeat(0));
        while left > 0 {
            let piece = &mut self.buffer[..left.min(COPY_BYTES as u64) as usize];
            let read = content.read_exact(piece);
            read.map_err(|error| reading(path, error))?;
            self.tar.content(piece)?;
            left -= piece.len() as u64;
        }
        self.tar.pad(entry.size)
    }
}

/// An empty file that says something of the layers below, the same at every time.
fn marker(path: Vec<u8>) -> Entry {
    Entry {
        path,
        ..Entry::default()
    }
}

/// The attributes that are kept, by their names in order.
fn xattrs(parent: BorrowedFd<'_>, name: &[u8], kind: Kind) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
    let mut found = Vec::new();
    for key in sys::xattr_names(parent, name)? {
        if is_kept(&key, kind)
            && let Some(value) = sys::xattr(parent, name, &key)?
        {
            found.push((key, value));
        }
    }
    found.sort();
    Ok(found)
}

/// Opens the regular file that was found; nothing else that may be there by now, which could wait or be a device.
fn open_file(parent: BorrowedFd<'_>, name: &[u8], status: &Stat) -> io::Result<File> {
    let fd = sys::open_child(parent, name, libc::O_NONBLOCK | libc::O_NOCTTY)?;
    let file = File::from(fd);
    let found = file.metadata()?;
    if found.is_file() && found.ino() == status.st_ino {
        return Ok(file);
    }
    Err(io::Error::from_raw_os_error(libc::ESTALE))
}
