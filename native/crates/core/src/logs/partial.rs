//! Numbers the parts of a line that is too long for one record, so that a collector can join them.

use super::random::random_hex;
use super::record::{Stream, Timestamp};
use std::io;

/// Identifies one part of a long line.
#[derive(Clone)]
pub(super) struct Partial {
    pub id: String,
    pub ordinal: u64,
    /// The time of the line's first part.
    pub time: Timestamp,
}

/// The last part of the unfinished line of each stream.
#[derive(Default)]
pub(super) struct PartialLines {
    stdout: Option<Partial>,
    stderr: Option<Partial>,
}

impl PartialLines {
    /// Returns the position of the next record in its line, or `None` if it is a whole line.
    pub(super) fn advance(
        &mut self,
        stream: Stream,
        is_complete: bool,
        time: Timestamp,
    ) -> io::Result<Option<Partial>> {
        let previous = match stream {
            Stream::Stdout => &mut self.stdout,
            Stream::Stderr => &mut self.stderr,
        };
        let partial = Some(match previous.take() {
            Some(partial) => Partial {
                ordinal: partial.ordinal + 1,
                ..partial
            },
            None if is_complete => return Ok(None),
            None => Partial {
                id: random_hex(32)?,
                ordinal: 1,
                time,
            },
        });
        if !is_complete {
            previous.clone_from(&partial);
        }
        Ok(partial)
    }
}
