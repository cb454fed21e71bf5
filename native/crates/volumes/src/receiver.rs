//! The target's side of a copy. It describes what it has, and applies the source's frames.

use crate::blocks::{Hash, Hasher};
use crate::error::{Context, invalid_data};
use crate::frames::{Frame, FrameReader};
use crate::index::Index;
use crate::limits::{MESSAGE_BYTES_MAX, SEGMENT_BYTES};
use crate::metadata::Metadata;
use crate::outbox::{Outbox, with_outbox};
use crate::progress::{Counts, Progress};
use crate::root::Root;
use crate::tree::{self, FileId, Kind, Stamp};
use crate::writeback;
use rustix::fs::{self, AtFlags, FallocateFlags, FileType, FlockOperation, Mode, OFlags};
use rustix::io::Errno;
use std::fs::File;
use std::io::{self, Read, Write};
use std::ops::Range;
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

/// The directory for files between their old and their new name. It is also listed in copy-store.ts.
const STASH: &str = "renamed";
/// The number of bytes after which a file's changed pages start being written to the disk.
const WRITEBACK_BYTES: usize = 8 << 20;

/// Makes `directory/_data` equal to the source, and writes it to the disk. Returns an upper bound
/// for the time since the source began its last pass.
pub fn receive(
    directory: &Path,
    input: impl Read,
    output: impl Write + Send,
    mut on_progress: impl FnMut(Counts) + Send,
) -> io::Result<Duration> {
    let (progress, mut reported) = (Progress::default(), Counts::default());
    let heartbeat = || {
        let counts = progress.counts();
        if std::mem::replace(&mut reported, counts) != counts {
            on_progress(counts);
        }
        counts
    };
    with_outbox(output, heartbeat, |outbox| {
        let parent = Root::open(directory)?;
        // The process of an earlier attempt may still be in a system call.
        fs::flock(&parent, FlockOperation::LockExclusive)?;
        let root = Root::open(&directory.join("_data"))?;
        let stash = open_stash(directory)?;
        let index = Index::take(directory, &root, &progress, &mut |frame| outbox.send(frame))?;
        let mut receiver = Receiver {
            root,
            stash,
            index,
            file: None,
            progress: &progress,
        };
        let (keeps_index, ready_at) = receiver.apply_all(FrameReader::new(input), outbox)?;
        std::fs::remove_dir(directory.join(STASH)).context("removing", STASH.as_bytes())?;
        receiver.flush()?;
        if keeps_index {
            let saved = receiver.index.save(directory, &receiver.root, &progress);
            saved.context("writing", b"index")?;
        }
        outbox.send(Frame::Ready)?;
        Ok(ready_at.elapsed())
    })
}

struct Receiver<'a> {
    root: Root,
    stash: Root,
    index: Index,
    file: Option<OpenFile>,
    progress: &'a Progress,
}

struct OpenFile {
    file: File,
    path: Vec<u8>,
    id: FileId,
    size: u64,
    shift: u8,
    written: Vec<(u64, Hash)>,
    cleared: Vec<Range<u64>>,
    unflushed_bytes: usize,
}

