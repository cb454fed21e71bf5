//! The standard streams of one process. Output goes to a sink and to the attached clients, and
//! client input goes to stdin.

use super::clients::Client;
use crate::logs::framer::Framer;
use crate::logs::record::{Stream, Timestamp};
use crate::logs::sink::LogSink;
use crate::records::RequestedStreams;
use shoal_protocol::calls::ConsoleSize;
use shoal_runtime::streams::{Stdio, Streams as Pipes};
use shoal_runtime::sys::process::{self, poll_entry};
use shoal_runtime::sys::{file, socket};
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, AsRawFd, OwnedFd, RawFd};
use std::time::{Duration, Instant};

/// The maximum number of consecutive reads from one stream, so that continuous output does not
/// starve commands.
const CONSECUTIVE_READS_MAX: usize = 8;
/// The maximum number of clients attached to one process.
pub(super) const CLIENTS_MAX: usize = 64;
/// The maximum number of bytes of health check output to keep, as in Docker.
const CAPTURE_BYTES_MAX: usize = 4096;

/// Where output goes in addition to the attached clients.
pub(super) enum Sink {
    Discard,
    Log(Box<LogSink>),
    /// The first bytes of the output, and whether it was truncated.
    Capture(Vec<u8>, bool),
}

/// The monitor's ends of a process's standard streams.
pub(super) enum HostStdio {
    Pipes(Pipes),
    /// The socket over which the process sends the master of its terminal.
    Console(OwnedFd),
}

impl HostStdio {
    /// Creates the standard streams, and returns the process's ends and the monitor's ends.
    pub(super) fn new(terminal: bool, stdin: bool) -> io::Result<(Stdio, Self)> {
        if terminal {
            let (host_end, console_socket) = socket::pair()?;
            return Ok((Stdio::Terminal { console_socket }, Self::Console(host_end)));
        }
        let input = stdin.then(file::pipe).transpose()?.unzip();
        let (output, errors) = (file::pipe()?, file::pipe()?);
        let ends = |stdin, stdout, stderr| Pipes {
            stdin,
            stdout,
            stderr,
        };
        let process_stdio = Stdio::Fds(ends(input.0, output.1, errors.1));
        Ok((
            process_stdio,
            Self::Pipes(ends(input.1, output.0, errors.0)),
        ))
    }
}

struct Output {
    stream: Stream,
    from: File,
    framer: Framer,
}

impl Output {
    fn watch(&self) -> libc::pollfd {
        process::watch(&self.from, libc::POLLIN)
    }
}

struct Input {
    writer: File,
    pending: Vec<u8>,
    /// Whether to close stdin once `pending` has been written.
    closing: bool,
    /// Whether enlarging the pipe has already been attempted.
    enlarged: bool,
}

/// The size to which a stdin pipe grows once it has filled up. With the default of 64 KiB, every
/// read causes a context switch between the monitor and the process.
const INPUT_PIPE_BYTES: usize = 1024 * 1024;

/// The open standard streams of a process, and its attached clients.
pub(super) struct Streams {
    terminal: Option<OwnedFd>,
    outputs: Vec<Output>,
    input: Option<Input>,
    /// Whether stdin closes when a client closes its input (Docker's `StdinOnce`).
    stdin_once: bool,
    clients: Vec<Client>,
    pub(super) sink: Sink,
}

/// The results of poll(2), by descriptor. Descriptors opened after the poll are not included.
pub(super) struct PollResults(pub(super) Vec<libc::pollfd>);

impl PollResults {
    /// Returns the events for a descriptor, or 0 if it was not polled.
    pub(super) fn events_for(&self, fd: RawFd) -> i16 {
        self.0
            .iter()
            .find(|polled| polled.fd == fd)
            .map_or(0, |polled| polled.revents)
    }
}

impl Streams {
    /// Creates streams without descriptors. Call `open` to add them.
    pub(super) fn new(stdin_once: bool, sink: Sink) -> Self {
        Self {
            terminal: None,
            outputs: Vec::new(),
            input: None,
            stdin_once,
            clients: Vec::new(),
            sink,
        }
    }

