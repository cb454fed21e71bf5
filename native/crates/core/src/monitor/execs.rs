//! Runs exec processes in the container. They are children of the monitor, so it always obtains
//! their wait status.

use super::Monitor;
use super::commands::{initial_response, respond};
use super::exit::DRAIN_TIMEOUT;
use super::external::with_stdio;
use super::session::Session;
use super::streams::{HostStdio, PollResults, Sink, Streams};
use crate::records::{Attached, Message};
use shoal_protocol::calls::{Exec, ExecExit, ExecState, Status};
use shoal_protocol::oci::{self, Process};
use shoal_protocol::{Failure, FailureCode, WithContext};
use shoal_runtime::channel::{self, InitMessage};
use shoal_runtime::exec::{self, ExecOptions};
use shoal_runtime::signals;
use shoal_runtime::sys::process;
use std::collections::VecDeque;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::time::{Duration, Instant};

/// The maximum number of concurrent execs per container. Each needs up to five descriptors.
const RUNNING_MAX: usize = 128;
/// The number of exited execs that remain available for queries. The oldest is dropped first.
const EXITED_MAX: usize = 256;
/// The maximum length of an exec ID, in bytes.
const ID_BYTES_MAX: usize = 128;

/// Connections that wait for the start of an exec.
pub(super) struct Waiter {
    pub(super) connection: OwnedFd,
    /// The client connection that carries the exec's streams.
    pub(super) client: Option<(Attached, OwnedFd)>,
}

/// Why a process was started.
enum Purpose {
    /// A client requested the exec under this ID.
    Requested {
        id: String,
        waiter: Option<Waiter>,
    },
    Probe,
}

/// An exec process that is still running, or that still has output or attached clients.
pub(super) struct Running {
    purpose: Purpose,
    pid: i32,
    pidfd: OwnedFd,
    /// Set while a process that must leave no children is running.
    session: Option<Session>,
    /// Set until the process has called exec, at which point its streams are opened.
    startup: Option<Startup>,
    pub(super) streams: Streams,
    started_at_ms: u64,
    failure: Option<Failure>,
    /// Set once the process has exited: the deadline for reading its remaining output.
    drain_deadline: Option<Instant>,
}

struct Startup {
    /// `None` if an external runtime has already reported that the process has started.
    channel: Option<OwnedFd>,
    host_stdio: HostStdio,
}

/// All execs of a container.
#[derive(Default)]
pub(super) struct Execs {
    running: Vec<Running>,
    exited: VecDeque<ExecState>,
    /// A health check whose processes may have survived SIGKILL.
    blocked_probe: Option<Session>,
}

impl Running {
    fn has_id(&self, exec_id: &str) -> bool {
        matches!(&self.purpose, Purpose::Requested { id, .. } if id == exec_id)
    }

    fn is_done(&self) -> bool {
        self.drain_deadline.is_some() && self.streams.is_drained() && self.streams.has_no_clients()
    }
}

impl Execs {
    /// Appends the descriptors to poll to `fds`.
    pub(super) fn watch(&self, fds: &mut Vec<libc::pollfd>) {
        for exec in &self.running {
            match &exec.startup {
                Some(startup) => {
                    let channel = startup.channel.as_ref();
                    fds.extend(channel.map(|fd| process::watch(fd, libc::POLLIN)));
                }
                None => exec.streams.watch(fds),
            }
        }
    }

