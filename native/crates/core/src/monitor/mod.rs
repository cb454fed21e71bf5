//! One monitor a container: it makes the container, owns its output, knows its real wait status and outlives the core.
//!
//! A fork of the zygote without exec: one thread, memory shared with its siblings. It outlives the zygote, which never waits for it.

mod clients;
mod commands;
mod create;
mod execs;
mod exit;
mod health;
mod streams;

pub use self::create::CreateHandoff;
use self::execs::Execs;
use self::health::Health;
pub use self::health::RESULTS_MAX as HEALTH_RESULTS_MAX;
use self::streams::{PollResults, Streams};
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

/// Most connections at once; the core needs one for events and one a command.
const CONNECTIONS_MAX: usize = 16;
/// A reader that takes nothing for this long loses its connection.
const SEND_TIMEOUT_MS: u32 = 1_000;
/// Bytes of output read at once. What no program has written costs no memory.
const READ_BYTES: usize = 64 * 1024;
/// A monitor that nothing has happened to for this long gives back what it does not need. Shorter lives do not pay for it.
const REST_AFTER: Duration = Duration::from_millis(20);

/// The whole life of a monitor. Over `control` it gets its directory (`CreateHandoff`) and the container's root, through `network` the container's
/// network namespace, where the zygote makes it.
pub fn run(layout: &Layout, control: OwnedFd, network: Option<OwnedFd>) -> ! {
    match create::create(layout, &control, network) {
        Ok(mut monitor) => {
            drop(control);
            monitor.serve()
        }
        Err(failure) => {
            // When the core is gone too, the next one rolls this creation back.
            commands::answer(&control, &Message::Failed { failure });
            process::exit_now(1)
        }
    }
}

struct Connection {
    socket: OwnedFd,
    subscribed: bool,
    /// It is taken out of the list when nobody goes through that any more.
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
    /// It has a pid namespace of its own, in which the kernel ends every process with the first one.
    owns_pids: bool,
    cgroup: String,
    /// As exec processes need it (`exec::remembered`).
    spec: Spec,
}

/// Connection that waits for the program to run.
struct Starter {
    socket: OwnedFd,
    /// It has the other end of the program's `exec` pipe, and is told only when the start fails.
    hears: bool,
}

struct Monitor {
    container: Container,
    driver: Box<dyn Driver>,
    dir: OwnedFd,
    pid: i32,
    pidfd: OwnedFd,
    children: OwnedFd,
    /// Init's end of the channel is open until exec; None afterwards.
    channel: Option<OwnedFd>,
    listener: OwnedFd,
    connections: Vec<Connection>,
    streams: Streams,
    execs: Execs,
    /// None without a health check.
    health: Option<Health>,
    seccomp: Option<Cow<'static, Filter>>,
    oom: Option<OomWatch>,
    status: Status,
    started_at_ms: Option<u64>,
    starter: Option<Starter>,
    start_failure: Option<Failure>,
    /// For output; empty while nothing happens.
    buffer: Vec<u8>,
    /// It has given back what it does not need.
    at_rest: bool,
}

impl Monitor {
    /// Until the container has ended and that is on disk and told.
    fn serve(&mut self) -> ! {
        while self.turn().is_ok() {}
        // poll itself failed: without it nothing can be watched. The core sees the connection close and takes over.
        process::exit_now(1)
    }

