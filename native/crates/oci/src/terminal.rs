//! Connects a container's terminal to the caller's. Relays I/O in both directions, propagates the
//! window size, and restores the caller's settings on exit.

use rustix::io::Errno;
use rustix::stdio::{stderr, stdin, stdout};
use rustix::termios::{
    OptionalActions, OutputModes, Termios, isatty, tcgetattr, tcgetwinsize, tcsetattr, tcsetwinsize,
};
use shoal_protocol::{Failure, WithContext};
use shoal_runtime::sys::{file, process, socket};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

/// The maximum number of bytes relayed per read, in each direction.
const CHUNK_BYTES: usize = 16 * 1024;
/// The caller's standard streams, any of which may be its terminal.
const STREAMS: [fn() -> BorrowedFd<'static>; 3] = [stdin, stdout, stderr];
/// The buffer size for the name that is sent along with the terminal.
const NAME_BYTES: usize = 4096;

/// The terminal master and the state of the relay.
pub struct Terminal {
    master: OwnedFd,
    /// The caller's terminal and its original settings, to restore on drop.
    saved_settings: Option<(BorrowedFd<'static>, Termios)>,
    /// Input that has not been written to the master yet.
    pending: Vec<u8>,
    stdin_open: bool,
    output_open: bool,
}

impl Terminal {
    /// Receives the terminal master from init, sets it to the caller's window size, and puts the
    /// caller's terminal into raw mode.
    pub fn receive(from: BorrowedFd<'_>) -> Result<Self, Failure> {
        let operation = "receiving the container's terminal";
        let mut name = [0u8; NAME_BYTES];
        let (_, mut fds) = socket::receive_with_fds(from, &mut name).context(operation)?;
        let master = fds
            .pop()
            .ok_or_else(|| Failure::io(operation, &io::Error::from_raw_os_error(libc::EPROTO)))?;
        file::set_nonblocking(master.as_fd()).context(operation)?;
        let mut terminal = Self {
            master,
            saved_settings: None,
            pending: Vec::new(),
            stdin_open: true,
            output_open: true,
        };
        terminal.resize();
        let stdout_is_tty = isatty(stdout());
        if !stdout_is_tty {
            terminal.disable_crlf_translation();
        }
        terminal.make_raw(stdout_is_tty);
        Ok(terminal)
    }

    /// Copies the caller's window size to the container's terminal, if the caller has a terminal.
    pub fn resize(&self) {
        let size = STREAMS
            .iter()
            .find_map(|stream| tcgetwinsize(stream()).ok());
        if let Some(size) = size {
            // Ignore errors, because they only affect the display.
            tcsetwinsize(&self.master, size).ok();
        }
    }

    /// Disables the translation of LF to CR LF, as runc does, for output that goes to a file or
    /// pipe.
    fn disable_crlf_translation(&self) {
        if let Ok(mut settings) = tcgetattr(&self.master) {
            settings.output_modes.remove(OutputModes::ONLCR);
            tcsetattr(&self.master, OptionalActions::Now, &settings).ok();
        }
    }

    /// Puts the caller's terminal into raw mode. If stdout is not a terminal, output processing
    /// stays enabled, because other processes may still write lines to the terminal.
    fn make_raw(&mut self, stdout_is_tty: bool) {
        let found = STREAMS
            .iter()
            .find_map(|stream| Some((stream(), tcgetattr(stream()).ok()?)));
        let Some((terminal, settings)) = found else {
            return;
        };
        let mut raw = settings.clone();
        raw.make_raw();
        if !stdout_is_tty {
            raw.output_modes = settings.output_modes;
        }
        if tcsetattr(terminal, OptionalActions::Now, &raw).is_ok() {
            self.saved_settings = Some((terminal, settings));
        }
    }

    /// Returns the poll entries for the master and for stdin. Stdin is polled only while no input
    /// is pending.
    pub fn poll_entries(&self) -> [libc::pollfd; 2] {
        let write_events = if self.pending.is_empty() {
            0
        } else {
            libc::POLLOUT
        };
        let read_events = if self.output_open { libc::POLLIN } else { 0 };
        let master = if self.output_open || write_events != 0 {
            self.master.as_raw_fd()
        } else {
            -1
        };
        let stdin = if self.stdin_open && self.pending.is_empty() {
            0
        } else {
            -1
        };
        [
            process::poll_entry(master, read_events | write_events),
            process::poll_entry(stdin, libc::POLLIN),
        ]
    }

    /// Relays the data that is ready, given the results of polling `poll_entries`.
    pub fn relay(&mut self, polled: &[libc::pollfd]) {
        let [master, input] = polled else { return };
        if input.revents != 0 {
            let mut chunk = [0u8; CHUNK_BYTES];
            match rustix::io::read(stdin(), &mut chunk) {
                Ok(0) => self.stdin_open = false,
                Ok(count) => self.pending.extend_from_slice(&chunk[..count]),
                Err(Errno::INTR | Errno::AGAIN) => {}
                Err(_) => self.stdin_open = false,
            }
        }
        if !self.pending.is_empty() {
            match rustix::io::write(&self.master, &self.pending) {
                Ok(count) => drop(self.pending.drain(..count)),
                Err(Errno::INTR | Errno::AGAIN) => {}
                Err(_) => {
                    self.pending.clear();
                    self.stdin_open = false;
                }
            }
        }
        if master.revents & (libc::POLLIN | libc::POLLHUP | libc::POLLERR) != 0 {
            self.relay_output();
        }
    }

    /// Copies one chunk from the container to stdout. Returns false if no data is available.
    fn relay_output(&mut self) -> bool {
        let mut chunk = [0u8; CHUNK_BYTES];
        match rustix::io::read(&self.master, &mut chunk) {
            Ok(0) => self.output_open = false,
            Ok(count) => {
                let mut rest = &chunk[..count];
                while !rest.is_empty() {
                    match rustix::io::write(stdout(), rest) {
                        Ok(written) => rest = &rest[written..],
                        Err(Errno::INTR) => {}
                        Err(Errno::AGAIN) => {
                            // Ignore errors, because the next write reports any problem.
                            drop(process::poll(
                                &mut [process::watch(&stdout(), libc::POLLOUT)],
                                -1,
                            ));
                        }
                        // Stdout has no reader, so discard the output, as with a closed pipe.
                        Err(_) => break,
                    }
                }
                return true;
            }
            Err(Errno::INTR | Errno::AGAIN) => {}
            // EIO means that all slave descriptors are closed.
            Err(_) => self.output_open = false,
        }
        false
    }

    /// Relays the remaining output after the process has exited.
    pub fn drain(&mut self) {
        while self.relay_output() {}
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        if let Some((terminal, settings)) = self.saved_settings.take() {
            tcsetattr(terminal, OptionalActions::Drain, &settings).ok();
        }
    }
}
