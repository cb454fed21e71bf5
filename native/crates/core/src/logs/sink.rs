//! The destinations of a monitor's log records: a file, a receiver, or both.

use super::file::LogFile;
use super::record::{Stream, Timestamp};
use super::writer_process::{Target, WriterProcess};
use shoal_protocol::calls::{Create, LogMode};
use shoal_protocol::{Failure, WithContext};
use std::os::fd::RawFd;

/// The monitor's handle to the log of its container.
pub struct LogSink {
    /// The file in blocking mode, in which a slow disk blocks the container's output.
    file: Option<LogFile>,
    /// The processes that write the file in non-blocking mode, and that send to a receiver.
    writers: Vec<WriterProcess>,
}

impl LogSink {
    /// Opens the destinations of a container's log. Returns `None` if it has none.
    pub fn open(create: &Create) -> Result<Option<Self>, Failure> {
        let (mut file, mut writers) = (None, Vec::new());
        if let Some(forward) = &create.log_forward {
            let writer = WriterProcess::open(Target::Receiver(forward.clone()));
            writers.push(writer.map_err(|error| {
                Failure::invalid("failed to initialize logging driver", error.to_string())
            })?);
        }
        if let Some(log) = &create.log {
            let operation = format!("opening log {:?}", log.path);
            match log.mode {
                LogMode::Blocking => file = Some(LogFile::open(log).context(&operation)?),
                LogMode::NonBlocking => {
                    let writer = WriterProcess::open(Target::File(log.clone()));
                    writers.push(writer.context(&operation)?);
                }
            }
        }
        Ok((file.is_some() || !writers.is_empty()).then_some(Self { file, writers }))
    }

    /// Returns the descriptors and the events to poll for. Call `handle_ready` when they occur.
    pub fn poll_interests(&self) -> impl Iterator<Item = (RawFd, i16)> {
        self.writers.iter().filter_map(WriterProcess::poll_interest)
    }

    /// Handles the events reported by a poll.
    pub fn handle_ready(&mut self) {
        self.writers
            .iter_mut()
            .for_each(WriterProcess::handle_ready);
    }

    /// Returns whether the container's output must wait for a receiver in blocking mode.
    pub fn is_backpressured(&self) -> bool {
        self.writers.iter().any(WriterProcess::is_backpressured)
    }

    /// Writes one record per piece.
    pub fn write(&mut self, stream: Stream, pieces: &[&[u8]], now: Timestamp) {
        if let Some(file) = &mut self.file {
            file.write(stream, pieces, now);
        }
        for writer in &mut self.writers {
            writer.write(stream, pieces, now);
        }
    }

    /// Returns whether the file has been rotated since the last call.
    pub fn has_rotated(&mut self) -> bool {
        let file = self.file.iter_mut().map(|file| &mut file.rotated);
        let flags = file.chain(self.writers.iter_mut().map(|writer| &mut writer.rotated));
        flags.fold(false, |any, rotated| any | std::mem::take(rotated))
    }

    /// Frees reusable buffers while the log is idle.
    pub fn release_buffers(&mut self) {
        self.file.iter_mut().for_each(LogFile::release_buffers);
        self.writers
            .iter_mut()
            .for_each(WriterProcess::release_buffers);
    }

    /// Flushes pending records, and returns the number of lost records.
    pub fn finish(&mut self) -> u64 {
        let lost: u64 = self.writers.iter_mut().map(WriterProcess::finish).sum();
        lost + self.file.as_ref().map_or(0, |file| file.lost)
    }
}
