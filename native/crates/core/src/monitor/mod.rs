//! The per-container monitor process. It creates the container, handles its output, collects its
//! wait status, and keeps running if the core exits.
//!
//! The zygote forks each monitor without an exec, so a monitor is single-threaded and shares memory
//! with the other monitors. The zygote never waits for a monitor, and a monitor can outlive it.

mod clients;
mod commands;
mod create;
mod execs;
mod exit;
mod external;
mod health;
mod hooks;
mod lease;
mod session;
mod streams;

pub use self::create::CreateHandoff;
use self::execs::Execs;
use self::health::Health;
pub use self::health::RESULTS_MAX as HEALTH_RESULTS_MAX;
use self::hooks::LateHooks;
use self::lease::Lease;
use self::streams::{PollResults, Streams};
use crate::external::ExternalRuntime;
use crate::records::{self, Message};
use shoal_protocol::Failure;
use shoal_protocol::calls::Status;
use shoal_protocol::oci::Spec;
use shoal_runtime::cgroup::{Driver, OomWatch, detect::Layout};
use shoal_runtime::channel::{self, InitMessage};
use shoal_runtime::sys::{affinity, memory, process, socket};
use shoal_seccomp::Program as Filter;
use std::borrow::Cow;
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::time::{Duration, Instant};

/// The maximum number of concurrent connections. The core uses one for events and one per command.
const CONNECTIONS_MAX: usize = 16;
/// A peer that reads nothing for this long is disconnected.
const SEND_TIMEOUT_MS: u32 = 1_000;
/// The size of the output read buffer. Pages that are never written use no memory.
const READ_BYTES: usize = 64 * 1024;
/// After this long without activity, the monitor releases unused memory. Containers that exit
/// sooner avoid that cost.
const IDLE_TIMEOUT: Duration = Duration::from_millis(20);

/// The entry point of a monitor. It receives its state directory (`CreateHandoff`) and the
/// container's root over `control`. If the zygote creates the network namespace, that arrives over
/// `network`.
pub fn run(layout: &Layout, control: OwnedFd, network: Option<OwnedFd>) -> ! {
    match create::create(layout, &control, network) {
        Ok(mut monitor) => {
            drop(control);
            monitor.serve()
        }
        Err(failure) => {
            // If the core has exited too, the next core rolls back this creation.
            commands::respond(&control, &Message::Failed { failure });
            process::exit_now(1)
        }
    }
}

struct Connection {
    socket: OwnedFd,
    subscribed: bool,
    /// Marks the connection for removal once the list is no longer being iterated.
    closed: bool,
}

impl Connection {
    fn new(socket: OwnedFd, subscribed: bool) -> Self {
        Self {
            socket,
            subscribed,
            closed: false,
        }
    }
}

/// The parts of the plan that the monitor keeps.
struct Container {
    id: String,
    /// Whether the container has its own PID namespace, in which the kernel kills all processes
    /// when init exits.
    has_pid_namespace: bool,
    cgroup: String,
    /// The parts of the spec that exec processes need.
    spec: Spec,
}

/// The connection that waits for the container process to start.
struct StartWaiter {
    socket: OwnedFd,
    /// The peer detects a successful start through the `exec` pipe, so it is notified only of a
    /// failure.
    has_exec_pipe: bool,
}

struct Monitor {
    container: Container,
    driver: Box<dyn Driver>,
    /// `None` for the built-in runtime.
    runtime: Option<Box<ExternalRuntime>>,
    hooks: Option<Box<LateHooks>>,
    dir: OwnedFd,
    pid: i32,
    pidfd: OwnedFd,
    sigchld_fd: OwnedFd,
    /// The channel to init. It closes when init calls exec, and is `None` afterwards.
    channel: Option<OwnedFd>,
    listener: OwnedFd,
    connections: Vec<Connection>,
    streams: Streams,
    execs: Execs,
    /// `None` if the container has no health check.
    health: Option<Health>,
    /// `None` if the container may run without a lease.
    lease: Option<Box<Lease>>,
    /// When a pause with a time limit ends.
    resume_at: Option<Instant>,
    seccomp: Option<Cow<'static, Filter>>,
    oom: Option<OomWatch>,
    status: Status,
    started_at_ms: Option<u64>,
    start_waiter: Option<StartWaiter>,
    start_failure: Option<Failure>,
    /// The buffer for reading output. It is freed while the monitor is idle.
    buffer: Vec<u8>,
    /// Whether unused memory has been released since the last activity.
    is_idle: bool,
}

impl Monitor {
    /// Runs the event loop until the container has exited and the exit has been recorded and
    /// reported.
    fn serve(&mut self) -> ! {
        while self.poll_once().is_ok() {}
        // poll(2) failed, so the monitor cannot continue. The core sees the connection close and
        // kills the container.
        process::exit_now(1)
    }