    /// Takes ownership of the monitor's ends of the streams.
    pub(super) fn open(&mut self, ends: HostStdio) -> io::Result<()> {
        let output = |stream, from: OwnedFd| -> io::Result<Output> {
            file::set_nonblocking(from.as_fd())?;
            Ok(Output {
                stream,
                from: File::from(from),
                framer: Framer::default(),
            })
        };
        let input = |writer: OwnedFd| -> io::Result<Input> {
            file::set_nonblocking(writer.as_fd())?;
            Ok(Input {
                writer: File::from(writer),
                pending: Vec::new(),
                closing: false,
                enlarged: false,
            })
        };
        match ends {
            HostStdio::Console(console) => {
                let master = socket::receive_fd(console.as_fd());
                let master = master.ok_or(io::ErrorKind::UnexpectedEof)?;
                self.terminal = Some(master.try_clone()?);
                self.outputs = vec![output(Stream::Stdout, master.try_clone()?)?];
                self.input = Some(input(master)?);
            }
            HostStdio::Pipes(pipes) => {
                self.outputs = vec![
                    output(Stream::Stdout, pipes.stdout)?,
                    output(Stream::Stderr, pipes.stderr)?,
                ];
                self.input = pipes.stdin.map(input).transpose()?;
            }
        }
        Ok(())
    }

    pub(super) fn has_terminal(&self) -> bool {
        self.terminal.is_some()
    }

    /// Resizes the terminal, which makes the kernel signal its foreground processes. Returns false
    /// if there is no terminal.
    pub(super) fn resize(&self, size: ConsoleSize) -> io::Result<bool> {
        let Some(master) = &self.terminal else {
            return Ok(false);
        };
        process::set_terminal_size(master.as_fd(), size.rows, size.columns)?;
        Ok(true)
    }

    /// Attaches a client and sends it `initial_response`. Returns the socket as the error if there
    /// are too many clients.
    pub(super) fn attach(
        &mut self,
        socket: OwnedFd,
        mut wanted: RequestedStreams,
        initial_response: Vec<u8>,
    ) -> Result<(), OwnedFd> {
        if self.clients.len() >= CLIENTS_MAX {
            return Err(socket);
        }
        wanted.stdin &= self.input.is_some();
        self.clients
            .push(Client::new(socket, wanted, initial_response));
        Ok(())
    }

    /// Returns whether no client is attached.
    pub(super) fn has_no_clients(&self) -> bool {
        self.clients.is_empty()
    }

    /// Returns whether all output streams have ended.
    pub(super) fn is_drained(&self) -> bool {
        self.outputs.is_empty()
    }

    fn is_backpressured(&self) -> bool {
        self.clients.iter().any(Client::has_pending_output)
            || matches!(&self.sink, Sink::Log(log) if log.is_backpressured())
    }

    fn log_poll_interests(&self) -> impl Iterator<Item = (RawFd, i16)> {
        let log = match &self.sink {
            Sink::Log(log) => Some(log),
            Sink::Discard | Sink::Capture(..) => None,
        };
        log.into_iter().flat_map(|log| log.poll_interests())
    }

    fn stdin_is_full(&self) -> bool {
        self.input
            .as_ref()
            .is_some_and(|input| !input.pending.is_empty())
    }

    /// Appends the descriptors to poll to `fds`.
    pub(super) fn watch(&self, fds: &mut Vec<libc::pollfd>) {
        // Do not poll the outputs while a client is behind, because poll would report a hangup over
        // and over.
        if !self.is_backpressured() {
            fds.extend(self.outputs.iter().map(Output::watch));
        }
        fds.extend(
            self.log_poll_interests()
                .map(|(fd, events)| poll_entry(fd, events)),
        );
        if let Some(input) = &self.input
            && self.stdin_is_full()
        {
            fds.push(poll_entry(input.writer.as_raw_fd(), libc::POLLOUT));
        }
        let is_stdin_full = self.stdin_is_full();
        fds.extend(
            self.clients
                .iter()
                .filter_map(|client| Some(poll_entry(client.fd(), client.events(is_stdin_full)?))),
        );
    }