impl Receiver<'_> {
    /// Returns whether the index is kept, and when the source was last told to continue.
    fn apply_all(
        &mut self,
        mut input: FrameReader<impl Read>,
        outbox: &Outbox,
    ) -> io::Result<(bool, Instant)> {
        let (mut ready_at, mut source) = (Instant::now(), Counts::default());
        loop {
            match input.read()? {
                Frame::Heartbeat(counts) if counts == source => continue,
                Frame::Heartbeat(counts) => {
                    source = counts;
                    self.progress.set(counts.pass, counts.bytes);
                }
                Frame::EndPass { must_flush } => {
                    if must_flush {
                        self.flush()?;
                    }
                    ready_at = Instant::now();
                    outbox.send(Frame::Ready)?;
                }
                Frame::End { keeps_index } if self.file.is_none() => {
                    return Ok((keeps_index, ready_at));
                }
                frame => self.apply(frame)?,
            }
            self.progress.step();
        }
    }

    fn apply(&mut self, frame: Frame<'_>) -> io::Result<()> {
        match frame {
            Frame::Remove { path, is_directory } => {
                self.remove(path, is_directory).context("removing", path)
            }
            Frame::Stash { path, slot } => self.rename(path, slot, true).context("renaming", path),
            Frame::Unstash { path, slot } => self
                .rename(path, slot, false)
                .context("renaming a file to", path),
            Frame::Create { path, kind } => self.create(path, &kind).context("creating", path),
            Frame::Link { path, existing } => self.link(path, existing).context("linking", path),
            Frame::Open { path, size, shift } => {
                self.open(path, size, shift).context("writing", path)
            }
            Frame::Write { offset, data } => {
                let hasher = Hasher {
                    seed: self.index.seed,
                    progress: self.progress,
                };
                let file = self.file.as_mut().ok_or_else(no_open_file)?;
                file.write(offset, data, hasher)
                    .context("writing", &file.path)
            }
            Frame::Clear { offset, length } => {
                let file = self.file.as_mut().ok_or_else(no_open_file)?;
                file.clear(offset..offset + length)
                    .context("writing", &file.path)
            }
            Frame::Finish {
                path,
                stamp,
                metadata,
            } => self
                .finish(path, stamp, metadata)
                .context("setting the attributes of", path),
            Frame::Failure(message) => {
                let message =
                    String::from_utf8_lossy(&message[..message.len().min(MESSAGE_BYTES_MAX)]);
                Err(io::Error::other(format!("on the source node: {message}")))
            }
            _ => Err(invalid_data("a frame is out of order")),
        }
    }

    fn remove(&self, path: &[u8], is_directory: bool) -> io::Result<()> {
        let (parent, name) = self.root.parent(path)?;
        let flags = if is_directory {
            AtFlags::REMOVEDIR
        } else {
            AtFlags::empty()
        };
        Ok(fs::unlinkat(parent, name, flags)?)
    }

    fn rename(&self, path: &[u8], slot: u64, is_stashed: bool) -> io::Result<()> {
        let (parent, name) = self.root.parent(path)?;
        Ok(if is_stashed {
            fs::renameat(parent, name, &self.stash, slot.to_string())
        } else {
            fs::renameat(&self.stash, slot.to_string(), parent, name)
        }?)
    }

    fn create(&mut self, path: &[u8], kind: &Kind) -> io::Result<()> {
        let (parent, name) = self.root.parent(path)?;
        let mode = Mode::RWXU;
        match kind {
            Kind::Directory => fs::mkdirat(&parent, name, mode),
            Kind::File => fs::mknodat(&parent, name, FileType::RegularFile, mode, 0),
            Kind::Symlink(target) => fs::symlinkat(&target[..], &parent, name),
            Kind::Special { file_type, device } => fs::mknodat(
                &parent,
                name,
                FileType::from_raw_mode(*file_type),
                mode,
                *device,
            ),
        }?;
        // A removed file may have had the same inode number.
        let stat = fs::statat(&parent, name, AtFlags::SYMLINK_NOFOLLOW)?;
        self.index
            .files
            .insert(Stamp::of(&stat).id, Default::default());
        Ok(())
    }

    fn link(&self, path: &[u8], existing: &[u8]) -> io::Result<()> {
        let (from, to) = (self.root.parent(existing)?, self.root.parent(path)?);
        Ok(fs::linkat(from.0, from.1, to.0, to.1, AtFlags::empty())?)
    }

    fn open(&mut self, path: &[u8], size: u64, shift: u8) -> io::Result<()> {
        let handle = self.root.handle(path)?;
        let file = handle.open(OFlags::WRONLY)?;
        if handle.stat.st_size.cast_unsigned() != size {
            file.set_len(size)?;
        }
        let (path, id) = (path.to_vec(), Stamp::of(&handle.stat).id);
        let (written, cleared) = (Vec::new(), Vec::new());
        let previous = self.file.replace(OpenFile {
            file,
            path,
            id,
            size,
            shift,
            written,
            cleared,
            unflushed_bytes: 0,
        });
        previous.map_or(Ok(()), |_| Err(invalid_data("two files are open")))
    }

    fn finish(&mut self, path: &[u8], stamp: Stamp, metadata: Option<Metadata>) -> io::Result<()> {
        if let Some(open) = self.file.take() {
            if open.unflushed_bytes >= SEGMENT_BYTES {
                writeback::start(&open.file)?;
            }
            let (_, blocks) = self.index.files.entry(open.id).or_default();
            blocks.shift = open.shift;
            blocks.update(open.written, &open.cleared, open.size);
        }
        let handle = self.root.handle(path)?;
        self.index
            .files
            .entry(Stamp::of(&handle.stat).id)
            .or_default()
            .0 = stamp;
        metadata.map_or(Ok(()), |metadata| metadata.apply(&handle))
    }

    fn flush(&self) -> io::Result<()> {
        fs::syncfs(&self.root).context("flushing", b"")
    }
}

impl OpenFile {
    fn write(&mut self, offset: u64, data: &[u8], hasher: Hasher<'_>) -> io::Result<()> {
        if offset + data.len() as u64 > self.size {
            return Err(invalid_data("a block is beyond the end of its file"));
        }
        self.file.write_all_at(data, offset)?;
        let hashes = data.chunks(1 << self.shift).map(|block| hasher.hash(block));
        self.written.extend((offset >> self.shift..).zip(hashes));
        self.unflushed_bytes += data.len();
        if self.unflushed_bytes < WRITEBACK_BYTES {
            return Ok(());
        }
        self.unflushed_bytes = 0;
        writeback::start(&self.file)
    }

    fn clear(&mut self, range: Range<u64>) -> io::Result<()> {
        if range.end > self.size {
            return Err(invalid_data("a hole is beyond the end of its file"));
        }
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        match fs::fallocate(&self.file, flags, range.start, range.end - range.start) {
            Err(Errno::NOTSUP) => {
                let zeros = vec![0; SEGMENT_BYTES];
                for offset in range.clone().step_by(SEGMENT_BYTES) {
                    let length = (range.end - offset).min(SEGMENT_BYTES as u64);
                    self.file.write_all_at(&zeros[..length as usize], offset)?;
                }
            }
            other => other?,
        }
        self.cleared.push(range);
        Ok(())
    }
}

/// Opens the stash, and removes the files that an interrupted pass has left in it.
fn open_stash(directory: &Path) -> io::Result<Root> {
    let path = directory.join(STASH);
    std::fs::create_dir_all(&path).context("creating", STASH.as_bytes())?;
    let stash = Root::open(&path)?;
    for name in tree::list(stash.as_fd())? {
        fs::unlinkat(&stash, &name[..], AtFlags::empty()).context("removing", &name)?;
    }
    Ok(stash)
}

fn no_open_file() -> io::Error {
    invalid_data("no file is open")
}