    /// Returns the earliest deadline for draining the output of an exited exec, or for ending a
    /// session.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let sessions = self.running.iter().flat_map(|exec| &exec.session);
        let has_output = |exec: &&Running| !exec.streams.is_drained();
        self.running
            .iter()
            .filter(has_output)
            .filter_map(|exec| exec.drain_deadline)
            .chain(sessions.filter_map(Session::deadline))
            .min()
    }

    /// Transfers available input and output. A stalled exec client is never dropped, because it is
    /// the only recipient of the output.
    pub(super) fn handle_stream_events(&mut self, ready: &PollResults, buffer: &mut [u8]) {
        for exec in &mut self.running {
            exec.streams.handle_ready(ready, buffer, false);
        }
        self.remove_finished();
    }

    /// Closes the streams of exited execs whose output is drained or whose deadline has passed, and
    /// removes the finished execs.
    fn remove_finished(&mut self) {
        let now = Instant::now();
        for exec in &mut self.running {
            if let Some(until) = exec.drain_deadline
                && (now >= until || exec.streams.is_drained())
            {
                exec.streams.finish();
            }
        }
        self.running.retain(|exec| !exec.is_done());
    }

    /// Returns the exec with this ID, or an error if it is unknown or has exited.
    pub(super) fn running(&self, id: &str) -> Result<&Running, Failure> {
        let found = self.running.iter().find(|exec| exec.has_id(id));
        found
            .filter(|exec| exec.drain_deadline.is_none())
            .ok_or_else(|| {
                let operation = format!("looking for exec {id}");
                if self.contains(id) {
                    Failure::conflict(operation, "the exec has exited")
                } else {
                    Failure::not_found(operation, format!("No such exec instance: {id}"))
                }
            })
    }

    fn contains(&self, id: &str) -> bool {
        self.running.iter().any(|exec| exec.has_id(id))
            || self.exited.iter().any(|exec| exec.exec_id == id)
    }

    /// Lists the exited execs in the order in which they exited, followed by the running ones.
    pub(super) fn list(&self) -> Vec<ExecState> {
        let running = self
            .running
            .iter()
            .filter(|exec| exec.drain_deadline.is_none());
        let running = running.filter_map(|exec| match &exec.purpose {
            Purpose::Requested { id, .. } => Some(ExecState {
                exec_id: id.clone(),
                pid: exec.pid,
                started_at_ms: exec.started_at_ms,
                exit: None,
            }),
            Purpose::Probe => None,
        });
        self.exited.iter().cloned().chain(running).collect()
    }

    fn record_exit(&mut self, state: ExecState) {
        if self.exited.len() >= EXITED_MAX {
            self.exited.pop_front();
        }
        self.exited.push_back(state);
    }
}

impl Monitor {
    /// Starts an exec that a client requested. The result is sent to `waiter` later.
    pub(super) fn begin_exec(&mut self, exec: Exec, waiter: Waiter) -> Result<(), Failure> {
        let container = &self.container.id;
        let operation = format!("starting exec {:?} in container {container}", exec.exec_id);
        let refuse = |code, message: String| Err(Failure::new(code, &operation, message));
        let problem = match self.status {
            Status::Running => None,
            Status::Paused => Some("is paused, unpause the container before exec"),
            Status::Created | Status::Stopped => Some("is not running"),
        };
        if let Some(problem) = problem {
            let message = format!("Container {container} {problem}");
            return refuse(FailureCode::Conflict, message);
        }
        if exec.exec_id.is_empty() || exec.exec_id.len() > ID_BYTES_MAX {
            return refuse(
                FailureCode::Invalid,
                format!("execId must be 1 to {ID_BYTES_MAX} bytes long"),
            );
        }
        if self.execs.contains(&exec.exec_id) {
            return refuse(
                FailureCode::AlreadyExists,
                "an exec with this execId already exists".into(),
            );
        }
        if self.execs.running.len() >= RUNNING_MAX {
            return refuse(
                FailureCode::Full,
                format!("{RUNNING_MAX} execs are already running in the container"),
            );
        }
        let mut process = exec.process;
        process.console_size = exec.console_size.map(|size| oci::ConsoleSize {
            height: size.rows,
            width: size.columns,
        });
        let purpose = Purpose::Requested {
            id: exec.exec_id,
            waiter: Some(waiter),
        };
        self.begin_process(
            &process,
            exec.stdin,
            purpose,
            Sink::Discard,
            exec.ends_with_client,
        )
    }

    /// Starts a health check process and captures its output.
    pub(super) fn begin_probe(&mut self, process: &Process) -> Result<(), Failure> {
        let pids = || self.driver.pids(&self.container.cgroup);
        self.execs
            .blocked_probe
            .take_if(|session| !session.kill_leftovers(&pids));
        if self.execs.blocked_probe.is_some() {
            return Err(Failure::system(
                "starting the health check",
                "the previous check is blocked in the kernel, for example by a mount that is not responding",
            ));
        }
        self.begin_process(
            process,
            false,
            Purpose::Probe,
            Sink::Capture(Vec::new(), false),
            true,
        )
    }

