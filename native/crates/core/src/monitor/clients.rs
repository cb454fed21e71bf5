//! The clients attached to a process. Each client receives a copy of the output, and its input is
//! forwarded to stdin.

use crate::logs::record::Stream;
use crate::records::RequestedStreams;
use shoal_runtime::sys::socket;
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd, RawFd};
use std::time::{Duration, Instant};

/// A client attached to a container is dropped if it reads nothing for this long. Until then, it
/// blocks the container's output, as in Docker.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(300);
/// The size of Docker's stream frame header: stream number, three zero bytes and length.
const HEADER_BYTES: usize = 8;

/// One attached connection.
pub(super) struct Client {
    socket: OwnedFd,
    wanted: RequestedStreams,
    /// Output that has not been sent yet. While this buffer is not empty, the monitor reads no more
    /// output from the process.
    pending: Vec<u8>,
    sent: usize,
    /// The time since which the client has accepted none of `pending`.
    stalled_since: Option<Instant>,
    /// The client has not closed its write side yet.
    input_open: bool,
    /// The client no longer reads output.
    output_closed: bool,
    /// The client is disconnected once `pending` has been sent.
    closing: bool,
}

impl Client {
    /// Creates a client and starts sending `initial_response` to it.
    pub(super) fn new(
        socket: OwnedFd,
        wanted: RequestedStreams,
        initial_response: Vec<u8>,
    ) -> Self {
        let mut client = Self {
            socket,
            wanted,
            pending: initial_response,
            sent: 0,
            stalled_since: None,
            input_open: true,
            output_closed: false,
            closing: false,
        };
        client.flush(Instant::now());
        client
    }

    pub(super) fn fd(&self) -> RawFd {
        self.socket.as_raw_fd()
    }

    pub(super) fn has_pending_output(&self) -> bool {
        !self.pending.is_empty()
    }

    pub(super) fn writes_to_stdin(&self) -> bool {
        self.wanted.stdin && self.input_open
    }

    /// Returns whether the client is finished and can be removed.
    pub(super) fn is_finished(&self) -> bool {
        (self.output_closed && !self.writes_to_stdin()) || (self.closing && self.pending.is_empty())
    }

    /// Disconnects the client once its pending output has been sent.
    pub(super) fn close_after_flush(&mut self) {
        self.closing = true;
        self.input_open = false;
    }

    /// Returns the events to poll for. Returns `None` if the client is only waiting for room in
    /// stdin; a hangup is not noticed during that time.
    pub(super) fn events(&self, stdin_is_full: bool) -> Option<i16> {
        let mut events = 0;
        if self.has_pending_output() {
            events |= libc::POLLOUT;
        }
        if self.writes_to_stdin() && stdin_is_full {
            return (events != 0 && !self.output_closed).then_some(events);
        }
        if self.input_open {
            events |= libc::POLLIN;
        }
        Some(events)
    }

    /// Returns the time at which the client is dropped if it remains stalled.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.stalled_since.map(|since| since + STALL_TIMEOUT)
    }

    /// Sends a chunk of output, with a frame header unless the process has a terminal.
    pub(super) fn send_output(
        &mut self,
        stream: Stream,
        bytes: &[u8],
        terminal: bool,
        now: Instant,
    ) {
        let wanted = match stream {
            Stream::Stdout => self.wanted.stdout,
            Stream::Stderr => self.wanted.stderr,
        };
        if self.output_closed || self.closing || !wanted {
            return;
        }
        if !terminal {
            self.pending.extend_from_slice(&header(stream, bytes.len()));
        }
        self.pending.extend_from_slice(bytes);
        self.flush(now);
    }

    /// Sends as much pending output as the socket accepts.
    pub(super) fn flush(&mut self, now: Instant) {
        while self.sent < self.pending.len() {
            match socket::send_some(self.socket.as_fd(), &self.pending[self.sent..]) {
                Ok(sent) => {
                    self.sent += sent;
                    self.stalled_since = None;
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.stalled_since.get_or_insert(now);
                    return;
                }
                Err(_) => return self.hang_up(),
            }
        }
        self.pending = Vec::new();
        (self.sent, self.stalled_since) = (0, None);
    }

    /// Stops sending output to the client, and discards what is pending.
    pub(super) fn hang_up(&mut self) {
        self.output_closed = true;
        self.pending = Vec::new();
        (self.sent, self.stalled_since) = (0, None);
    }

    /// Reads input from the client. Returns `None` if nothing is available, and an empty slice at
    /// end of file.
    pub(super) fn receive<'a>(&mut self, buffer: &'a mut [u8]) -> Option<&'a [u8]> {
        match socket::receive_some(self.socket.as_fd(), buffer) {
            Ok(0) => {
                self.input_open = false;
                Some(&[])
            }
            Ok(length) => Some(&buffer[..length]),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => None,
            Err(_) => {
                self.input_open = false;
                self.hang_up();
                Some(&[])
            }
        }
    }
}

/// Builds Docker's frame header for `length` bytes of a stream.
fn header(stream: Stream, length: usize) -> [u8; HEADER_BYTES] {
    let mut header = [0; HEADER_BYTES];
    header[0] = stream.number();
    let length = u32::try_from(length).expect("a chunk is no larger than one read");
    header[4..].copy_from_slice(&length.to_be_bytes());
    header
}