    /// Returns when the longest-stalled client will be dropped.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.clients.iter().filter_map(Client::deadline).min()
    }

    /// Transfers available input and output. With `drop_stalled`, clients that have been stalled
    /// for too long are disconnected.
    pub(super) fn handle_ready(
        &mut self,
        ready: &PollResults,
        buffer: &mut [u8],
        drop_stalled: bool,
    ) {
        let now = Instant::now();
        let is_log_ready = self
            .log_poll_interests()
            .any(|(fd, _)| ready.events_for(fd) != 0);
        if is_log_ready && let Sink::Log(log) = &mut self.sink {
            log.handle_ready();
        }
        if let Some(input) = &self.input
            && ready.events_for(input.writer.as_raw_fd()) != 0
        {
            self.flush_stdin();
        }
        for index in 0..self.clients.len() {
            self.serve(index, ready, buffer, now);
        }
        self.read_ready(ready, buffer, false);
        self.clients.retain(|client| {
            let timed_out =
                drop_stalled && client.deadline().is_some_and(|deadline| now >= deadline);
            !timed_out && !client.is_finished()
        });
    }

    fn serve(&mut self, index: usize, ready: &PollResults, buffer: &mut [u8], now: Instant) {
        let client = &mut self.clients[index];
        let events = ready.events_for(client.fd());
        if events & libc::POLLOUT != 0 {
            client.flush(now);
        }
        if events & (libc::POLLIN | libc::POLLHUP | libc::POLLERR) == 0 {
            return;
        }
        if events & (libc::POLLHUP | libc::POLLERR) != 0 {
            client.hang_up();
        }
        let writes_to_stdin = client.writes_to_stdin();
        match client.receive(buffer) {
            None => {}
            Some([]) if writes_to_stdin => self.end_of_client_input(index),
            Some(bytes) if writes_to_stdin => {
                if let Some(input) = &mut self.input {
                    input.pending.extend_from_slice(bytes);
                    self.flush_stdin();
                }
            }
            // Discard input from a client that is not attached to stdin.
            Some(_) => {}
        }
    }

    /// Handles the end of a client's input as Docker does. With `stdin_once`, stdin is closed.
    /// Otherwise, stdin stays open for other clients and this client is disconnected.
    fn end_of_client_input(&mut self, index: usize) {
        if self.terminal.is_some() {
            return;
        }
        if !self.stdin_once {
            self.clients[index].close_after_flush();
            return;
        }
        if let Some(input) = &mut self.input {
            input.closing = true;
            self.flush_stdin();
        }
    }

    fn flush_stdin(&mut self) {
        let Some(input) = &mut self.input else { return };
        let mut written = 0;
        while written < input.pending.len() {
            match input.writer.write(&input.pending[written..]) {
                Ok(length) => written += length,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    if std::mem::replace(&mut input.enlarged, true) {
                        break;
                    }
                    // This fails for a terminal and above the kernel's limit, in which case the
                    // size is unchanged.
                    let _ = rustix::pipe::fcntl_setpipe_size(&input.writer, INPUT_PIPE_BYTES);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => {
                    // The process has closed its stdin.
                    self.input = None;
                    return;
                }
            }
        }
        if written < input.pending.len() {
            input.pending.drain(..written);
            return;
        }
        input.pending = Vec::new();
        if input.closing {
            self.input = None;
        }
    }

    /// Reads the output streams that are ready. Stdout comes first, because a failing process
    /// usually prints its error last.
    fn read_ready(&mut self, ready: &PollResults, buffer: &mut [u8], force: bool) {
        let mut index = 0;
        while index < self.outputs.len() {
            let has_data = ready.events_for(self.outputs[index].from.as_raw_fd()) != 0;
            if has_data && !self.read(index, buffer, force) {
                self.close_output(index);
            } else {
                index += 1;
            }
        }
    }

    /// Reads the available output, and returns false at the end of the stream. With `force`, it
    /// reads even if a client is behind.
    fn read(&mut self, index: usize, buffer: &mut [u8], force: bool) -> bool {
        for _ in 0..CONSECUTIVE_READS_MAX {
            if !force && self.is_backpressured() {
                return true;
            }
            match self.outputs[index].from.read(buffer) {
                Ok(0) => return false,
                Ok(length) => {
                    self.dispatch_output(index, &buffer[..length]);
                    if length < buffer.len() && !force {
                        return true;
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return true,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                // A terminal master returns EIO once all descriptors of the other side are closed.
                Err(_) => return false,
            }
        }
        true
    }

    fn dispatch_output(&mut self, index: usize, bytes: &[u8]) {
        let output = &mut self.outputs[index];
        match &mut self.sink {
            Sink::Discard => {}
            Sink::Log(log) => output.framer.push(bytes, &mut |pieces| {
                log.write(output.stream, pieces, Timestamp::now());
            }),
            Sink::Capture(output_bytes, truncated) => {
                let remaining_capacity = CAPTURE_BYTES_MAX - output_bytes.len();
                output_bytes.extend_from_slice(&bytes[..bytes.len().min(remaining_capacity)]);
                *truncated |= bytes.len() > remaining_capacity;
            }
        }
        let now = Instant::now();
        for client in &mut self.clients {
            client.send_output(output.stream, bytes, self.terminal.is_some(), now);
        }
    }

    fn close_output(&mut self, index: usize) {
        let mut output = self.outputs.remove(index);
        if let Sink::Log(log) = &mut self.sink {
            output.framer.finish(&mut |pieces| {
                log.write(output.stream, pieces, Timestamp::now());
            });
        }
    }

    /// Reads the remaining output of an exited process, until all writers have closed or `timeout`
    /// expires. It does not wait for slow clients, whose output stays pending.
    pub(super) fn drain(&mut self, timeout: Duration, buffer: &mut [u8]) {
        let deadline = Instant::now() + timeout;
        while !self.outputs.is_empty() {
            let mut fds: Vec<libc::pollfd> = self.outputs.iter().map(Output::watch).collect();
            let remaining = deadline.saturating_duration_since(Instant::now());
            if !matches!(process::poll_for(&mut fds, remaining), Ok(1..)) {
                break;
            }
            self.read_ready(&PollResults(fds), buffer, true);
        }
        self.finish();
    }

    /// Returns the captured output. If it was truncated, "..." is appended, as in Docker.
    pub(super) fn captured(&mut self) -> String {
        let Sink::Capture(output_bytes, truncated) = &mut self.sink else {
            return String::new();
        };
        let mut text = String::from_utf8_lossy(output_bytes).into_owned();
        if *truncated {
            text.push_str("...");
        }
        text
    }

    /// Frees buffers while the streams are idle.
    pub(super) fn release_buffers(&mut self) {
        if let Sink::Log(log) = &mut self.sink {
            log.release_buffers();
        }
    }

    /// Returns whether the log has been rotated since the last call.
    pub(super) fn has_rotated(&mut self) -> bool {
        match &mut self.sink {
            Sink::Log(log) => log.has_rotated(),
            Sink::Discard | Sink::Capture(..) => false,
        }
    }

    /// Flushes the log, and returns the number of lost records.
    pub(super) fn finish_log(&mut self) -> u64 {
        match &mut self.sink {
            Sink::Log(log) => log.finish(),
            _ => 0,
        }
    }

    /// Stops reading, logs any partial lines, and disconnects each client once its pending output
    /// is sent.
    pub(super) fn finish(&mut self) {
        while !self.outputs.is_empty() {
            self.close_output(0);
        }
        self.input = None;
        for client in &mut self.clients {
            client.close_after_flush();
        }
        self.clients.retain(|client| !client.is_finished());
    }
}
