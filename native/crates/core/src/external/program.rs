//! Executes the program of an external runtime with a deadline, and reads its errors.

use super::ExternalRuntime;
use serde::Deserialize;
use shoal_protocol::{Failure, describe};
use shoal_runtime::output_within;
use shoal_runtime::streams::Streams;
use shoal_runtime::sys::{affinity, file, process};
use std::fs::{self, File};
use std::io::{self, Read, Seek};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

/// The time limit for `create` and `start`. It is shorter than the core's wait for a monitor.
pub(super) const START_TIMEOUT: Duration = Duration::from_secs(25);
/// The time limit for all other commands. The monitor does not read output in the meantime.
pub(super) const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);
/// The time that a killed runtime has to exit.
const KILL_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum length of a runtime's error text, in bytes.
const ERROR_BYTES_MAX: u64 = 2048;
const LOG_FILE: &str = "log.json";
/// The runtime's state directory, which holds only this container.
const STATE_DIR: &str = "state";

/// A line of a runtime's log, in runc's format.
#[derive(Deserialize)]
struct LogLine {
    level: String,
    msg: String,
}

/// The output of the `features` command.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Features {
    mount_options: Vec<String>,
}

impl ExternalRuntime {
    /// Runs one command. `pipes` holds the streams of a process that the command leaves behind, and
    /// the other end of their stderr.
    pub(super) fn run(
        &self,
        args: &[&str],
        pipes: Option<(Streams, &OwnedFd)>,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let log_path = self.bundle.join(LOG_FILE);
        let execute = || -> io::Result<Option<String>> {
            fs::write(&log_path, "")?;
            let mut command = self.command();
            command.arg("--root").arg(self.bundle.join(STATE_DIR));
            command.arg("--log").arg(&log_path);
            command.args(["--log-format", "json"]).args(args);
            let mut errors = set_stdio(&mut command, pipes)?;
            let mut child = command.spawn()?;
            drop(command);
            let status = wait_within(&mut child, timeout)?;
            Ok((!status.success()).then(|| {
                last_error(&fs::read_to_string(&log_path).unwrap_or_default())
                    .or_else(|| read_errors(&mut errors))
                    .unwrap_or_else(|| status.to_string())
            }))
        };
        let (name, path) = (self.name(), &self.runtime.path);
        let reason = match execute() {
            Ok(None) => return Ok(()),
            Ok(Some(reason)) => reason,
            Err(error) => format!(
                "cannot run {path:?}, the program of the runtime {name}: {}",
                describe(&error).to_lowercase()
            ),
        };
        let operation = format!("running `{name} {}`", args[0]);
        Err(Failure::system(operation, reason))
    }

    /// Returns whether the runtime declares that it knows a mount option.
    pub(super) fn supports_mount_option(&self, option: &str) -> bool {
        output_within(self.command().arg("features"), COMMAND_TIMEOUT)
            .ok()
            .and_then(|output| serde_json::from_slice::<Features>(&output.stdout).ok())
            .is_some_and(|features| features.mount_options.iter().any(|known| known == option))
    }

    fn command(&self) -> Command {
        // The container would inherit a narrowed CPU affinity.
        affinity::restore();
        let mut command = Command::new(&self.runtime.path);
        command.args(&self.runtime.args).current_dir(&self.bundle);
        // runc would pass the daemon's systemd sockets on to the container.
        command.env_remove("NOTIFY_SOCKET").env_remove("LISTEN_FDS");
        // SAFETY: both functions only make system calls, and do not allocate.
        unsafe {
            command.pre_exec(|| {
                process::reset_signals()?;
                // The rollback after a monitor's death must not race with the runtime.
                process::set_parent_death_signal(libc::SIGKILL)
            });
        }
        command
    }
}

/// Sets the streams of a command, and returns the file from which its stderr can be read.
fn set_stdio(command: &mut Command, pipes: Option<(Streams, &OwnedFd)>) -> io::Result<File> {
    let Some((streams, errors)) = pipes else {
        let errors = File::from(file::memory_file(c"errors", &[])?);
        command.stdin(Stdio::null()).stdout(Stdio::null());
        command.stderr(errors.try_clone()?);
        return Ok(errors);
    };
    command.stdin(streams.stdin.map_or_else(Stdio::null, Stdio::from));
    command.stdout(streams.stdout).stderr(streams.stderr);
    file::set_nonblocking(errors.as_fd())?;
    Ok(File::from(errors.try_clone()?))
}

fn wait_within(child: &mut Child, timeout: Duration) -> io::Result<ExitStatus> {
    let pidfd = process::pidfd(child.id().cast_signed())?;
    let exits_within = |timeout| {
        process::poll_for(&mut [process::watch(&pidfd, libc::POLLIN)], timeout).map(|n| n > 0)
    };
    if exits_within(timeout)? {
        return child.wait();
    }
    child.kill()?;
    if exits_within(KILL_TIMEOUT)? {
        child.wait()?;
    }
    Err(io::Error::other(format!(
        "it did not finish within {timeout:?}"
    )))
}

fn last_error(log: &str) -> Option<String> {
    let lines = log.lines().rev();
    let mut lines = lines.filter_map(|line| serde_json::from_str::<LogLine>(line).ok());
    let line = lines.find(|line| ["error", "fatal"].contains(&line.level.as_str()))?;
    read_errors(&mut io::Cursor::new(line.msg))
}

fn read_errors(errors: &mut (impl Read + Seek)) -> Option<String> {
    let mut bytes = Vec::new();
    // A pipe cannot be rewound, and ends with EAGAIN if a process still holds it.
    drop(errors.rewind());
    drop(errors.take(ERROR_BYTES_MAX).read_to_end(&mut bytes));
    let text = String::from_utf8_lossy(&bytes).trim().to_owned();
    (!text.is_empty()).then_some(text)
}
