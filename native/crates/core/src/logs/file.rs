//! Appends a container's log records to a file, and rotates the file by renaming it.

use super::archive::ArchiveLinks;
use super::compress::lock;
use super::framer::PIECE_BYTES_MAX;
use super::journal::Journal;
use super::record::{self, Stream, Timestamp};
use shoal_protocol::calls::Log;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// Buffered records are written once they reach this size. With long attributes and short lines,
/// records can be many times larger than the container's output.
const BATCH_BYTES_MAX: usize = 1024 * 1024;

/// Returns `PATH.N`, the path of a rotated file.
pub fn rotated_path(path: &Path, number: u32) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{number}"));
    name.into()
}

/// Returns `PATH.N.gz`, the path of a compressed rotated file.
pub fn compressed(path: &Path, number: u32) -> PathBuf {
    let mut name = rotated_path(path, number).into_os_string();
    name.push(".gz");
    name.into()
}

/// An open log file and its rotation settings.
pub struct LogFile {
    path: PathBuf,
    file: File,
    size: u64,
    size_max: Option<u64>,
    files_max: u32,
    compress: bool,
    /// The `attrs` field of every record.
    attributes: String,
    journal: Option<Journal>,
    archive: Option<ArchiveLinks>,
    /// Set after a rotation, and cleared by the caller that reads it.
    pub rotated: bool,
    /// The number of records that could not be written (for example, to a full disk) or sent to the
    /// journal. It is reported in the exit record.
    pub lost: u64,
    record: Vec<u8>,
}

impl LogFile {
    /// Opens the log for appending, and creates it with mode 0640 if necessary.
    pub fn open(log: &Log) -> io::Result<Self> {
        let path = PathBuf::from(&log.path);
        let file = append(&path)?;
        let size = file.metadata()?.len();
        Ok(Self {
            path,
            file,
            size,
            size_max: log.max_size_bytes,
            files_max: log.max_files,
            compress: log.compress,
            attributes: record::attributes(&log.attributes),
            journal: log.journal.as_ref().map(Journal::new),
            archive: ArchiveLinks::open(log),
            rotated: false,
            lost: 0,
            record: Vec::new(),
        })
    }

    /// Writes one record for each piece (a line, or part of a long line), in as few writes as
    /// rotation allows. A failed write is counted but not retried, because a full log disk must not
    /// block the container.
    pub fn write(&mut self, stream: Stream, pieces: &[&[u8]], now: Timestamp) {
        let mut record = std::mem::take(&mut self.record);
        record.clear();
        let mut records = 0;
        let record_suffix = record::record_suffix(stream, &self.attributes, now);
        for piece in pieces {
            if self
                .size_max
                .is_some_and(|limit| self.size + record.len() as u64 >= limit)
            {
                self.flush(&record, records);
                record.clear();
                records = 0;
                self.rotate();
            }
            record::append_record(&mut record, piece, &record_suffix);
            records += 1;
            if record.len() >= BATCH_BYTES_MAX {
                self.flush(&record, records);
                record.clear();
                records = 0;
            }
        }
        self.flush(&record, records);
        // Reuse the buffer, but shrink it after a burst.
        record.clear();
        record.shrink_to(4 * PIECE_BYTES_MAX);
        self.record = record;
        if let Some(journal) = &mut self.journal {
            self.lost += journal.send(stream, pieces, now);
        }
    }

    /// Returns the file descriptor, so that the writer process can keep it open while closing the
    /// others.
    pub(super) fn fd(&self) -> RawFd {
        self.file.as_raw_fd()
    }

    /// Frees the record buffer while the log is idle.
    pub fn release_buffers(&mut self) {
        self.record = Vec::new();
    }

    fn flush(&mut self, bytes: &[u8], records: u64) {
        if bytes.is_empty() {
            return;
        }
        match self.file.write_all(bytes) {
            Ok(()) => self.size += bytes.len() as u64,
            Err(_) => {
                self.lost += records;
                // Remove the partial record, which would corrupt the next line. Another process may
                // have truncated the file, so check its size first.
                self.size = self.size.min(self.size_on_disk());
                drop(self.file.set_len(self.size));
            }
        }
    }

    /// Renames `log.N` to `log.N+1` for each file and drops the oldest. A file whose rename fails
    /// stays in place.
    fn rotate(&mut self) {
        // The operator, or logrotate, may have truncated the file.
        self.size = self.size.min(self.size_on_disk());
        if self.size == 0 || self.size_max.is_some_and(|limit| self.size < limit) {
            return;
        }
        let rotated = if self.files_max < 2 {
            self.replace()
        } else {
            // Hold the lock during the renames, so that a compressed file is not stored under an
            // outdated number.
            let _lock = self.compress.then(|| lock(&self.path));
            self.rename_all()
        };
        if let (Ok(()), Some(archive)) = (&rotated, &mut self.archive) {
            archive.add(&self.path);
        }
        // If the rotation failed, keep writing: exceeding the limit is better than losing records.
        // Rotation is retried after another `size_max` bytes.
        self.rotated |= rotated.is_ok();
        self.size = 0;
    }

    fn size_on_disk(&self) -> u64 {
        self.file
            .metadata()
            .map_or(self.size, |metadata| metadata.len())
    }

    /// Starts a new file instead of truncating the current one, so that a reader can finish the old
    /// file.
    fn replace(&mut self) -> io::Result<()> {
        shoal_protocol::ignore_missing(fs::remove_file(&self.path))?;
        self.file = append(&self.path)?;
        Ok(())
    }

    fn rename_all(&mut self) -> io::Result<()> {
        // Ignore errors here and in the loop: a new log does not have all its rotated files yet.
        let oldest = self.files_max - 1;
        drop(fs::remove_file(compressed(&self.path, oldest)));
        for number in (1..oldest).rev() {
            for name in [rotated_path, compressed] {
                drop(fs::rename(
                    name(&self.path, number),
                    name(&self.path, number + 1),
                ));
            }
        }
        fs::rename(&self.path, rotated_path(&self.path, 1))?;
        self.file = append(&self.path)?;
        Ok(())
    }
}

fn append(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.append(true).create(true).mode(0o640).open(path)
}

#[cfg(test)]
mod tests;
