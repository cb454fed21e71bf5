//! The journald log driver: each record is sent to the journal's socket in its native protocol.

use super::record::Stream;
use shoal_protocol::calls::JournalLog;
use std::io;
use std::os::unix::net::UnixDatagram;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// How long the container may be blocked when the journal's queue is full.
const SEND_TIMEOUT: Duration = Duration::from_secs(1);
/// For this long after a send timeout, records are dropped instead of blocking.
const BACKOFF: Duration = Duration::from_secs(10);

/// Sends the log records of one container to the journal.
pub struct Journal {
    path: PathBuf,
    /// The encoded fields that are common to all records.
    fields: Vec<u8>,
    /// Opened on first use, because the writer process of a non-blocking log closes inherited
    /// descriptors.
    socket: Option<UnixDatagram>,
    stalled_at: Option<Instant>,
}

impl Journal {
    pub fn new(log: &JournalLog) -> Self {
        let mut fields = Vec::new();
        for (name, value) in &log.fields {
            append_field(&mut fields, name, value.as_bytes());
        }
        Self {
            path: PathBuf::from(&log.socket),
            fields,
            socket: None,
            stalled_at: None,
        }
    }

    /// Sends one entry for each piece, and returns how many could not be sent.
    pub fn send(&mut self, stream: Stream, pieces: &[&[u8]]) -> u64 {
        let mut entry = self.fields.clone();
        let priority = if stream == Stream::Stderr { b"3" } else { b"6" };
        append_field(&mut entry, "PRIORITY", priority);
        let common_length = entry.len();
        let mut lost = 0;
        for piece in pieces {
            entry.truncate(common_length);
            let line = piece.strip_suffix(b"\n");
            if line.is_none() {
                append_field(&mut entry, "CONTAINER_PARTIAL_MESSAGE", b"true");
            }
            append_field(&mut entry, "MESSAGE", line.unwrap_or(piece));
            lost += u64::from(self.send_entry(&entry).is_err());
        }
        lost
    }

    /// Sends one datagram. The socket is unconnected, so it keeps working after journald restarts.
    fn send_entry(&mut self, entry: &[u8]) -> io::Result<()> {
        let socket = match &mut self.socket {
            Some(socket) => socket,
            empty => {
                let socket = UnixDatagram::unbound()?;
                socket.set_write_timeout(Some(SEND_TIMEOUT))?;
                empty.insert(socket)
            }
        };
        if self.stalled_at.is_some_and(|at| at.elapsed() >= BACKOFF) {
            socket.set_nonblocking(false)?;
            self.stalled_at = None;
        }
        let error = loop {
            match socket.send_to(entry, &self.path) {
                Ok(_) => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => break error,
            }
        };
        if error.kind() == io::ErrorKind::WouldBlock && self.stalled_at.is_none() {
            socket.set_nonblocking(true)?;
            self.stalled_at = Some(Instant::now());
        }
        Err(error)
    }
}

/// Appends a field in the protocol's binary format, in which a value cannot inject additional
/// fields.
fn append_field(entry: &mut Vec<u8>, name: &str, value: &[u8]) {
    entry.extend_from_slice(name.as_bytes());
    entry.push(b'\n');
    entry.extend_from_slice(&(value.len() as u64).to_le_bytes());
    entry.extend_from_slice(value);
    entry.push(b'\n');
}
