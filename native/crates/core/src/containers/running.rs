//! Operations on running containers: attach, exec, resize, pause, resource updates and statistics.

use super::Containers;
use crate::logs::compress;
use crate::records::{self, Attached, Command, Message, RequestedStreams};
use crate::store;
use shoal_protocol::calls::{
    Attach, Create, Exec, ExecState, Lease, Pause, Resize, Status, Update,
};
use shoal_protocol::stats::Stats;
use shoal_protocol::{Failure, WithContext};
use shoal_runtime::sys::file;
use shoal_runtime::{cgroup, signals};
use std::os::fd::{AsFd, BorrowedFd};
use std::path::Path;

/// The maximum size of an exec request, most of which is the environment.
const EXEC_BYTES_MAX: usize = 4 * 1024 * 1024;

impl Containers {
    /// Passes a client's connection to the container's monitor, which sends the response to
    /// `request` on it.
    pub fn attach(
        &self,
        request: u64,
        attach: &Attach,
        client: BorrowedFd<'_>,
    ) -> Result<(), Failure> {
        let id = &attach.container_id;
        let wanted = RequestedStreams {
            stdin: attach.stdin,
            stdout: attach.stdout,
            stderr: attach.stderr,
        };
        let command = Command::Attach {
            attached: Attached { request, wanted },
        };
        let operation = format!("attaching to container {id}");
        self.call_monitor(&operation, id, &command, &[client])
            .map(drop)
    }

