//! Waits for a foreground process while forwarding signals, relaying terminal I/O and reaping
//! orphans.

use crate::terminal::Terminal;
use shoal_protocol::{Failure, WithContext};
use shoal_runtime::signals;
use shoal_runtime::sys::{file, process};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// Signals that concern the runtime itself and are not forwarded.
const NOT_FORWARDED: [i32; 3] = [libc::SIGCHLD, libc::SIGPIPE, libc::SIGURG];
/// Signals that cannot be watched: SIGKILL and SIGSTOP cannot be blocked, and libc reserves 32 and 33.
const UNWATCHED: [i32; 4] = [libc::SIGKILL, libc::SIGSTOP, 32, 33];
const SIGNAL_MAX: i32 = 64;

/// Blocks signals and reads them from a signalfd.
pub struct ForegroundWait {
    signals: OwnedFd,
}

impl ForegroundWait {
    /// Starts blocking signals. Call this before creating the process, so that no signal is lost.
    pub fn begin() -> Result<Self, Failure> {
        let watched: Vec<i32> = (1..=SIGNAL_MAX)
            .filter(|signal| !UNWATCHED.contains(signal))
            .collect();
        process::block_only(&watched)
            .and_then(|()| process::signal_fd(&watched))
            .map(|signals| Self { signals })
            .context("watching signals")
    }

    /// Waits for the child `pid` to exit. Returns its exit code, or 128 plus the signal number if a
    /// signal killed it.
    pub fn wait(
        &self,
        pid: i32,
        pidfd: BorrowedFd<'_>,
        mut terminal: Option<&mut Terminal>,
    ) -> Result<u8, Failure> {
        let operation = "waiting for the container's process";
        loop {
            if let Some(code) = reap(pid).context(operation)? {
                if let Some(terminal) = terminal {
                    terminal.drain();
                }
                return Ok(code as u8);
            }
            let none = process::poll_entry(-1, 0);
            let [master, stdin] = terminal
                .as_deref()
                .map_or([none; 2], Terminal::poll_entries);
            let signal_entry = process::watch(&self.signals, libc::POLLIN);
            let mut fds = [signal_entry, master, stdin];
            process::poll(&mut fds, -1).context(operation)?;
            if let Some(terminal) = terminal.as_deref_mut() {
                terminal.relay(&fds[1..]);
            }
            while let Some(signal) = process::next_signal(self.signals.as_fd()) {
                if signal == libc::SIGWINCH
                    && let Some(terminal) = terminal.as_deref()
                {
                    terminal.resize();
                } else if !NOT_FORWARDED.contains(&signal) {
                    // Ignore errors, because the process may have just exited.
                    drop(process::signal_pidfd(pidfd, signal));
                }
            }
        }
    }
}

/// Reaps all exited children. Returns the exit code of `pid` if it is one of them.
fn reap(pid: i32) -> io::Result<Option<i32>> {
    while let (exited @ 1.., status) = process::wait(-1, libc::WNOHANG)? {
        if exited == pid {
            return Ok(Some(signals::decode_wait_status(status).0));
        }
    }
    Ok(None)
}

/// Writes a PID file atomically.
pub fn write_pid_file(path: &std::path::Path, pid: i32) -> Result<(), Failure> {
    let operation = format!("writing --pid-file {}", path.display());
    let name = path
        .file_name()
        .and_then(|name| name.to_str())
        .ok_or_else(|| Failure::invalid(&operation, "the path has no file name"))?;
    let dir = path.parent().and_then(|dir| dir.to_str()).unwrap_or("/");
    let dir = file::open_dir(dir).context(&operation)?;
    let temp_name = format!(".{name}");
    let fd = file::openat(
        dir.as_fd(),
        &temp_name,
        libc::O_WRONLY | libc::O_CREAT | libc::O_TRUNC | libc::O_NOFOLLOW,
        0o644,
    )
    .context(&operation)?;
    io::Write::write_all(&mut std::fs::File::from(fd), pid.to_string().as_bytes())
        .context(&operation)?;
    file::rename(dir.as_fd(), &temp_name, name).context(operation)
}
