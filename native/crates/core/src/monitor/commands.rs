//! Handles the commands that the core sends to a monitor. Each command is one message.

use super::execs::Waiter;
use super::{Monitor, StartWaiter};
use crate::records::{self, Attached, Command, Message};
use shoal_protocol::calls::{self, ConsoleSize, Exec, Status};
use shoal_protocol::{Failure, FailureCode, WithContext};
use shoal_runtime::channel::ParentMessage;
use shoal_runtime::sys::{process, socket};
use shoal_runtime::{cgroup, signals};
use std::fs::File;
use std::io::{Read, Seek};
use std::os::fd::{AsFd, OwnedFd};
use std::time::{Duration, Instant};

/// The maximum size of a command. Larger payloads are passed as a file descriptor.
const COMMAND_BYTES_MAX: usize = 4096;

/// The delay before a failed attempt to end a pause is repeated.
const THAW_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Sends a message to the core. Errors are ignored, because a disconnected core later reads the
/// state from disk.
pub(super) fn respond(socket: &OwnedFd, message: &Message) {
    drop(socket::send(socket.as_fd(), &records::encode(message)));
}

impl Monitor {
    /// Reads and executes one command from a connection. Some commands are answered later.
    // Not inlined, to keep this buffer out of the caller's stack frame, which stays allocated while
    // the monitor is idle.
    #[inline(never)]
    pub(super) fn command(&mut self, index: usize) {
        let mut buffer = [0u8; COMMAND_BYTES_MAX];
        let socket = self.connections[index].socket.as_fd();
        let (length, fds) = socket::receive_with_fds(socket, &mut buffer).unwrap_or_default();
        let command = (length > 0).then(|| serde_json::from_slice::<Command>(&buffer[..length]));
        let Some(Ok(command)) = command else {
            // The connection was closed, or the message is not a valid command.
            self.connections[index].closed = true;
            return;
        };
        let reply = match self.execute(index, command, fds) {
            Ok(Some(reply)) => reply,
            // The response has already been sent, or is sent later.
            Ok(None) => return,
            Err(failure) => Message::Failed { failure },
        };
        respond(&self.connections[index].socket, &reply);
    }

    fn execute(
        &mut self,
        index: usize,
        command: Command,
        fds: Vec<OwnedFd>,
    ) -> Result<Option<Message>, Failure> {
        let mut fds = fds.into_iter();
        let done = |()| Some(Message::Done);
        match command {
            Command::Subscribe => {
                self.subscribe(index);
                Ok(None)
            }
            Command::Start => self.begin_start(index).map(|()| None),
            Command::Kill { signal, all } => self.kill(signal, all).map(done),
            Command::Pause => self.pause().map(done),
            Command::TimedPause { resume_after_ms } => {
                let resume_at = Instant::now() + Duration::from_millis(resume_after_ms.into());
                self.pause()?;
                self.resume_at = Some(resume_at);
                Ok(Some(Message::Done))
            }
            Command::Lease {
                deadline_ms,
                grace_ms,
                stop_signal,
            } => self
                .renew_lease(deadline_ms, grace_ms, stop_signal)
                .map(done),
            Command::Resume => self.resume().map(done),
            Command::Attach { attached } => self.attach(attached, fds.next()).map(done),
            Command::Resize { exec, size } => self.resize(exec.as_deref(), size).map(done),
            Command::Exec { attached } => {
                let exec = read_exec(fds.next())?;
                let connection = self.connections[index].socket.try_clone();
                let waiter = Waiter {
                    connection: connection.context("answering an exec")?,
                    client: attached.zip(fds.next()),
                };
                self.begin_exec(exec, waiter).map(|()| None)
            }
            Command::Execs => Ok(Some(Message::Execs {
                execs: self.execs.list(),
            })),
        }
    }

    /// Subscribes the connection to all events, and sends it the current status and the recent
    /// health check results.
    fn subscribe(&mut self, index: usize) {
        let connection = &mut self.connections[index];
        connection.subscribed = true;
        respond(
            &connection.socket,
            &Message::Status {
                status: self.status,
                started_at_ms: self.started_at_ms,
            },
        );
        for message in self.health.iter().flat_map(|health| health.messages()) {
            respond(&connection.socket, &message);
        }
        // A new core subscribes when it adopts the container. If a start is pending, the core that
        // requested it has died, so report the result to the new core.
        if self.start_waiter.is_some()
            && let Ok(socket) = connection.socket.try_clone()
        {
            self.start_waiter = Some(StartWaiter {
                socket,
                has_exec_pipe: false,
            });
        }
    }

    fn begin_start(&mut self, index: usize) -> Result<(), Failure> {
        let id = &self.container.id;
        let operation = format!("starting container {id}");
        if self.status != Status::Created || self.start_waiter.is_some() {
            return Err(Failure::conflict(
                operation,
                "the container has already been started",
            ));
        }
        if self.lease.as_ref().is_some_and(|lease| lease.has_expired()) {
            return Err(Failure::conflict(operation, "its lease has expired"));
        }
        let socket = self.connections[index].socket.try_clone();
        let waiter = StartWaiter {
            socket: socket.context(&operation)?,
            has_exec_pipe: false,
        };
        if let Some(runtime) = &self.runtime {
            let started_at_ms = process::now_ms();
            self.finish_external_start(started_at_ms, runtime.start(), waiter);
            return Ok(());
        }
        let Some(channel) = &self.channel else {
            return Err(Failure::conflict(operation, "its init process has exited"));
        };
        ParentMessage::Start
            .send(channel.as_fd())
            .context(&operation)?;
        self.start_waiter = Some(waiter);
        Ok(())
    }

