//! Handles a container's exit: drains its output, writes the exit record to disk, and only then
//! notifies the core.

use super::Monitor;
use super::commands::respond;
use super::streams::PollResults;
use crate::records::{self, ExitRecord, Message};
use shoal_protocol::Failure;
use shoal_protocol::calls::Exit;
use shoal_runtime::cgroup::kill;
use shoal_runtime::signals;
use shoal_runtime::sys::{file, process};
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

/// How long to wait for remaining output after an exit, in case another process still holds the
/// pipe open.
pub(super) const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the monitor keeps sending pending output to attached clients after it has reported the
/// exit.
const LINGER_TIMEOUT: Duration = Duration::from_secs(30);

impl Monitor {
    /// Kills the remaining processes of a container that has no PID namespace of its own.
    pub(super) fn kill_remaining_processes(&mut self) {
        kill::kill_rounds(&self.driver.directories(&self.container.cgroup));
        while let Ok((pid @ 1.., status)) = process::wait(-1, libc::WNOHANG) {
            self.handle_exec_exit(pid, status);
        }
    }

    pub(super) fn finish(&mut self, status: i32) -> ! {
        // Dropping the lease disarms its watchdog.
        let lease_expired = self.lease.take().is_some_and(|lease| lease.has_expired());
        // Read the last messages of init.
        while self.channel.is_some() && self.start_failure.is_none() {
            self.read_init_report();
        }
        self.streams.drain(DRAIN_TIMEOUT, &mut self.buffer);
        self.finish_execs();
        let lost_log_records = self.streams.finish_log();
        if self.streams.has_rotated() {
            self.broadcast(&Message::Rotated);
        }
        let (exit_code, signal) = signals::decode_wait_status(status);
        let cgroup = &self.container.cgroup;
        let oom_killed = self.driver.oom_kills(cgroup) > 0;
        let record = ExitRecord {
            exit: Exit {
                exit_code,
                exit_code_known: true,
                signal,
                oom_killed,
                at_memory_limit: oom_killed.then(|| self.driver.has_reached_memory_limit(cgroup)),
                finished_at_ms: process::now_ms(),
                lease_expired,
            },
            started_at_ms: self.started_at_ms,
            lost_log_records,
        };
        let written = file::write_durable_at(
            self.dir.as_fd(),
            records::EXIT_FILE,
            &records::encode(&record),
        );
        // Space for the record was reserved at creation, so a full disk cannot cause this error.
        // Any other error is sent along with the exit, which then exists only in the core's memory.
        let unwritten = written.err().map(|error| {
            let id = &self.container.id;
            Failure::io(format!("writing the exit record of container {id}"), &error)
        });
        if record.exit.oom_killed && self.oom.is_some() {
            self.broadcast(&Message::Oom);
        }
        if let Some(hooks) = &self.hooks {
            hooks.run_poststop();
        }
        self.broadcast(&Message::Exit { record, unwritten });
        if let Some(start_waiter) = self.start_waiter.take() {
            let failure = self.start_failure.take().unwrap_or_else(|| {
                Failure::system(
                    "starting the container process",
                    "init exited before it executed the container process",
                )
            });
            respond(&start_waiter.socket, &Message::Failed { failure });
        }
        self.linger();
        // Teardown is not urgent. Lower the priority, so that the next container start takes
        // precedence.
        process::set_idle_priority();
        process::exit_now(0)
    }

    /// Sends the remaining output to attached clients. The core does not wait for this.
    fn linger(&mut self) {
        // Close the core's connections, because the monitor no longer accepts commands.
        self.connections.clear();
        let deadline = Instant::now() + LINGER_TIMEOUT;
        loop {
            let mut fds = Vec::new();
            self.streams.watch(&mut fds);
            self.execs.watch(&mut fds);
            let remaining = deadline.saturating_duration_since(Instant::now());
            if fds.is_empty() || !matches!(process::poll_for(&mut fds, remaining), Ok(1..)) {
                return;
            }
            let ready = PollResults(fds);
            self.streams.handle_ready(&ready, &mut self.buffer, true);
            self.execs.handle_stream_events(&ready, &mut self.buffer);
        }
    }
}
