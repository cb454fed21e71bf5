//! Runs another program with a deadline. It starts no thread, so that processes that fork can use it.

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, pidfd_open};
use std::fs::File;
use std::io::{self, Read, Seek};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

/// The time that a killed program has to exit. One that waits for a hung file system may never exit.
const KILL_WAIT: Duration = Duration::from_secs(1);

/// Like `Command::output`, but kills the program and fails with `TimedOut` after `timeout`.
pub fn output_within(command: &mut Command, timeout: Duration) -> io::Result<Output> {
    let memory_file = || memfd_create(c"output", MemfdFlags::CLOEXEC).map(File::from);
    let (stdout, stderr) = (memory_file()?, memory_file()?);
    let mut child = command
        .stdin(Stdio::null())
        .stdout(stdout.try_clone()?)
        .stderr(stderr.try_clone()?)
        .spawn()?;
    let exited = exits_within(&child, timeout);
    if !matches!(exited, Ok(true)) {
        child.kill()?;
        if exits_within(&child, KILL_WAIT)? {
            child.wait()?;
        }
        exited?;
        let message = format!("it did not finish within {timeout:?}");
        return Err(io::Error::new(io::ErrorKind::TimedOut, message));
    }
    Ok(Output {
        status: child.wait()?,
        stdout: read_all(stdout)?,
        stderr: read_all(stderr)?,
    })
}

fn exits_within(child: &Child, timeout: Duration) -> io::Result<bool> {
    let pidfd = pidfd_open(Pid::from_child(child), PidfdFlags::empty())?;
    let deadline = Instant::now() + timeout;
    loop {
        let left = Timespec::try_from(deadline.saturating_duration_since(Instant::now()))
            .map_err(io::Error::other)?;
        match poll(&mut [PollFd::new(&pidfd, PollFlags::IN)], Some(&left)) {
            Err(Errno::INTR) => {}
            ready => return Ok(ready? > 0),
        }
    }
}

fn read_all(mut file: File) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.rewind()?;
    file.read_to_end(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str, timeout: Duration) -> io::Result<Output> {
        output_within(Command::new("sh").args(["-c", script]), timeout)
    }

    #[test]
    fn returns_the_output_and_the_status() {
        let output = shell("echo a; echo b >&2; exit 3", Duration::from_secs(30)).unwrap();
        assert_eq!(output.status.code(), Some(3));
        assert_eq!(output.stdout, b"a\n");
        assert_eq!(output.stderr, b"b\n");
    }

    #[test]
    fn kills_a_program_at_its_deadline() {
        let error = shell("exec sleep 600", Duration::from_millis(50)).unwrap_err();
        assert_eq!(error.to_string(), "it did not finish within 50ms");
    }
}
