//! A container's terminal on the caller's: bytes both ways, the size, and the caller's settings back at the end.

use rustix::io::Errno;
use rustix::stdio::{stderr, stdin, stdout};
use rustix::termios::{
    OptionalActions, OutputModes, Termios, isatty, tcgetattr, tcgetwinsize, tcsetattr, tcsetwinsize,
};
use shoal_protocol::{Doing, Failure};
use shoal_runtime::sys::{file, process, socket};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

/// Bytes that are carried at once, each way.
const CHUNK_BYTES: usize = 16 * 1024;
/// The caller's streams, of which any may be its terminal.
const STREAMS: [fn() -> BorrowedFd<'static>; 3] = [stdin, stdout, stderr];
/// Room for the name that comes with a terminal.
const NAME_BYTES: usize = 4096;

/// The master end, and what is on its way.
pub struct Terminal {
    master: OwnedFd,
    /// The caller's terminal and its settings, while they are changed.
    changed: Option<(BorrowedFd<'static>, Termios)>,
    /// Input that the master has not taken yet.
    pending: Vec<u8>,
    stdin_open: bool,
    output_open: bool,
}

impl Terminal {
    /// Takes the master end that init has sent, sets it to the caller's size and the caller's terminal to pass every key on.
    pub fn receive(from: BorrowedFd<'_>) -> Result<Self, Failure> {
        let doing = "receiving the container's terminal";
        let mut name = [0u8; NAME_BYTES];
        let (_, mut fds) = socket::receive_with_fds(from, &mut name).doing(doing)?;
        let master = fds
            .pop()
            .ok_or_else(|| Failure::io(doing, &io::Error::from_raw_os_error(libc::EPROTO)))?;
        file::set_nonblocking(master.as_fd()).doing(doing)?;
        let mut terminal = Self {
            master,
            changed: None,
            pending: Vec::new(),
            stdin_open: true,
            output_open: true,
        };
        terminal.resize();
        let shown = isatty(stdout());
        if !shown {
            terminal.keep_line_ends();
        }
        terminal.make_raw(shown);
        Ok(terminal)
    }

    /// Gives the container's terminal the size of the caller's, if that is one.
    pub fn resize(&self) {
        let size = STREAMS
            .iter()
            .find_map(|stream| tcgetwinsize(stream()).ok());
        if let Some(size) = size {
            // A failure changes nothing but the looks.
            tcsetwinsize(&self.master, size).ok();
        }
    }

    /// Output that goes to a file or pipe ends its lines with LF, not with the CR LF that a terminal shows them by, as with runc.
    fn keep_line_ends(&self) {
        if let Ok(mut settings) = tcgetattr(&self.master) {
            settings.output_modes.remove(OutputModes::ONLCR);
            tcsetattr(&self.master, OptionalActions::Now, &settings).ok();
        }
    }

    /// Passes every key on. Where the output is not shown on it (`shown`), others may still write lines to it.
    fn make_raw(&mut self, shown: bool) {
        let found = STREAMS
            .iter()
            .find_map(|stream| Some((stream(), tcgetattr(stream()).ok()?)));
        let Some((terminal, settings)) = found else {
            return;
        };
        let mut raw = settings.clone();
        raw.make_raw();
        if !shown {
            raw.output_modes = settings.output_modes;
        }
        if tcsetattr(terminal, OptionalActions::Now, &raw).is_ok() {
            self.changed = Some((terminal, settings));
        }
    }

    /// Entries to poll: the master, and the caller's input while the master takes it.
    pub fn polled(&self) -> [libc::pollfd; 2] {
        let writing = if self.pending.is_empty() {
            0
        } else {
            libc::POLLOUT
        };
        let reading = if self.output_open { libc::POLLIN } else { 0 };
        let master = if self.output_open || writing != 0 {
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
            process::poll_entry(master, reading | writing),
            process::poll_entry(stdin, libc::POLLIN),
        ]
    }

    /// Carries what `polled` said is there.
    pub fn carry(&mut self, polled: &[libc::pollfd]) {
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
            self.output();
        }
    }

    /// One chunk from the container to the caller; false when there is none now.
    fn output(&mut self) -> bool {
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
                            // The write that follows tells what is wrong, if anything.
                            drop(process::poll(
                                &mut [process::watch(&stdout(), libc::POLLOUT)],
                                -1,
                            ));
                        }
                        // Nobody reads: what the container says is lost, as with a closed pipe.
                        Err(_) => break,
                    }
                }
                return true;
            }
            Err(Errno::INTR | Errno::AGAIN) => {}
            // EIO: every slave end is closed.
            Err(_) => self.output_open = false,
        }
        false
    }

    /// Carries what is left once the program has ended.
    pub fn drain(&mut self) {
        while self.output() {}
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        if let Some((terminal, settings)) = self.changed.take() {
            tcsetattr(terminal, OptionalActions::Drain, &settings).ok();
        }
    }
}
