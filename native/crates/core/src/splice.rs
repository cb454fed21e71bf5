//! `shoal-core splice`: copies one direction of a stream between two sockets of the daemon, so that
//! the bytes of a large transfer do not pass through its event loop.
//!
//! The source is descriptor 3 and the target is descriptor 4. Neither is closed or shut down, so
//! the daemon sees the end of the source when it reads again. Standard input closes when the daemon
//! exits.

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::pipe::{self, PipeFlags, SpliceFlags};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::process::ExitCode;

/// The most that is copied at once, and the size of the target's send buffer.
const BUFFER_BYTES: usize = 1024 * 1024;
/// The daemon takes back a source that has been silent for this long.
const IDLE_TIMEOUT: Timespec = Timespec {
    tv_sec: 2,
    tv_nsec: 0,
};

/// The exit codes, which src/io/native/splice.ts reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// The source has ended or is idle, and all that was read has been written.
    Returned = 0,
    /// Nothing was read, because the copy could not be set up. A release without this command
    /// also exits with 1.
    NotStarted = 1,
    SourceFailed = 3,
    TargetClosed = 4,
    /// The daemon has exited, or a system call has failed and bytes may be lost.
    Abandoned = 5,
}

pub fn run() -> ExitCode {
    // SAFETY: this process opens and closes nothing before the daemon's descriptors are in use, and
    // a descriptor that is not open only makes the system calls fail.
    let (source, target) = unsafe { (BorrowedFd::borrow_raw(3), BorrowedFd::borrow_raw(4)) };
    let outcome = copy(source, target, io::stdin().as_fd()).err();
    ExitCode::from(outcome.unwrap_or(Outcome::Returned) as u8)
}

fn copy(source: BorrowedFd, target: BorrowedFd, daemon: BorrowedFd) -> Result<(), Outcome> {
    let (reader, writer) = pipe::pipe_with(PipeFlags::CLOEXEC).or(Err(Outcome::NotStarted))?;
    // The default sizes also work, with more context switches.
    let _ = pipe::fcntl_setpipe_size(&writer, BUFFER_BYTES);
    // A fixed size would turn off the kernel's tuning of a TCP socket.
    if rustix::net::sockopt::socket_domain(target) == Ok(rustix::net::AddressFamily::UNIX) {
        let _ = rustix::net::sockopt::set_socket_send_buffer_size_force(target, BUFFER_BYTES);
    }
    let flags = SpliceFlags::NONBLOCK;
    while wait(source, PollFlags::IN, daemon, Some(&IDLE_TIMEOUT))? {
        let mut pending = match pipe::splice(source, None, &writer, None, BUFFER_BYTES, flags) {
            Ok(0) => break,
            Ok(length) => length,
            Err(Errno::AGAIN | Errno::INTR) => continue,
            Err(_) => return Err(Outcome::SourceFailed),
        };
        while pending > 0 {
            match pipe::splice(&reader, None, target, None, pending, flags) {
                Ok(length) => pending -= length,
                // As in Docker, a client may stop reading for as long as it stays connected.
                Err(Errno::AGAIN | Errno::INTR) => {
                    wait(target, PollFlags::OUT, daemon, None)?;
                }
                Err(Errno::PIPE | Errno::CONNRESET) => return Err(Outcome::TargetClosed),
                Err(_) => return Err(Outcome::Abandoned),
            }
        }
    }
    Ok(())
}

/// Waits until `socket` is ready. Returns false after the timeout.
fn wait(
    socket: BorrowedFd,
    events: PollFlags,
    daemon: BorrowedFd,
    timeout: Option<&Timespec>,
) -> Result<bool, Outcome> {
    let mut fds = [
        PollFd::new(&socket, events),
        PollFd::new(&daemon, PollFlags::IN),
    ];
    match poll(&mut fds, timeout) {
        Ok(count) if fds[1].revents().is_empty() => Ok(count > 0),
        Err(Errno::INTR) => Ok(true),
        _ => Err(Outcome::Abandoned),
    }
}
