//! Waiting for a program in the foreground: signals go on to it, its terminal is carried, what it leaves behind is reaped.

use crate::terminal::Terminal;
use shoal_protocol::{Doing, Failure};
use shoal_runtime::signals;
use shoal_runtime::sys::{file, process};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// Signals that are about this process and not about the program.
const OWN: [i32; 3] = [libc::SIGCHLD, libc::SIGPIPE, libc::SIGURG];
/// Signals that cannot be waited for: not blockable, and the two that the C library keeps for itself.
const UNWATCHED: [i32; 4] = [libc::SIGKILL, libc::SIGSTOP, 32, 33];
const SIGNAL_MAX: i32 = 64;

/// Every signal held back, to be read from a descriptor.
pub struct ForegroundWait {
    signals: OwnedFd,
}

impl ForegroundWait {
    /// Holds signals back from now on; to be done before the program is made, so that none is lost.
    pub fn begin() -> Result<Self, Failure> {
        let watched: Vec<i32> = (1..=SIGNAL_MAX)
            .filter(|signal| !UNWATCHED.contains(signal))
            .collect();
        process::block_only(&watched)
            .and_then(|()| process::signal_fd(&watched))
            .map(|signals| Self { signals })
            .doing("watching signals")
    }

    /// Waits until the child `pid` has ended; gives its exit code, 128+signal when one killed it.
    pub fn wait(
        &self,
        pid: i32,
        pidfd: BorrowedFd<'_>,
        mut terminal: Option<&mut Terminal>,
    ) -> Result<u8, Failure> {
        let doing = "waiting for the container's program";
        loop {
            if let Some(code) = reap(pid).doing(doing)? {
                if let Some(terminal) = terminal {
                    terminal.drain();
                }
                return Ok(code as u8);
            }
            let none = process::poll_entry(-1, 0);
            let [master, stdin] = terminal.as_deref().map_or([none; 2], Terminal::polled);
            let own = process::watch(&self.signals, libc::POLLIN);
            let mut fds = [own, master, stdin];
            process::poll(&mut fds, -1).doing(doing)?;
            if let Some(terminal) = terminal.as_deref_mut() {
                terminal.carry(&fds[1..]);
            }
            while let Some(signal) = process::next_signal(self.signals.as_fd()) {
                if signal == libc::SIGWINCH
                    && let Some(terminal) = terminal.as_deref()
                {
                    terminal.resize();
                } else if !OWN.contains(&signal) {
                    // It may have ended a moment ago.
                    drop(process::signal_pidfd(pidfd, signal));
                }
            }
        }
    }
}

/// Reaps every child that has ended; the exit code when `pid` is among them.
fn reap(pid: i32) -> io::Result<Option<i32>> {
    while let (ended @ 1.., status) = process::wait(-1, libc::WNOHANG)? {
        if ended == pid {
            return Ok(Some(signals::exit_of(status).0));
        }
    }
    Ok(None)
}

/// Writes a process id so that it is read whole or not at all.
pub fn write_pid_file(path: &std::path::Path, pid: i32) -> Result<(), Failure> {
    let writing = format!("writing --pid-file {}", path.display());
    let name = path
        .file_name()
        .and_then(|name| name.to_str())
        .ok_or_else(|| Failure::invalid(&writing, "it names no file"))?;
    let dir = path.parent().and_then(|dir| dir.to_str()).unwrap_or("/");
    let dir = file::open_dir(dir).doing(&writing)?;
    let draft = format!(".{name}");
    let fd = file::openat(
        dir.as_fd(),
        &draft,
        libc::O_WRONLY | libc::O_CREAT | libc::O_TRUNC | libc::O_NOFOLLOW,
        0o644,
    )
    .doing(&writing)?;
    io::Write::write_all(&mut std::fs::File::from(fd), pid.to_string().as_bytes())
        .doing(&writing)?;
    file::rename(dir.as_fd(), &draft, name).doing(writing)
}
