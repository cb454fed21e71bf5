//! A separate process that writes a log file in non-blocking mode or sends records to a receiver,
//! so that a stalled disk or receiver does not block the monitor. When the buffer of a non-blocking
//! log is full, new records are dropped and counted, as in Docker's ring buffer.

use super::file::LogFile;
use super::forward::Forwarder;
use super::record::{Stream, Timestamp};
use shoal_protocol::calls::{Log, LogMode};
use shoal_protocol::log_forward::LogForward;
use shoal_runtime::streams::close_all_but;
use shoal_runtime::sys::{process, socket};
use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd, RawFd};
use std::time::{Duration, Instant};

/// The maximum size of one message to the writer process, including length prefixes.
const MESSAGE_BYTES_MAX: usize = socket::MESSAGE_BYTES_MAX;
/// The size of a message header: stream number, seconds and nanoseconds.
const HEADER_BYTES: usize = 1 + 8 + 4;
/// The size of the length prefix of each piece.
const LENGTH_BYTES: usize = 4;
/// The size of the writer's report for a message: records processed, records lost, and whether the
/// file was rotated.
const REPORT_BYTES: usize = 8 + 8 + 1;
/// How long the monitor waits for the remaining records after the container has exited.
const FINISH_TIMEOUT: Duration = Duration::from_secs(5);
/// That wait ends early if a receiver in non-blocking mode accepts nothing for this long.
const RECEIVER_STALL_TIMEOUT: Duration = Duration::from_secs(1);
/// In blocking mode, the container's output is not read while this much of it is queued.
const BACKPRESSURE_BYTES: usize = 256 * 1024;
/// The size of the queue in blocking mode. It only fills with the output of an exited container.
const BLOCKING_QUEUE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// What a writer process does with the records.
pub(super) enum Target {
    File(Log),
    Receiver(Box<LogForward>),
}

/// An opened target.
enum Destination {
    File(LogFile),
    Receiver(Forwarder),
}

impl Target {
    fn is_blocking(&self) -> bool {
        matches!(self, Self::Receiver(forward) if forward.mode == LogMode::Blocking)
    }

    fn queued_bytes_max(&self) -> usize {
        let bytes = match self {
            _ if self.is_blocking() => return BLOCKING_QUEUE_BYTES_MAX,
            Self::File(log) => log.max_buffer_bytes,
            Self::Receiver(forward) => forward.max_buffer_bytes,
        };
        usize::try_from(bytes).unwrap_or(usize::MAX)
    }

    /// When the container is created, a receiver in blocking mode must be reachable.
    fn open(&self, is_first: bool) -> io::Result<Destination> {
        match self {
            Self::File(log) => LogFile::open(log).map(Destination::File),
            Self::Receiver(forward) => {
                let mut forwarder = Forwarder::new(forward);
                match (is_first, forward.mode) {
                    (true, LogMode::Blocking) => forwarder.connect()?,
                    (true, LogMode::NonBlocking) => forwarder.check_files()?,
                    (false, _) => {}
                }
                Ok(Destination::Receiver(forwarder))
            }
        }
    }
}

impl Destination {
    fn fd(&self) -> Option<RawFd> {
        match self {
            Self::File(file) => Some(file.fd()),
            Self::Receiver(forwarder) => forwarder.fd(),
        }
    }

    /// Returns the number of lost records, and whether the file was rotated.
    fn write(&mut self, stream: Stream, pieces: &[&[u8]], now: Timestamp) -> (u64, bool) {
        match self {
            Self::File(file) => {
                file.write(stream, pieces, now);
                (
                    std::mem::take(&mut file.lost),
                    std::mem::take(&mut file.rotated),
                )
            }
            Self::Receiver(forwarder) => (forwarder.send(stream, pieces, now), false),
        }
    }
}

/// The monitor's end of the socket to a writer process.
struct Writer {
    socket: OwnedFd,
    /// The pidfd of a process that sends to a receiver. It is killed when this is dropped, because
    /// it could retry forever.
    forwarder: Option<OwnedFd>,
}

impl Drop for Writer {
    fn drop(&mut self) {
        if let Some(pidfd) = &self.forwarder {
            process::signal_pidfd(pidfd.as_fd(), libc::SIGKILL).ok();
        }
    }
}

/// A batch of records with the same stream and timestamp.
struct Message {
    bytes: Vec<u8>,
    records: u64,
    /// The number of output bytes, excluding the header and length prefixes.
    output_bytes: usize,
}