    fn turn(&mut self) -> io::Result<()> {
        let mut fds: Vec<_> = std::iter::once(&self.children)
            .chain(&self.channel)
            .chain((self.connections.len() < CONNECTIONS_MAX).then_some(&self.listener))
            .chain(self.connections.iter().map(|one| &one.socket))
            .map(|fd| process::watch(fd, libc::POLLIN))
            .chain(self.oom.iter().map(OomWatch::poll_entry))
            .collect();
        self.streams.watch(&mut fds);
        self.execs.watch(&mut fds);
        let left = |at: Instant| at.saturating_duration_since(Instant::now());
        let rest = (!self.at_rest).then_some(REST_AFTER);
        let happened = match self.deadline().map(left).into_iter().chain(rest).min() {
            Some(longest) => process::poll_for(&mut fds, longest)?,
            None => process::poll(&mut fds, -1)?,
        };
        if happened > 0 {
            self.at_rest = false;
            if self.buffer.is_empty() {
                self.buffer = vec![0; READ_BYTES];
            }
        } else if !self.at_rest {
            self.rest();
        }
        let ready = PollResults(fds);

        self.streams.turn(&ready, &mut self.buffer, true);
        if self.streams.has_rotated() {
            self.broadcast(&Message::Rotated);
        }
        self.turn_execs(&ready);
        if let Some(channel) = &self.channel
            && ready.of(channel.as_raw_fd()) != 0
        {
            self.hear_init();
        }
        if let Some(oom) = &self.oom
            && ready.of(oom.poll_entry().fd) != 0
        {
            self.out_of_memory();
        }
        for index in 0..self.connections.len() {
            if ready.of(self.connections[index].socket.as_raw_fd()) != 0 {
                self.command(index);
            }
        }
        self.connections.retain(|connection| !connection.closed);
        // Descriptors opened from here on were not polled: they have to wait for the next turn.
        if ready.of(self.listener.as_raw_fd()) != 0
            && let Ok(socket) = socket::accept(self.listener.as_fd())
        {
            drop(socket::set_timeouts(socket.as_fd(), SEND_TIMEOUT_MS));
            self.connections.push(Connection::new(socket, false));
        }
        if ready.of(self.children.as_raw_fd()) != 0 {
            self.reap();
        }
        self.check_health();
        Ok(())
    }

    /// When something has to be done though nothing happens.
    fn deadline(&self) -> Option<Instant> {
        let health = self.health.as_ref().and_then(Health::deadline);
        [self.streams.deadline(), self.execs.deadline(), health]
            .into_iter()
            .flatten()
            .min()
    }

    /// Nothing happens: there is a monitor for every container, for as long as it runs.
    fn rest(&mut self) {
        self.at_rest = true;
        affinity::restore();
        self.buffer = Vec::new();
        self.streams.rest();
        memory::give_back();
    }

    /// Init failed to start the program, or has become it.
    fn hear_init(&mut self) {
        let Some(channel) = &self.channel else {
            return;
        };
        if let Ok(Some(InitMessage::Failed { failure, .. })) =
            channel::next_report(channel.as_fd(), -1)
        {
            // The answer waits for the exit record: who hears of the failure finds the container stopped.
            self.start_failure = Some(failure);
            return;
        }
        self.channel = None;
        if self.start_failure.is_some() {
            return;
        }
        if let Some(starter) = self.starter.take() {
            let started_at_ms = process::now_ms();
            (self.status, self.started_at_ms) = (Status::Running, Some(started_at_ms));
            if !starter.hears {
                commands::answer(&starter.socket, &Message::Started { started_at_ms });
            }
            if let Some(health) = &mut self.health {
                health.begin(Instant::now());
            }
        }
    }

    fn out_of_memory(&mut self) {
        let Some(oom) = &self.oom else { return };
        if !oom.consume() {
            self.oom = None;
            return;
        }
        // v1 also fires when the group is removed, v2 on every change of the counters.
        if self.driver.oom_kills(&self.container.cgroup) > 0 {
            self.broadcast(&Message::Oom);
            self.oom = None;
        }
    }

    /// Takes every ended child; ends the monitor once init is among them.
    fn reap(&mut self) {
        // Only empties the descriptor; waitpid knows more than it.
        process::next_signal(self.children.as_fd());
        let mut ended = None;
        while let Ok((pid @ 1.., status)) = process::wait(-1, libc::WNOHANG) {
            if pid == self.pid {
                ended = Some(status);
            } else {
                self.exec_ended(pid, status);
            }
        }
        // Last, as the kernel ends every other process of the container before its init.
        if let Some(status) = ended {
            if !self.container.owns_pids {
                self.end_others();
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
