//! The writing end of a container's log: records appended to a file that is rotated by rename.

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

/// Records are written once they reach this size: long attributes on short lines multiply the program's output.
const BATCH_BYTES_MAX: usize = 1024 * 1024;

/// `PATH.N`.
pub fn numbered(path: &Path, number: u32) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{number}"));
    name.into()
}

/// `PATH.N.gz`.
pub fn compressed(path: &Path, number: u32) -> PathBuf {
    let mut name = numbered(path, number).into_os_string();
    name.push(".gz");
    name.into()
}

/// An open log with its rotation.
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
    /// A file has been rotated away since this was last looked at.
    pub rotated: bool,
    /// Records that could not be written (a full disk) or sent to the journal, for the exit record.
    pub lost: u64,
    record: Vec<u8>,
}

impl LogFile {
    /// Opens the log for appending, and makes it (mode 0640) when it is not there.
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
            rotated: false,
            lost: 0,
            record: Vec::new(),
        })
    }

    /// Writes the records of these pieces in as few writes as rotation allows. A failed write is counted, not retried:
    /// the container must not stop because its log's disk is full.
    pub fn write(&mut self, stream: Stream, pieces: &[&[u8]], now: Timestamp) {
        let mut record = std::mem::take(&mut self.record);
        record.clear();
        let mut records = 0;
        let ending = record::ending(stream, &self.attributes, now);
        for piece in pieces {
            if self
                .size_max
                .is_some_and(|most| self.size + record.len() as u64 >= most)
            {
                self.flush(&record, records);
                record.clear();
                records = 0;
                self.rotate();
            }
            record::append_record(&mut record, piece, &ending);
            records += 1;
            if record.len() >= BATCH_BYTES_MAX {
                self.flush(&record, records);
                record.clear();
                records = 0;
            }
        }
        self.flush(&record, records);
        // Keep the buffer, not a burst's worth of it.
        record.clear();
        record.shrink_to(4 * PIECE_BYTES_MAX);
        self.record = record;
        if let Some(journal) = &mut self.journal {
            self.lost += journal.send(stream, pieces);
        }
    }

    /// The descriptor, for a process that is to keep no other.
    pub(super) fn fd(&self) -> RawFd {
        self.file.as_raw_fd()
    }

    /// Nothing is written for now: the next record has a new buffer.
    pub fn rest(&mut self) {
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
                // Half a record would spoil the next one's line too. The file may have been truncated from outside.
                self.size = self.size.min(self.size_on_disk());
                drop(self.file.set_len(self.size));
            }
        }
    }

    /// `log.N-2` becomes `log.N-1` and so on; the oldest goes. A step that fails leaves that file where it is.
    fn rotate(&mut self) {
        // The operator, or logrotate, may have truncated the file.
        self.size = self.size.min(self.size_on_disk());
        if self.size == 0 || self.size_max.is_some_and(|most| self.size < most) {
            return;
        }
        let rotated = if self.files_max < 2 {
            self.replace()
        } else {
            // Held over the renames, so that a file is not compressed under a number that it has just lost.
            let _lock = self.compress.then(|| lock(&self.path));
            self.rename_all()
        };
        // When it failed: growing over the limit loses less than writing nothing; the next round tries again.
        self.rotated |= rotated.is_ok();
        self.size = 0;
    }

    fn size_on_disk(&self) -> u64 {
        self.file.metadata().map_or(self.size, |found| found.len())
    }

    /// Begins a new file instead of truncating the only one, so that a reader can finish the old file.
    fn replace(&mut self) -> io::Result<()> {
        shoal_protocol::ignore_missing(fs::remove_file(&self.path))?;
        self.file = append(&self.path)?;
        Ok(())
    }

    fn rename_all(&mut self) -> io::Result<()> {
        // Missing ones are the normal case of a young log, in these and in the renames.
        let oldest = self.files_max - 1;
        drop(fs::remove_file(compressed(&self.path, oldest)));
        for number in (1..oldest).rev() {
            for name in [numbered, compressed] {
                drop(fs::rename(
                    name(&self.path, number),
                    name(&self.path, number + 1),
                ));
            }
        }
        fs::rename(&self.path, numbered(&self.path, 1))?;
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