impl Message {
    fn new(stream: Stream, now: Timestamp) -> Self {
        let mut bytes = vec![stream.number()];
        bytes.extend_from_slice(&now.seconds.to_le_bytes());
        bytes.extend_from_slice(&now.nanoseconds.to_le_bytes());
        Self {
            bytes,
            records: 0,
            output_bytes: 0,
        }
    }

    fn has_room(&self, piece: &[u8]) -> bool {
        self.bytes.len() + LENGTH_BYTES + piece.len() <= MESSAGE_BYTES_MAX
    }

    fn add(&mut self, piece: &[u8]) {
        let length = u32::try_from(piece.len()).unwrap_or(u32::MAX);
        self.bytes.extend_from_slice(&length.to_le_bytes());
        self.bytes.extend_from_slice(piece);
        self.records += 1;
        self.output_bytes += piece.len();
    }
}

/// Parses a message into its stream, timestamp and pieces. Returns `None` if it is malformed.
fn parse_message(message: &[u8]) -> Option<(Stream, Timestamp, Vec<&[u8]>)> {
    let (header, mut rest) = message.split_at_checked(HEADER_BYTES)?;
    let stream = [Stream::Stdout, Stream::Stderr]
        .into_iter()
        .find(|stream| stream.number() == header[0])?;
    let now = Timestamp {
        seconds: i64::from_le_bytes(header[1..9].try_into().ok()?),
        nanoseconds: u32::from_le_bytes(header[9..].try_into().ok()?),
    };
    let mut pieces = Vec::new();
    while !rest.is_empty() {
        let (length, after) = rest.split_at_checked(LENGTH_BYTES)?;
        let length = u32::from_le_bytes(length.try_into().ok()?);
        let (piece, after) = after.split_at_checked(usize::try_from(length).ok()?)?;
        pieces.push(piece);
        rest = after;
    }
    Some((stream, now, pieces))
}

/// The monitor's side of a writer process.
pub(super) struct WriterProcess {
    target: Target,
    /// `None` if the process has died. The next write starts a new one.
    writer: Option<Writer>,
    queue: VecDeque<Message>,
    /// The number of output bytes in the queue.
    queued_bytes: usize,
    queued_bytes_max: usize,
    /// The number of records sent to the writer process but not yet acknowledged.
    unacknowledged: u64,
    lost: u64,
    pub(super) rotated: bool,
}

impl WriterProcess {
    /// Opens the target and forks its writer process. The caller must be single-threaded.
    pub(super) fn open(target: Target) -> io::Result<Self> {
        Ok(Self {
            writer: Some(spawn_writer(target.open(true)?)?),
            queue: VecDeque::new(),
            queued_bytes: 0,
            queued_bytes_max: target.queued_bytes_max(),
            target,
            unacknowledged: 0,
            lost: 0,
            rotated: false,
        })
    }

    /// Returns the descriptor and the events to poll for.
    pub(super) fn poll_interest(&self) -> Option<(RawFd, i16)> {
        let write_event = if self.queue.is_empty() {
            0
        } else {
            libc::POLLOUT
        };
        let writer = self.writer.as_ref()?;
        Some((writer.socket.as_raw_fd(), libc::POLLIN | write_event))
    }

    /// Reads the writer's reports and sends queued messages. Call it after a poll.
    pub(super) fn handle_ready(&mut self) {
        self.receive();
        self.send();
    }

    /// Without a process, output must be read, because the next write starts a new one.
    pub(super) fn is_backpressured(&self) -> bool {
        self.target.is_blocking()
            && self.writer.is_some()
            && self.queued_bytes >= BACKPRESSURE_BYTES
    }

    /// Frees unused queue capacity while the log is idle.
    pub(super) fn release_buffers(&mut self) {
        self.queue.shrink_to_fit();
    }

    /// Queues one record per piece, and counts those that do not fit as lost. Never blocks.
    pub(super) fn write(&mut self, stream: Stream, pieces: &[&[u8]], now: Timestamp) {
        let mut message = Message::new(stream, now);
        for piece in pieces {
            let buffered = self.queued_bytes + message.output_bytes;
            if buffered > 0 && buffered + piece.len() > self.queued_bytes_max {
                self.lost += 1;
                continue;
            }
            if !message.has_room(piece) {
                let full = std::mem::replace(&mut message, Message::new(stream, now));
                self.enqueue(full);
            }
            message.add(piece);
        }
        if message.records > 0 {
            self.enqueue(message);
        }
        if self.writer.is_none() {
            // If the restart fails, the queued records wait until the next write.
            self.writer = self.target.open(false).and_then(spawn_writer).ok();
        }
        self.send();
    }

