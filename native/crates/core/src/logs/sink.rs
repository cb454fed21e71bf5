//! The destination of a monitor's log records: either the file itself or a separate writer process.

use super::file::LogFile;
use super::nonblocking_writer::NonblockingWriter;
use super::record::{Stream, Timestamp};
use shoal_protocol::calls::{Log, LogMode};
use std::io;
use std::os::fd::RawFd;

/// The monitor's handle to the log of its container.
pub enum LogSink {
    /// Blocking mode, in which a slow disk blocks the container's output.
    File(LogFile),
    NonBlocking(NonblockingWriter),
}

impl LogSink {
    /// Opens the log for appending.
    pub fn open(log: &Log) -> io::Result<Self> {
        match log.mode {
            LogMode::Blocking => LogFile::open(log).map(Self::File),
            LogMode::NonBlocking => NonblockingWriter::open(log).map(Self::NonBlocking),
        }
    }

    /// Returns the descriptor and the events to poll for. Call `handle_ready` when they occur.
    pub fn poll_interest(&self) -> Option<(RawFd, i16)> {
        match self {
            Self::File(_) => None,
            Self::NonBlocking(writer) => writer.poll_interest(),
        }
    }

    /// Handles the events reported by a poll.
    pub fn handle_ready(&mut self) {
        match self {
            Self::File(_) => {}
            Self::NonBlocking(writer) => writer.handle_ready(),
        }
    }

    /// Writes one record per piece.
    pub fn write(&mut self, stream: Stream, pieces: &[&[u8]], now: Timestamp) {
        match self {
            Self::File(file) => file.write(stream, pieces, now),
            Self::NonBlocking(writer) => writer.write(stream, pieces, now),
        }
    }

    /// Returns whether the file has been rotated since the last call.
    pub fn has_rotated(&mut self) -> bool {
        match self {
            Self::File(file) => std::mem::take(&mut file.rotated),
            Self::NonBlocking(writer) => std::mem::take(&mut writer.rotated),
        }
    }

    /// Frees reusable buffers while the log is idle.
    pub fn release_buffers(&mut self) {
        match self {
            Self::File(file) => file.release_buffers(),
            Self::NonBlocking(writer) => writer.release_buffers(),
        }
    }

    /// Flushes pending records, and returns the number of lost records.
    pub fn finish(&mut self) -> u64 {
        match self {
            Self::File(file) => file.lost,
            Self::NonBlocking(writer) => writer.finish(),
        }
    }
}
