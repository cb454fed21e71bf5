//! The journald log driver: each record is sent to the journal's socket in its native protocol.

use super::partial::PartialLines;
use super::random::random_hex;
use super::record::{Stream, Timestamp};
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
    partial_lines: PartialLines,
    /// The number of records in this run of the container, including those that were lost.
    ordinal: u64,
}

impl Journal {
    pub fn new(log: &JournalLog) -> Self {
        let mut fields = Vec::new();
        for (name, value) in &log.fields {
            append_field(&mut fields, name, value.as_bytes());
        }
        // The epoch tells the runs of a container apart, each of which counts its records from 1.
        if let Ok(epoch) = random_hex(32) {
            append_field(&mut fields, "CONTAINER_LOG_EPOCH", epoch.as_bytes());
        }
        Self {
            path: PathBuf::from(&log.socket),
            fields,
            socket: None,
            stalled_at: None,
            partial_lines: PartialLines::default(),
            ordinal: 0,
        }
    }

    /// Sends one entry for each piece, and returns how many could not be sent.
    pub fn send(&mut self, stream: Stream, pieces: &[&[u8]], now: Timestamp) -> u64 {
        let mut entry = self.fields.clone();
        let priority = if stream == Stream::Stderr { b"3" } else { b"6" };
        append_field(&mut entry, "PRIORITY", priority);
        let common_length = entry.len();
        let mut lost = 0;
        for piece in pieces {
            entry.truncate(common_length);
            let line = piece.strip_suffix(b"\n");
            self.append_position(&mut entry, stream, line.is_some(), now);
            append_field(&mut entry, "MESSAGE", line.unwrap_or(piece));
            lost += u64::from(self.send_entry(&entry).is_err());
        }
        lost
    }

    /// Appends the time of the next record, its number, and its position in a long line.
    fn append_position(
        &mut self,
        entry: &mut Vec<u8>,
        stream: Stream,
        is_last: bool,
        now: Timestamp,
    ) {
        let mut append = |name, value: &str| append_field(entry, name, value.as_bytes());
        self.ordinal += 1;
        append("CONTAINER_LOG_ORDINAL", &self.ordinal.to_string());
        // A part for which no ID can be generated is still sent.
        let partial = self
            .partial_lines
            .advance(stream, is_last, now)
            .ok()
            .flatten();
        let time = partial.as_ref().map_or(now, |partial| partial.time);
        append("SYSLOG_TIMESTAMP", &time.rfc3339());
        if let Some(partial) = partial {
            append("CONTAINER_PARTIAL_ID", &partial.id);
            append("CONTAINER_PARTIAL_ORDINAL", &partial.ordinal.to_string());
            append("CONTAINER_PARTIAL_LAST", &is_last.to_string());
        }
        if !is_last {
            append("CONTAINER_PARTIAL_MESSAGE", "true");
        }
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

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    fn receive(socket: &UnixDatagram) -> BTreeMap<String, String> {
        let mut buffer = [0; 4096];
        let length = socket.recv(&mut buffer).expect("an entry");
        let (mut rest, mut fields) = (&buffer[..length], BTreeMap::new());
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        while let Some(end) = rest.iter().position(|&byte| byte == b'\n') {
            let value = &rest[end + 9..][..usize::from(rest[end + 1])];
            fields.insert(text(&rest[..end]), text(value));
            rest = &rest[end + 10 + value.len()..];
        }
        fields
    }

    #[test]
    fn the_parts_of_a_long_line_share_an_id_and_a_time() {
        let path = std::env::temp_dir().join(format!("shoal-journal-{}", std::process::id()));
        let socket = UnixDatagram::bind(&path).expect("a socket");
        let mut journal = Journal::new(&JournalLog {
            socket: path.to_string_lossy().into(),
            fields: BTreeMap::new(),
        });
        let at = |seconds| Timestamp {
            seconds,
            nanoseconds: 0,
        };
        let lost = journal.send(Stream::Stdout, &[b"a"], at(1))
            + journal.send(Stream::Stderr, &[b"other\n"], at(2))
            + journal.send(Stream::Stdout, &[b"b\n"], at(3));
        std::fs::remove_file(&path).expect("the socket's file");
        assert_eq!(lost, 0);

        let entries = [(); 3].map(|()| receive(&socket));
        let values = |name: &str| {
            entries
                .each_ref()
                .map(|entry| entry.get(name).map_or("", String::as_str))
        };
        assert_eq!(values("MESSAGE"), ["a", "other", "b"]);
        assert_eq!(values("CONTAINER_LOG_ORDINAL"), ["1", "2", "3"]);
        assert_eq!(values("CONTAINER_PARTIAL_ORDINAL"), ["1", "", "2"]);
        assert_eq!(values("CONTAINER_PARTIAL_LAST"), ["false", "", "true"]);
        assert_eq!(values("CONTAINER_PARTIAL_MESSAGE"), ["true", "", ""]);
        let [first, other, last] = values("CONTAINER_PARTIAL_ID");
        assert_eq!((first.len(), other, last), (64, "", first));
        assert_eq!(values("CONTAINER_LOG_EPOCH").map(str::len), [64; 3]);
        let (one, two) = ("1970-01-01T00:00:01Z", "1970-01-01T00:00:02Z");
        assert_eq!(values("SYSLOG_TIMESTAMP"), [one, two, one]);
    }
}