    fn enqueue(&mut self, message: Message) {
        self.queued_bytes += message.output_bytes;
        self.queue.push_back(message);
    }

    fn send(&mut self) {
        while let (Some(writer), Some(message)) = (&self.writer, self.queue.front()) {
            match socket::send_some(writer.socket.as_fd(), &message.bytes) {
                Ok(_) => {
                    self.unacknowledged += message.records;
                    self.queued_bytes -= message.output_bytes;
                    self.queue.pop_front();
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                Err(_) => self.receive(),
            }
        }
    }

    fn receive(&mut self) {
        let mut report = [0u8; REPORT_BYTES];
        while let Some(writer) = &self.writer {
            match socket::receive_some(writer.socket.as_fd(), &mut report) {
                Ok(REPORT_BYTES) => {
                    let [numbers @ .., rotated] = report;
                    let (numbers, _) = numbers.as_chunks::<8>();
                    let written = u64::from_le_bytes(numbers[0]);
                    self.unacknowledged = self.unacknowledged.saturating_sub(written);
                    self.lost += u64::from_le_bytes(numbers[1]);
                    self.rotated |= rotated != 0;
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                // The writer was killed, so unacknowledged records may not have reached the file.
                _ => {
                    self.lost += std::mem::take(&mut self.unacknowledged);
                    self.writer = None;
                }
            }
        }
    }

    /// Waits up to `FINISH_TIMEOUT` for all records to be written, and returns the number of lost
    /// records.
    pub(super) fn finish(&mut self) -> u64 {
        let deadline = Instant::now() + FINISH_TIMEOUT;
        self.handle_ready();
        while let Some((fd, events)) = self.poll_interest()
            && (self.unacknowledged > 0 || !self.queue.is_empty())
        {
            let mut remaining = deadline.saturating_duration_since(Instant::now());
            if matches!(self.target, Target::Receiver(_)) && !self.target.is_blocking() {
                remaining = remaining.min(RECEIVER_STALL_TIMEOUT);
            }
            let mut fds = [process::poll_entry(fd, events)];
            if !matches!(process::poll_for(&mut fds, remaining), Ok(1..)) {
                break;
            }
            self.handle_ready();
        }
        let never_sent: u64 = self.queue.drain(..).map(|message| message.records).sum();
        self.writer = None;
        self.lost += never_sent + std::mem::take(&mut self.unacknowledged);
        self.lost
    }
}

/// Forks the writer process, which exits when the returned socket is closed.
fn spawn_writer(destination: Destination) -> io::Result<Writer> {
    let (socket, writer_end) = socket::pair()?;
    let is_forwarder = matches!(destination, Destination::Receiver(_));
    match process::fork()? {
        process::Side::Parent(pid) => Ok(Writer {
            socket,
            forwarder: is_forwarder.then(|| process::pidfd(pid)).transpose()?,
        }),
        process::Side::Child => {
            // In particular, close the container's pipes, which must not outlive the monitor.
            let mut kept = Vec::from_iter(destination.fd());
            kept.push(writer_end.as_raw_fd());
            close_all_but(&mut kept);
            if is_forwarder {
                process::set_parent_death_signal(libc::SIGKILL).ok();
            }
            // The name is only for display in `ps`.
            rustix::thread::set_name(c"shoal-log").ok();
            serve(&writer_end, destination)
        }
    }
}

fn serve(monitor: &OwnedFd, mut destination: Destination) -> ! {
    let mut buffer = vec![0u8; MESSAGE_BYTES_MAX];
    loop {
        let length = socket::receive(monitor.as_fd(), &mut buffer).unwrap_or(0);
        let Some((stream, now, pieces)) = parse_message(&buffer[..length]) else {
            process::exit_now(0);
        };
        let (lost, rotated) = destination.write(stream, &pieces, now);
        let mut report = [0u8; REPORT_BYTES];
        let records = u64::try_from(pieces.len()).unwrap_or(u64::MAX);
        report[..8].copy_from_slice(&records.to_le_bytes());
        report[8..16].copy_from_slice(&lost.to_le_bytes());
        report[16] = u8::from(rotated);
        // Ignore errors: even if the monitor has exited, its remaining messages are still written.
        drop(socket::send(monitor.as_fd(), &report));
    }
}

#[cfg(test)]
mod tests;
