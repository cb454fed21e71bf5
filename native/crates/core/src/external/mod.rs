//! Runs a container with another OCI runtime, such as runc, crun or gVisor's runsc.
//!
//! The runtime creates, starts and signals the container, and starts exec processes. It always
//! detaches, so these processes become children of the monitor, which is a subreaper. Pausing,
//! limits, statistics and OOM events use the container's cgroup, as with the built-in runtime.

mod config;
mod program;

use self::program::{COMMAND_TIMEOUT, START_TIMEOUT};
use crate::{bundle, records, store};
use shoal_protocol::calls::Runtime;
use shoal_protocol::oci::{Process, Spec};
use shoal_protocol::{Failure, WithContext};
use shoal_runtime::streams::Streams;
use shoal_runtime::sys::{file, process, socket};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

/// Holds the `Runtime`, so that a container can be deleted after the daemon's settings have changed.
const RUNTIME_FILE: &str = "runtime.json";
const PROCESS_FILE: &str = "process.json";
const PID_FILE: &str = "process.pid";
const CONSOLE_SOCKET: &str = "console.sock";

/// One container of an external runtime.
pub struct ExternalRuntime {
    runtime: Runtime,
    bundle: PathBuf,
    id: String,
}

/// The standard streams of a new process.
pub enum ProcessStdio<'a> {
    /// The runtime inherits the process's ends of the pipes, and passes them on.
    Pipes {
        process: Streams,
        /// The monitor's end of stderr, on which a failing runtime may explain itself.
        errors: &'a OwnedFd,
    },
    Terminal,
}

/// A process that the runtime has left to the monitor.
pub struct Spawned {
    pub pid: i32,
    pub pidfd: OwnedFd,
    /// The socket over which the runtime has sent the terminal's master, if there is a terminal.
    pub console: Option<OwnedFd>,
}

impl ExternalRuntime {
    /// Records the runtime in an empty bundle.
    pub fn new(runtime: Runtime, bundle: &Path, id: &str) -> Result<Self, Failure> {
        fs::write(bundle.join(RUNTIME_FILE), records::encode(&runtime))
            .context(format_args!("writing {RUNTIME_FILE}"))?;
        Ok(Self {
            runtime,
            bundle: bundle.to_path_buf(),
            id: id.to_owned(),
        })
    }

    /// Returns the runtime that a bundle names, if any.
    pub fn open(bundle: &Path, id: &str) -> Option<Self> {
        Some(Self {
            runtime: store::read(bundle, RUNTIME_FILE)?,
            bundle: bundle.to_path_buf(),
            id: id.to_owned(),
        })
    }

    pub fn name(&self) -> &str {
        &self.runtime.name
    }

    pub fn allows_sandbox(&self) -> bool {
        self.runtime.allows_sandbox
    }

    /// Creates the container, whose root is mounted in the bundle.
    pub fn create(&self, spec: &Spec, stdio: ProcessStdio<'_>) -> Result<Spawned, Failure> {
        let has_rro = config::has_recursive_read_only(spec) && self.supports_mount_option("rro");
        let config = records::encode(&config::container(spec, has_rro));
        fs::write(self.bundle.join(bundle::CONFIG_FILE), config)
            .context(format_args!("writing {}", bundle::CONFIG_FILE))?;
        let bundle = self.bundle.to_string_lossy();
        self.spawn(&["create", "--bundle", &bundle], stdio, START_TIMEOUT)
    }

    pub fn start(&self) -> Result<(), Failure> {
        self.run(&["start", &self.id], None, START_TIMEOUT)
    }

    pub fn kill(&self, signal: i32, all: bool) -> Result<(), Failure> {
        let signal = signal.to_string();
        let flags: &[&str] = if all { &["--all"] } else { &[] };
        let args = [&["kill"], flags, &[&self.id, &signal]].concat();
        self.run(&args, None, COMMAND_TIMEOUT)
    }

    /// Starts a process in the running container.
    pub fn exec(&self, process: &Process, stdio: ProcessStdio<'_>) -> Result<Spawned, Failure> {
        let path = self.bundle.join(PROCESS_FILE);
        fs::write(&path, records::encode(&config::process(process)))
            .context(format_args!("writing {PROCESS_FILE}"))?;
        let args = ["exec", "--detach", "--process", &path.to_string_lossy()];
        self.spawn(&args, stdio, COMMAND_TIMEOUT)
    }

    pub fn delete(&self) -> Result<(), Failure> {
        self.run(&["delete", "--force", &self.id], None, COMMAND_TIMEOUT)
    }

    /// Runs a command that leaves a process behind.
    fn spawn(
        &self,
        args: &[&str],
        stdio: ProcessStdio<'_>,
        timeout: Duration,
    ) -> Result<Spawned, Failure> {
        let operation = format!("taking over a process from the runtime {}", self.name());
        let dir = file::open_dir(&self.bundle).context(&operation)?;
        for name in [PID_FILE, CONSOLE_SOCKET] {
            // The files exist only after an earlier command.
            drop(file::remove_at(dir.as_fd(), name));
        }
        let pid_path = self.bundle.join(PID_FILE);
        let pid_file = pid_path.to_string_lossy();
        let mut args = [args, &["--pid-file", &pid_file]].concat();
        // The bundle's own path can be too long for a socket address.
        let console_path = format!("{}/{CONSOLE_SOCKET}", shared_path(&dir));
        let (listener, pipes) = match stdio {
            ProcessStdio::Pipes { process, errors } => (None, Some((process, errors))),
            ProcessStdio::Terminal => {
                args.extend(["--console-socket", &console_path]);
                let listener = socket::listen(dir.as_fd(), CONSOLE_SOCKET, libc::SOCK_STREAM, 1);
                (Some(listener.context(&operation)?), None)
            }
        };
        args.push(&self.id);
        self.run(&args, pipes, timeout)?;
        let take_over = || -> io::Result<Spawned> {
            let text = fs::read_to_string(&pid_path).unwrap_or_default();
            let no_pid =
                |_| io::Error::other("it wrote no PID file; check that it is an OCI runtime");
            let pid = text.trim().parse().map_err(no_pid)?;
            expect_child(pid)?;
            Ok(Spawned {
                pid,
                pidfd: process::pidfd(pid)?,
                console: listener.as_ref().map(accept_console).transpose()?,
            })
        };
        take_over().context(&operation)
    }
}

/// Returns a path at which a runtime can open one of this process's descriptors.
pub fn shared_path(fd: &OwnedFd) -> String {
    format!("/proc/{}/fd/{}", std::process::id(), fd.as_raw_fd())
}

/// Fails unless the process is a child of this one. Its exit would otherwise go unnoticed.
fn expect_child(pid: i32) -> io::Result<()> {
    use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    match Pid::from_raw(pid.max(0)).map(|pid| waitid(WaitId::Pid(pid), options)) {
        Some(Ok(_)) => Ok(()),
        _ => Err(io::Error::other(format!(
            "process {pid} in its PID file is not a descendant of the runtime"
        ))),
    }
}

fn accept_console(listener: &OwnedFd) -> io::Result<OwnedFd> {
    let timeout_ms = i32::try_from(COMMAND_TIMEOUT.as_millis()).unwrap_or(i32::MAX);
    if process::readable(listener, timeout_ms)? {
        let console = socket::accept(listener.as_fd())?;
        if process::readable(&console, timeout_ms)? {
            return Ok(console);
        }
    }
    Err(io::Error::other("it did not send a terminal"))
}