    /// Kills the health check with its children, if one is running.
    pub(super) fn kill_probe(&mut self) {
        let pids = || self.driver.pids(&self.container.cgroup);
        for exec in &mut self.execs.running {
            if let (Purpose::Probe, Some(session)) = (&exec.purpose, &mut exec.session) {
                session.kill(&pids);
            }
        }
    }

    /// Hangs up the shells whose client has disconnected, and kills sessions that are overdue.
    pub(super) fn end_sessions(&mut self) {
        let pids = || self.driver.pids(&self.container.cgroup);
        for exec in &mut self.execs.running {
            let Some(session) = &mut exec.session else {
                continue;
            };
            let has_started = matches!(exec.purpose, Purpose::Requested { waiter: None, .. });
            if has_started && exec.streams.has_no_clients() {
                session.hang_up(&pids);
            }
            session.escalate(&pids);
        }
        self.end_overdue_probe();
    }

    /// Reports a killed health check without waiting any longer for its reaper.
    fn end_overdue_probe(&mut self) {
        let is_overdue = |exec: &Running| {
            matches!(exec.purpose, Purpose::Probe)
                && exec.session.as_ref().is_some_and(Session::is_overdue)
        };
        let Some(index) = self.execs.running.iter().position(is_overdue) else {
            return;
        };
        let mut exec = self.execs.running.remove(index);
        self.execs.blocked_probe = exec.session.take();
        exec.streams.drain(Duration::ZERO, &mut self.buffer);
        let result = (128 + libc::SIGKILL, exec.streams.captured());
        self.handle_probe_exit(exec.started_at_ms, Ok(result));
    }

    fn begin_process(
        &mut self,
        process: &Process,
        stdin: bool,
        purpose: Purpose,
        sink: Sink,
        has_reaper: bool,
    ) -> Result<(), Failure> {
        let (pid, pidfd, startup) = self.spawn_process(process, stdin, has_reaper)?;
        let has_started = startup.channel.is_none();
        self.execs.running.push(Running {
            purpose,
            pid,
            pidfd,
            session: has_reaper.then(|| Session::new(pid)),
            startup: Some(startup),
            streams: Streams::new(true, sink),
            started_at_ms: process::now_ms(),
            failure: None,
            drain_deadline: None,
        });
        if has_started {
            self.read_exec_report(self.execs.running.len() - 1);
        }
        Ok(())
    }

    fn spawn_process(
        &self,
        process: &Process,
        stdin: bool,
        has_reaper: bool,
    ) -> Result<(i32, OwnedFd, Startup), Failure> {
        if let Some(runtime) = &self.runtime {
            let (spawned, host_stdio) = with_stdio(process.terminal, stdin, |stdio| {
                runtime.exec(process, stdio)
            })?;
            let channel = None;
            return Ok((
                spawned.pid,
                spawned.pidfd,
                Startup {
                    channel,
                    host_stdio,
                },
            ));
        }
        let operation = "starting a process in a container";
        let (stdio, host_stdio) = HostStdio::new(process.terminal, stdin).context(operation)?;
        let spawned = exec::begin(&ExecOptions {
            pid: self.pid,
            pidfd: self.pidfd.as_fd(),
            spec: &self.container.spec,
            process,
            driver: self.driver.as_ref(),
            cgroup: &self.container.cgroup,
            sub_cgroups: &[],
            stdio: &stdio,
            preserve_fds: 0,
            seccomp: self.seccomp.as_deref(),
            container_id: &self.container.id,
            // The monitor has no listener for seccomp notifications.
            state: None,
            no_new_keyring: false,
            keep_groups: false,
            has_reaper,
        })
        .map_err(|failure| crate::process_limit::explain(failure, &self.container.cgroup))?;
        let channel = Some(spawned.channel);
        Ok((
            spawned.pid,
            spawned.pidfd,
            Startup {
                channel,
                host_stdio,
            },
        ))
    }

    pub(super) fn handle_exec_events(&mut self, ready: &PollResults) {
        for index in 0..self.execs.running.len() {
            let startup = self.execs.running[index].startup.as_ref();
            let channel = startup.and_then(|pending| pending.channel.as_ref());
            let events = channel.map_or(0, |fd| ready.events_for(fd.as_raw_fd()));
            if events != 0 {
                self.read_exec_report(index);
            }
        }
        self.execs.handle_stream_events(ready, &mut self.buffer);
    }

