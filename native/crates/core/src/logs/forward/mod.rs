//! The log drivers syslog, gelf and fluentd. A `Forwarder` runs in a process of its own, so that a
//! slow receiver never blocks the monitor.

mod connection;
mod fluentd;
mod gelf;
mod syslog;
pub mod tls;

use super::partial::PartialLines;
use super::random::{random_bytes, random_hex};
use super::record::{Stream, Timestamp};
use connection::Connection;
use shoal_protocol::log_forward::{Format, LogForward, Receiver};
use std::io;
use std::os::fd::RawFd;
use std::time::{Duration, Instant};

/// After a record has been dropped because the receiver is unreachable, the following records are
/// dropped for this long without an attempt to connect.
const BACKOFF: Duration = Duration::from_secs(1);

/// One line of output, or a part of a long line.
struct Record<'a> {
    stream: Stream,
    /// The text without its newline.
    line: &'a [u8],
    is_complete: bool,
    time: Timestamp,
}

/// A record in the receiver's format.
#[derive(Default)]
struct Encoded {
    /// Each packet is one write. A record without packets is not sent.
    packets: Vec<Vec<u8>>,
    /// The ID that the receiver must acknowledge.
    ack: Option<String>,
}

/// Sends the log records of one container to a receiver.
pub struct Forwarder {
    settings: LogForward,
    hostname: String,
    connection: Option<Connection>,
    dropped_at: Option<Instant>,
    partial_lines: PartialLines,
}

impl Forwarder {
    /// Creates a forwarder that connects when it sends its first record.
    pub fn new(settings: &LogForward) -> Self {
        Self {
            settings: settings.clone(),
            hostname: rustix::system::uname().nodename().to_string_lossy().into(),
            connection: None,
            dropped_at: None,
            partial_lines: PartialLines::default(),
        }
    }

    /// Reads the receiver's TLS files, if it has any, to report a mistake in them.
    pub fn check_files(&self) -> io::Result<()> {
        match &self.settings.receiver {
            Receiver::Tls { tls, .. } => tls::client_config(tls).map(drop),
            _ => Ok(()),
        }
    }

    pub fn connect(&mut self) -> io::Result<()> {
        let write_timeout = self.settings.timeout_ms.map(Duration::from_millis);
        let read_timeout = self.settings.read_timeout_ms.map(Duration::from_millis);
        let connection = Connection::open(&self.settings.receiver, write_timeout)?;
        if let Some(timeout) = read_timeout {
            connection.set_read_timeout(timeout)?;
        }
        self.connection = Some(connection);
        Ok(())
    }

    /// Returns the descriptor that a forked process must keep open.
    pub fn fd(&self) -> Option<RawFd> {
        self.connection.as_ref().map(Connection::fd)
    }

    /// Sends one record for each piece, and returns how many were dropped.
    pub fn send(&mut self, stream: Stream, pieces: &[&[u8]], time: Timestamp) -> u64 {
        let age_max = self.settings.reconnect_interval_ms;
        // A write to a connection that the receiver has closed would succeed and lose the record.
        self.connection.take_if(|connection| {
            connection.is_closed()
                || age_max.is_some_and(|ms| connection.age() > Duration::from_millis(ms))
        });
        let mut dropped = 0;
        for piece in pieces {
            let line = piece.strip_suffix(b"\n");
            let encoded = self.encode(&Record {
                stream,
                line: line.unwrap_or(piece),
                is_complete: line.is_some(),
                time,
            });
            let is_sent =
                encoded.is_ok_and(|encoded| encoded.packets.is_empty() || self.deliver(&encoded));
            dropped += u64::from(!is_sent);
        }
        dropped
    }

    fn encode(&mut self, record: &Record<'_>) -> io::Result<Encoded> {
        let LogForward {
            receiver, format, ..
        } = &self.settings;
        let packets = match format {
            Format::Fluentd {
                tag,
                fields,
                sub_second_precision,
                request_ack,
            } => {
                let ack = request_ack.then(|| random_hex(12)).transpose()?;
                let partial =
                    self.partial_lines
                        .advance(record.stream, record.is_complete, record.time)?;
                let message = fluentd::Message {
                    tag,
                    fields,
                    partial,
                    has_nanoseconds: *sub_second_precision,
                    ack: ack.as_deref(),
                };
                let packets = vec![message.encode(record)];
                return Ok(Encoded { packets, ack });
            }
            // As in Docker, only fluentd receives empty lines.
            _ if record.line.is_empty() => Vec::new(),
            Format::Syslog {
                tag,
                facility,
                header,
            } => {
                let sender = syslog::Sender {
                    hostname: &self.hostname,
                    tag,
                    facility: *facility,
                    header: *header,
                    is_tls: matches!(receiver, Receiver::Tls { .. }),
                };
                vec![sender.encode(record, syslog::utc_offset(record.time))]
            }
            Format::Gelf {
                fields,
                compression,
                compression_level,
            } => {
                let mut message = gelf::encode(record, &self.hostname, fields)?;
                if matches!(receiver, Receiver::Udp { .. }) {
                    gelf::chunk(gelf::compress(message, *compression, *compression_level)?)?
                } else {
                    message.push(0);
                    vec![message]
                }
            }
        };
        Ok(Encoded { packets, ack: None })
    }

    /// Sends a record, with the configured retries. Returns false if it was dropped.
    fn deliver(&mut self, encoded: &Encoded) -> bool {
        if self.connection.is_some() && self.try_send(encoded).is_ok() {
            return true;
        }
        if self.dropped_at.is_some_and(|at| at.elapsed() < BACKOFF) {
            return false;
        }
        let mut wait_ms = self.settings.retry_wait_ms;
        let mut retries_left = self.settings.retries_max;
        loop {
            match self.connect().and_then(|()| self.try_send(encoded)) {
                Ok(()) => return true,
                Err(error) if error.raw_os_error() == Some(libc::EMSGSIZE) => return false,
                Err(_) if retries_left == Some(0) => break,
                Err(_) => retries_left = retries_left.map(|count| count - 1),
            }
            std::thread::sleep(Duration::from_millis(wait_ms));
            let longer = wait_ms.saturating_add(wait_ms / 2);
            wait_ms = longer.min(self.settings.retry_wait_ms_max).max(wait_ms);
        }
        self.dropped_at = Some(Instant::now());
        false
    }

    /// Closes the connection if the attempt fails.
    fn try_send(&mut self, Encoded { packets, ack }: &Encoded) -> io::Result<()> {
        let mut connection = self.connection.take().ok_or(io::ErrorKind::NotConnected)?;
        for packet in packets {
            connection.send(packet)?;
        }
        if let Some(id) = ack {
            fluentd::read_ack(&mut connection, id)?;
        }
        self.connection = Some(connection);
        Ok(())
    }
}

/// Returns the syslog severity of a stream: informational or error.
fn severity(stream: Stream) -> u8 {
    match stream {
        Stream::Stdout => 6,
        Stream::Stderr => 3,
    }
}

#[cfg(test)]
mod tests;