    fn poll_once(&mut self) -> io::Result<()> {
        let mut fds: Vec<_> = std::iter::once(&self.sigchld_fd)
            .chain(&self.channel)
            .chain((self.connections.len() < CONNECTIONS_MAX).then_some(&self.listener))
            .chain(self.connections.iter().map(|peer| &peer.socket))
            .map(|fd| process::watch(fd, libc::POLLIN))
            .chain(self.oom.iter().map(OomWatch::poll_entry))
            .chain(self.lease.as_deref().map(Lease::poll_entry))
            .collect();
        self.streams.watch(&mut fds);
        self.execs.watch(&mut fds);
        let time_until = |at: Instant| at.saturating_duration_since(Instant::now());
        let idle_timeout = (!self.is_idle).then_some(IDLE_TIMEOUT);
        let ready_count = match self
            .deadline()
            .map(time_until)
            .into_iter()
            .chain(idle_timeout)
            .min()
        {
            Some(timeout) => process::poll_for(&mut fds, timeout)?,
            None => process::poll(&mut fds, -1)?,
        };
        if ready_count > 0 {
            self.is_idle = false;
            if self.buffer.is_empty() {
                self.buffer = vec![0; READ_BYTES];
            }
        } else if !self.is_idle {
            self.enter_idle();
        }
        let ready = PollResults(fds);

        // Check the lease first, so that a container is neither started nor renewed after it expires.
        self.enforce_lease();
        self.end_expired_pause();
        self.streams.handle_ready(&ready, &mut self.buffer, true);
        if self.streams.has_rotated() {
            self.broadcast(&Message::Rotated);
        }
        self.handle_exec_events(&ready);
        if let Some(channel) = &self.channel
            && ready.events_for(channel.as_raw_fd()) != 0
        {
            self.read_init_report();
        }
        if let Some(oom) = &self.oom
            && ready.events_for(oom.poll_entry().fd) != 0
        {
            self.handle_oom_event();
        }
        for index in 0..self.connections.len() {
            if ready.events_for(self.connections[index].socket.as_raw_fd()) != 0 {
                self.command(index);
            }
        }
        self.connections.retain(|connection| !connection.closed);
        // Descriptors opened after this point were not polled, so they are handled in the next
        // iteration.
        if ready.events_for(self.listener.as_raw_fd()) != 0
            && let Ok(socket) = socket::accept(self.listener.as_fd())
        {
            drop(socket::set_timeouts(socket.as_fd(), SEND_TIMEOUT_MS));
            self.connections.push(Connection::new(socket, false));
        }
        if ready.events_for(self.sigchld_fd.as_raw_fd()) != 0 {
            self.reap();
        }
        self.end_sessions();
        self.check_health();
        Ok(())
    }

    /// Returns the earliest timer deadline.
    fn deadline(&self) -> Option<Instant> {
        let health = self.health.as_ref().and_then(Health::deadline);
        [
            self.streams.deadline(),
            self.execs.deadline(),
            health,
            self.resume_at,
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Releases unused memory. This matters because every running container has its own monitor.
    fn enter_idle(&mut self) {
        self.is_idle = true;
        affinity::restore();
        self.buffer = Vec::new();
        self.streams.release_buffers();
        memory::release_unused();
    }

    /// Reads init's report: either it failed to start the container process, or it has called exec.
    fn read_init_report(&mut self) {
        let Some(channel) = &self.channel else {
            return;
        };
        if let Ok(Some(InitMessage::Failed { failure, .. })) =
            channel::next_report(channel.as_fd(), -1)
        {
            // Respond only after the exit record is written, so that the caller sees the container
            // as stopped.
            self.start_failure = Some(failure);
            return;
        }
        self.channel = None;
        if self.start_failure.is_some() {
            return;
        }
        if let Some(start_waiter) = self.start_waiter.take() {
            let started_at_ms = process::now_ms();
            (self.status, self.started_at_ms) = (Status::Running, Some(started_at_ms));
            if !start_waiter.has_exec_pipe {
                commands::respond(&start_waiter.socket, &Message::Started { started_at_ms });
            }
            if let Some(health) = &mut self.health {
                health.begin(Instant::now());
            }
            if let Some(hooks) = &self.hooks {
                hooks.run_poststart(self.pid);
            }
        }
    }

    fn handle_oom_event(&mut self) {
        let Some(oom) = &self.oom else { return };
        if !oom.consume() {
            self.oom = None;
            return;
        }
        // Check the counter, because cgroup v1 also notifies when the cgroup is removed, and v2 on
        // every counter change.
        let cgroup = &self.container.cgroup;
        if self.driver.oom_kills(cgroup) > 0 || self.driver.is_stalled_by_oom(cgroup) {
            self.broadcast(&Message::Oom);
            self.oom = None;
        }
    }

    /// Reaps all exited children. If init is among them, the monitor records the exit and
    /// terminates.
    fn reap(&mut self) {
        // Only drain the signalfd; waitpid reports which children have exited.
        process::next_signal(self.sigchld_fd.as_fd());
        let mut init_status = None;
        while let Ok((pid @ 1.., status)) = process::wait(-1, libc::WNOHANG) {
            if pid == self.pid {
                init_status = Some(status);
            } else {
                self.handle_exec_exit(pid, status);
            }
        }
        // Handle init last, because the kernel terminates all other processes of the container
        // before it.
        if let Some(status) = init_status {
            if !self.container.has_pid_namespace {
                self.kill_remaining_processes();
            }
            self.finish(status);
        }
    }

    fn broadcast(&mut self, message: &Message) {
        let bytes = records::encode(message);
        for connection in &mut self.connections {
            if connection.subscribed && !connection.closed {
                connection.closed = socket::send(connection.socket.as_fd(), &bytes).is_err();
            }
        }
    }
}