    /// Reads the startup result of an exec process, and reports it to the waiter.
    fn read_exec_report(&mut self, index: usize) {
        let exec = &mut self.execs.running[index];
        let Some(startup) = exec.startup.take() else {
            return;
        };
        let report = startup
            .channel
            .map(|fd| channel::next_report(fd.as_fd(), -1));
        if let Some(Ok(Some(InitMessage::Failed { failure, .. }))) = report {
            exec.failure = Some(failure);
        } else if let Err(error) = exec.streams.open(startup.host_stdio) {
            exec.failure = Some(Failure::io("opening the streams of an exec", &error));
            // Kill the process, because its streams are unusable.
            drop(process::signal_pidfd(exec.pidfd.as_fd(), libc::SIGKILL));
        }
        let Purpose::Requested { waiter, .. } = &mut exec.purpose else {
            return;
        };
        let Some(Waiter { connection, client }) = waiter.take() else {
            return;
        };
        if let Some(failure) = &exec.failure {
            let failure = failure.clone();
            return respond(&connection, &Message::Failed { failure });
        }
        let pid = exec.pid;
        if let Some((attached, socket)) = client {
            let initial_response =
                initial_response(attached.request, serde_json::json!({"pid": pid}));
            let result = exec
                .streams
                .attach(socket, attached.wanted, initial_response);
            debug_assert!(
                result.is_ok(),
                "the first client of an exec cannot exceed the client limit"
            );
        }
        respond(&connection, &Message::ExecStarted { pid });
    }

    /// Handles the exit of a child other than init.
    pub(super) fn handle_exec_exit(&mut self, pid: i32, status: i32) {
        let mut running = self.execs.running.iter();
        let Some(index) = running.position(|exec| exec.pid == pid && exec.drain_deadline.is_none())
        else {
            // This is an overdue reaper, or an orphaned process that was reparented to the monitor.
            return;
        };
        // If the process exited quickly, its startup result has not been read yet.
        self.read_exec_report(index);
        let exec = &mut self.execs.running[index];
        exec.drain_deadline = Some(Instant::now() + DRAIN_TIMEOUT);
        if let Some(session) = exec.session.take()
            && session.kill_leftovers(&|| self.driver.pids(&self.container.cgroup))
            && matches!(exec.purpose, Purpose::Probe)
        {
            self.execs.blocked_probe = Some(session);
        }
        let started_at_ms = exec.started_at_ms;
        let failure = exec.failure.take();
        match &exec.purpose {
            Purpose::Probe => {
                exec.streams.drain(Duration::ZERO, &mut self.buffer);
                let output = exec.streams.captured();
                self.execs.running.remove(index);
                let result = match failure {
                    Some(failure) => Err(failure),
                    None => Ok((signals::decode_wait_status(status).0, output)),
                };
                self.handle_probe_exit(started_at_ms, result);
            }
            Purpose::Requested { .. } if failure.is_some() => {
                // The process never started and the caller already has the error, so there is
                // nothing to record.
                self.execs.running.remove(index);
            }
            Purpose::Requested { id, .. } => {
                let (exit_code, signal) = signals::decode_wait_status(status);
                let exit = ExecExit {
                    exit_code,
                    signal,
                    finished_at_ms: process::now_ms(),
                };
                let exec_id = id.clone();
                self.execs.record_exit(ExecState {
                    exec_id: exec_id.clone(),
                    pid: 0,
                    started_at_ms,
                    exit: Some(exit.clone()),
                });
                self.broadcast(&Message::ExecExit { exec_id, exit });
                // The output may have been closed before the process exited.
                self.execs.remove_finished();
            }
        }
    }

    /// Drains the output of all execs after the container has exited. The container's exit also
    /// terminates the execs.
    pub(super) fn finish_execs(&mut self) {
        for exec in &mut self.execs.running {
            exec.streams.drain(Duration::ZERO, &mut self.buffer);
        }
        self.execs
            .running
            .retain(|exec| !exec.streams.has_no_clients());
    }
}