    /// Starts an exec process and returns its PID. If `client` is set, that connection receives the
    /// response and then carries the process's streams.
    pub fn exec(&self, exec: &Exec, client: Option<(u64, BorrowedFd<'_>)>) -> Result<i32, Failure> {
        let id = &exec.container_id;
        let operation = format!("starting exec {:?} in container {id}", exec.exec_id);
        let body = records::encode(exec);
        if body.len() > EXEC_BYTES_MAX {
            return Err(Failure::invalid(
                operation,
                format!(
                    "the request of {} bytes exceeds the limit of {EXEC_BYTES_MAX}",
                    body.len()
                ),
            ));
        }
        let body = file::memory_file(c"exec", &body).context(&operation)?;
        let wanted = RequestedStreams {
            stdin: exec.stdin,
            stdout: exec.stdout,
            stderr: exec.stderr,
        };
        let attached = client.map(|(request, _)| Attached { request, wanted });
        let fds: Vec<BorrowedFd<'_>> = std::iter::once(body.as_fd())
            .chain(client.map(|(_, fd)| fd))
            .collect();
        match self.call_monitor(&operation, id, &Command::Exec { attached }, &fds)? {
            Message::ExecStarted { pid } => Ok(pid),
            other => Err(unexpected(operation, &other)),
        }
    }

    /// Lists a container's running execs, and the exited ones that the monitor still remembers.
    pub fn execs(&self, id: &str) -> Result<Vec<ExecState>, Failure> {
        let operation = format!("listing the execs of container {id}");
        match self.call_monitor(&operation, id, &Command::Execs, &[])? {
            Message::Execs { execs } => Ok(execs),
            other => Err(unexpected(operation, &other)),
        }
    }

    /// Resizes the terminal of a container or an exec.
    pub fn resize(&self, resize: Resize) -> Result<(), Failure> {
        let operation = format!("resizing container {}", resize.container_id);
        let command = Command::Resize {
            exec: resize.exec_id,
            size: shoal_protocol::calls::ConsoleSize {
                rows: resize.rows,
                columns: resize.columns,
            },
        };
        self.call_monitor(&operation, &resize.container_id, &command, &[])
            .map(drop)
    }

    /// Freezes every process of a container.
    pub fn pause(&self, pause: &Pause) -> Result<(), Failure> {
        let id = &pause.container_id;
        let operation = format!("pausing container {id}");
        if let Some(resume_after_ms) = pause.resume_after_ms {
            // The monitor's messages update the status, because the pause may already have ended.
            return self.set_deadline(&operation, id, &Command::TimedPause { resume_after_ms });
        }
        self.call_monitor(&operation, id, &Command::Pause, &[])?;
        self.change_status(id, Status::Running, Status::Paused);
        Ok(())
    }

    /// Sets or extends the lease of a container that has not exited.
    pub fn lease(&self, lease: &Lease) -> Result<(), Failure> {
        let id = &lease.container_id;
        let operation = format!("renewing the lease of container {id}");
        let stop_signal = signals::number(&lease.stop_signal).ok_or_else(|| {
            Failure::invalid(&operation, format!("Invalid signal: {}", lease.stop_signal))
        })?;
        let command = Command::Lease {
            deadline_ms: lease.deadline_ms,
            grace_ms: lease.grace_ms,
            stop_signal,
        };
        self.set_deadline(&operation, id, &command)
    }

    /// Sends a command that sets a deadline. A monitor of an earlier release does not execute such
    /// a command, and closes the connection.
    fn set_deadline(&self, operation: &str, id: &str, command: &Command) -> Result<(), Failure> {
        self.call_monitor(operation, id, command, &[])
            .map(drop)
            .map_err(|failure| {
                let is_disconnect = failure == not_running(operation.to_owned(), id);
                if is_disconnect && self.execs(id).is_ok() {
                    return Failure::invalid(
                        operation,
                        "its monitor was started by an earlier release and cannot hold a deadline; recreate the container",
                    );
                }
                failure
            })
    }

    /// Resumes a paused container.
    pub fn resume(&self, id: &str) -> Result<(), Failure> {
        let operation = format!("resuming container {id}");
        self.call_monitor(&operation, id, &Command::Resume, &[])?;
        self.change_status(id, Status::Paused, Status::Running);
        Ok(())
    }

    /// Records the new status immediately, so that `state` returns it even before the monitor's
    /// message arrives.
    fn change_status(&self, id: &str, from: Status, to: Status) {
        let mut table = self.lock();
        if let Some(entry) = table.get_mut(id).filter(|entry| entry.status == from) {
            entry.status = to;
        }
    }

    /// Updates the resource limits of a container that has not exited. Omitted limits are
    /// unchanged.
    pub fn update(&self, update: &Update) -> Result<(), Failure> {
        let id = &update.container_id;
        let operation = format!("updating container {id}");
        cgroup::check(&update.resources)?;
        let (status, path) = self.with_entry(id, |entry| (entry.status, entry.cgroup.clone()))?;
        if status == Status::Stopped {
            return Err(not_running(operation, id));
        }
        self.driver.update(&path, &update.resources)
    }

    /// Returns the resource usage of a running container.
    pub fn stats(&self, id: &str) -> Result<Stats, Failure> {
        let (status, path, pid) =
            self.with_entry(id, |entry| (entry.status, entry.cgroup.clone(), entry.pid))?;
        if status == Status::Stopped {
            return Err(not_running(
                format!("reading the statistics of container {id}"),
                id,
            ));
        }
        Ok(crate::stats::collect_stats(&self.driver.stats(&path), pid))
    }

    /// Compresses a container's rotated log files in the background, if compression is enabled.
    pub(super) fn compress_log(&self, id: &str) {
        let create = store::read::<Create>(&self.store.container(id), records::CREATE_FILE);
        let Some(log) = create
            .and_then(|create| create.log)
            .filter(|log| log.compress)
        else {
            return;
        };
        // If the queue or the disk is full, the files stay uncompressed until the next rotation.
        self.compression_pool.push(Box::new(move || {
            drop(compress::compress_rotated(
                Path::new(&log.path),
                log.max_files,
            ));
        }));
    }

    /// Sends a command to the monitor and returns its response. Fails if the container has exited.
    fn call_monitor(
        &self,
        operation: &str,
        id: &str,
        command: &Command,
        fds: &[BorrowedFd<'_>],
    ) -> Result<Message, Failure> {
        if self.with_entry(id, |entry| entry.status)? == Status::Stopped {
            return Err(not_running(operation.to_owned(), id));
        }
        match self.command(id, command, fds) {
            Ok(Message::Failed { failure }) => Err(failure),
            Ok(message) => Ok(message),
            // The monitor has exited, so the container has too.
            Err(_) => Err(not_running(operation.to_owned(), id)),
        }
    }
}

fn not_running(operation: String, id: &str) -> Failure {
    Failure::conflict(operation, format!("Container {id} is not running"))
}

fn unexpected(operation: String, message: &Message) -> Failure {
    Failure::system(
        operation,
        format!("unexpected response from the monitor: {message:?}"),
    )
}