    pub(super) fn kill(&mut self, signal: i32, all: bool) -> Result<(), Failure> {
        let operation = format!(
            "signalling container {} with {}",
            self.container.id,
            signals::name(signal)
        );
        if self.runtime.is_some() && signal != libc::SIGKILL {
            return self.signal_with_runtime(signal, all);
        }
        // SIGKILL only needs to reach init, because its death kills the whole PID namespace.
        if all && signal != libc::SIGKILL {
            cgroup::signal_all(self.driver.as_ref(), &self.container.cgroup, signal);
        } else {
            process::signal_pidfd(self.pidfd.as_fd(), signal).context(&operation)?;
        }
        // Frozen processes cannot handle signals.
        if self.status == Status::Paused {
            self.resume()?;
        }
        Ok(())
    }

    /// Only the runtime can deliver a signal inside a sandbox. SIGKILL does not depend on it.
    fn signal_with_runtime(&mut self, signal: i32, all: bool) -> Result<(), Failure> {
        // A frozen sandbox would not answer the runtime.
        if self.status == Status::Paused {
            self.resume()?;
        }
        let runtime = self.runtime.as_ref().expect("checked by the caller");
        runtime.kill(signal, all).map_err(|failure| {
            let has_exited = process::readable(&self.pidfd, 0).unwrap_or(false);
            Failure {
                errno: has_exited.then_some(libc::ESRCH),
                ..failure
            }
        })
    }

    fn pause(&mut self) -> Result<(), Failure> {
        self.check_status("pausing", Status::Running, "is not running")?;
        self.driver.freeze(&self.container.cgroup)?;
        if let Some(health) = &mut self.health {
            health.suspend();
        }
        self.set_status(Status::Paused);
        Ok(())
    }

    fn resume(&mut self) -> Result<(), Failure> {
        self.check_status("resuming", Status::Paused, "is not paused")?;
        self.driver.thaw(&self.container.cgroup)?;
        self.resume_at = None;
        if let Some(health) = &mut self.health {
            health.resume(Instant::now());
            // A check that the pause has interrupted ends only now, when its reaper can run.
            self.kill_probe();
        }
        self.set_status(Status::Running);
        Ok(())
    }

    /// Resumes the container if the time limit of its pause has passed.
    pub(super) fn end_expired_pause(&mut self) {
        if self.resume_at.is_none_or(|at| Instant::now() < at) {
            return;
        }
        match self.resume() {
            Ok(()) => self.broadcast(&Message::PauseExpired),
            Err(_) => self.resume_at = Some(Instant::now() + THAW_RETRY_DELAY),
        }
    }

    fn check_status(&self, action: &str, expected: Status, message: &str) -> Result<(), Failure> {
        if self.status == expected {
            return Ok(());
        }
        let id = &self.container.id;
        Err(Failure::conflict(
            format!("{action} container {id}"),
            format!("Container {id} {message}"),
        ))
    }

    fn set_status(&mut self, status: Status) {
        self.status = status;
        self.broadcast(&Message::Changed { status });
    }

    fn attach(&mut self, attached: Attached, client: Option<OwnedFd>) -> Result<(), Failure> {
        let operation = format!("attaching to container {}", self.container.id);
        let client = client
            .ok_or_else(|| Failure::invalid(&operation, "the command has no client connection"))?;
        let value = serde_json::json!({"terminal": self.streams.has_terminal()});
        let initial_response = initial_response(attached.request, value);
        let result = self
            .streams
            .attach(client, attached.wanted, initial_response);
        result.map_err(|_| {
            Failure::new(
                FailureCode::Full,
                operation,
                "too many clients are attached to it",
            )
        })
    }

    fn resize(&mut self, exec: Option<&str>, size: ConsoleSize) -> Result<(), Failure> {
        let id = &self.container.id;
        let (operation, resized) = match exec {
            Some(exec) => (
                format!("resizing exec {exec} of container {id}"),
                self.execs.running(exec)?.streams.resize(size),
            ),
            None => (
                format!("resizing container {id}"),
                self.streams.resize(size),
            ),
        };
        if resized.context(&operation)? {
            return Ok(());
        }
        Err(Failure::conflict(operation, "it has no terminal"))
    }
}

/// Encodes the response frame for a call whose connection then becomes a stream.
pub(super) fn initial_response(request: u64, value: serde_json::Value) -> Vec<u8> {
    let body = calls::reply(request, &Ok(value));
    let mut frame = Vec::with_capacity(4 + body.len());
    shoal_protocol::write_frame(&mut frame, &body)
        .expect("writing a short frame to memory cannot fail");
    frame
}

/// Reads an exec request from a file descriptor. Its environment can be too large for a message.
fn read_exec(body: Option<OwnedFd>) -> Result<Exec, Failure> {
    let operation = "reading an exec";
    let body =
        body.ok_or_else(|| Failure::invalid(operation, "the command has no request body"))?;
    let mut text = Vec::new();
    let mut file = File::from(body);
    file.rewind()
        .and_then(|()| file.read_to_end(&mut text))
        .context(operation)?;
    serde_json::from_slice(&text).map_err(|error| Failure::invalid(operation, error.to_string()))
}
