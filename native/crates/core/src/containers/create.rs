//! Implements `create` and `run` in the core: reserves the ID, writes the journal, and retries if
//! the zygote or the monitor is killed.

use super::{Containers, Entry, Phase, RESPONSE_TIMEOUT_MS, receive};
use crate::monitor::CreateHandoff;
use crate::records::{Handoff, Message, State};
use crate::validate::{self, ValidatedCreate, health_command};
use crate::watcher::Token;
use shoal_protocol::calls::{Create, Health, HealthStatus, Rootfs, Status};
use shoal_protocol::{Failure, FailureCode, WithContext};
use shoal_runtime::root;
use shoal_runtime::sys::{Kernel, affinity, file, process, socket};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};

/// The maximum number of attempts to create a container when the zygote or the monitor dies during
/// creation.
const CREATE_ATTEMPTS_MAX: u32 = 3;

/// A container that its monitor has reported as created.
struct Created {
    state: State,
    /// Connection to the monitor.
    control: OwnedFd,
    /// The read end of a pipe that closes when init executes the container process. Set only for
    /// `run`.
    exec: Option<OwnedFd>,
}

/// Why an attempt to create a container has failed.
enum CreateError {
    /// The zygote or the monitor was killed. The attempt can be retried.
    MonitorKilled,
    Failed(Failure),
}

impl From<Failure> for CreateError {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl Containers {
    /// Creates a container and returns its state. Its init waits for `start`.
    pub fn create(&self, call: &[u8]) -> Result<State, Failure> {
        let validated = validate::read("create", call, &self.cgroup_parent)?;
        let id = &validated.create.container_id;
        let (token, created) = self.create_and_register(&validated, false)?;
        self.watch_monitor(id, token, created.control)?;
        Ok(created.state)
    }

    /// Creates and starts a container, and returns its PID and start time. If the start fails, the
    /// container is deleted, although an exit event may already have been sent.
    pub fn run(&self, call: &[u8]) -> Result<(i32, u64), Failure> {
        let validated = validate::read("run", call, &self.cgroup_parent)?;
        let id = &validated.create.container_id;
        if validated.create.runtime.is_some() {
            return Err(Failure::invalid(
                format!("running container {id}"),
                "an external runtime needs separate create and start calls",
            ));
        }
        let (token, created) = self.create_and_register(&validated, true)?;
        let exec = created.exec.as_ref();
        let started = if exec.is_some_and(|exec| await_exec(exec, &created.control)) {
            let now = process::now_ms();
            self.record_start(id, now);
            Ok(now)
        } else {
            self.await_start(id, token, &created.control)
        };
        self.net().container_started(id);
        let watch_result = self.watch_monitor(id, token, created.control);
        match started.and_then(|time_ms| watch_result.map(|()| time_ms)) {
            Ok(started_at_ms) => Ok((created.state.pid, started_at_ms)),
            Err(failure) => {
                // Return the start error rather than a delete error. A container that cannot be
                // deleted stays listed, so the caller can retry.
                drop(self.delete(id, true));
                Err(failure)
            }
        }
    }

    /// Waits for the monitor to report the result of `run`. Returns the start time, or the reason
    /// why the process could not start.
    fn await_start(&self, id: &str, token: Token, control: &OwnedFd) -> Result<u64, Failure> {
        loop {
            match receive(control) {
                Ok(Message::Started { started_at_ms }) => {
                    self.record_start(id, started_at_ms);
                    return Ok(started_at_ms);
                }
                Ok(Message::Failed { failure }) => return Err(failure),
                // After a failed start, `Exit` arrives before `Failed`. If the record has a start
                // time, the process ran and has already exited.
                Ok(Message::Exit { record, .. }) => {
                    let started = record.started_at_ms;
                    self.exited(id, token, record);
                    if let Some(time_ms) = started {
                        return Ok(time_ms);
                    }
                }
                Ok(_) => {}
                Err(_) => {
                    return Err(Failure::system(
                        format!("starting container {id}"),
                        "its monitor was killed",
                    ));
                }
            }
        }
    }

    pub(super) fn record_start(&self, id: &str, started_at_ms: u64) {
        // The exit may already have been recorded.
        let mut table = self.lock();
        if let Some(entry) = table.get_mut(id).filter(|entry| entry.exit.is_none()) {
            (entry.status, entry.started_at_ms) = (Status::Running, Some(started_at_ms));
        }
    }

    pub(super) fn watch_monitor(
        &self,
        id: &str,
        token: Token,
        control: OwnedFd,
    ) -> Result<(), Failure> {
        self.watcher
            .add(token, control)
            .context(format_args!("watching container {id}"))
    }

    /// Creates a container and adds it to the table. If `start` is set, the monitor also starts its
    /// process.
    fn create_and_register(
        &self,
        validated: &ValidatedCreate<'_>,
        start: bool,
    ) -> Result<(Token, Created), Failure> {
        let id = &validated.create.container_id;
        self.reserve(id, &validated.create, &validated.cgroup)?;
        let mut attempt = 1;
        let created = loop {
            match self.attempt(validated, start) {
                Err(CreateError::MonitorKilled) if attempt < CREATE_ATTEMPTS_MAX => attempt += 1,
                Err(CreateError::MonitorKilled) => {
                    break Err(Failure::system(
                        format!("creating container {id}"),
                        format!("its monitor was killed {attempt} times"),
                    ));
                }
                Err(CreateError::Failed(failure)) => {
                    break Err(crate::process_limit::explain(failure, &validated.cgroup));
                }
                Ok(created) => break Ok(created),
            }
        };
        let mut table = self.lock();
        let created = created.inspect_err(|_| drop(table.remove(id)))?;
        let token = self.watcher.token();
        let entry = table.get_mut(id).expect("reserved above");
        (entry.phase, entry.token) = (Phase::Ready, token);
        (entry.pid, entry.pid_start_time) = (created.state.pid, created.state.pid_start_time);
        entry.created_at_ms = created.state.created_at_ms;
        Ok((token, created))
    }

    fn reserve(&self, id: &str, create: &Create, cgroup: &str) -> Result<(), Failure> {
        let operation = format!("creating container {id}");
        let mut table = self.lock();
        if table.contains_key(id) {
            return Err(Failure::new(
                FailureCode::AlreadyExists,
                operation,
                "a container with this ID already exists; delete it first",
            ));
        }
        let directory = PathBuf::from(&create.rootfs.directory);
        let cgroup = cgroup.to_owned();
        if let Some((other, _)) = table
            .iter()
            .find(|(_, entry)| entry.directory == directory || entry.cgroup == cgroup)
        {
            return Err(Failure::conflict(
                operation,
                format!(
                    "rootfs.directory or linux.cgroupsPath is already used by container {other}; both must be unique per container"
                ),
            ));
        }
        let health = create.health.as_ref().map(health_command).transpose()?;
        let entry = Entry {
            health: health.flatten().map(|_| Health {
                status: HealthStatus::Starting,
                failing_streak: 0,
                results: Vec::new(),
            }),
            ..Entry::new(&create.rootfs, cgroup)
        };
        table.insert(id.to_owned(), entry);
        Ok(())
    }

    /// Makes one attempt to create the container, and rolls back on failure.
    fn attempt(
        &self,
        validated: &ValidatedCreate<'_>,
        start: bool,
    ) -> Result<Created, CreateError> {
        let id = &validated.create.container_id;
        clear_stale_root(&validated.create.rootfs)
            .context(format_args!("creating container {id}"))?;
        let roll_back = || {
            let creating = self.store.creating(id);
            self.store.roll_back(self.driver.as_ref(), &creating)
        };
        match self.create_with_monitor(validated, start) {
            Ok(created) => Ok(created),
            // Report the original error even if the rollback fails. The next attempt or the next
            // core startup removes any leftovers.
            Err(CreateError::Failed(failure)) => {
                drop(roll_back());
                Err(CreateError::Failed(failure))
            }
            Err(CreateError::MonitorKilled) => {
                roll_back()?;
                if !self.store.container(id).exists() {
                    return Err(CreateError::MonitorKilled);
                }
                // The monitor died after the commit, so the container exists but is dead.
                self.discard(validated)?;
                if start {
                    // Do not retry, because the process may already have run.
                    let operation = format!("starting container {id}");
                    return Err(Failure::system(operation, "its monitor was killed").into());
                }
                Err(CreateError::MonitorKilled)
            }
        }
    }

    /// Asks a new monitor to create the container. Writes the journal and prepares the root file
    /// system in parallel.
    fn create_with_monitor(
        &self,
        validated: &ValidatedCreate<'_>,
        start: bool,
    ) -> Result<Created, CreateError> {
        let create = &validated.create;
        let operation = format!("creating container {}", create.container_id);
        let namespaces = &validated.namespaces;
        // A user namespace must own the network namespace, so in that case init creates it. The
        // monitor then mounts the root, with idmapped layers.
        let no_user_namespace = !namespaces.has(libc::CLONE_NEWUSER);
        let (control, monitor_end) = socket::pair().context(&operation)?;
        self.zygote.monitor(
            monitor_end.as_fd(),
            no_user_namespace && namespaces.creates(libc::CLONE_NEWNET),
        )?;
        drop(monitor_end);
        let dir = self
            .store
            .begin(self.driver.as_ref(), create, &validated.journal)?;
        let (exec, exec_writer) = start
            .then(file::pipe)
            .transpose()
            .context(operation)?
            .unzip();
        // After the handoff, only the monitor holds the lock.
        let handoff = CreateHandoff {
            dir,
            exec: exec_writer,
        };
        if handoff.send(control.as_fd()).is_err() {
            // If the fork has failed, the zygote has sent the reason.
            return await_created(control, None);
        }
        // The monitor mounts the root of an external runtime in the bundle.
        let should_create_root =
            no_user_namespace && namespaces.creates(libc::CLONE_NEWNS) && create.runtime.is_none();
        // Ignore send errors: a monitor that has already failed has sent the reason, which is read
        // next.
        drop(send_root(
            control.as_fd(),
            &create.rootfs,
            should_create_root,
            !self.driver.limits_devices(),
        ));
        await_created(control, exec)
    }

    /// Removes a committed container whose monitor has died.
    fn discard(&self, validated: &ValidatedCreate<'_>) -> Result<(), Failure> {
        let create = &validated.create;
        crate::bundle::remove(&self.store.root, &create.container_id)?;
        self.driver.remove(&validated.cgroup)?;
        let disposable_dir = root::disposable_dir(&create.rootfs);
        let leftovers = self.store.retire(&create.container_id, &disposable_dir)?;
        self.cleanup.remove(leftovers);
        Ok(())
    }
}

/// Removes a root file system that an earlier container left behind. This happens only if the
/// core's state directory was lost, for example in a reboot. A root with `keep` set belongs to the
/// caller and is not removed.
fn clear_stale_root(rootfs: &Rootfs) -> std::io::Result<()> {
    let directory = Path::new(&rootfs.directory);
    if !rootfs.keep && directory.join(root::UPPER).exists() {
        crate::cleanup::remove(directory)?;
    }
    Ok(())
}

/// Waits until init executes the container process, which closes its end of `exec`. Returns false
/// if init reports an error or the monitor has exited. Killing the monitor also kills init,
/// possibly before the exec.
fn await_exec(exec: &OwnedFd, monitor: &OwnedFd) -> bool {
    let watch = |fd: &OwnedFd, events| process::watch(&fd, events);
    // Wake up only if the monitor hangs up, not when it sends a message.
    let mut fds = [watch(exec, libc::POLLIN), watch(monitor, 0)];
    affinity::pin();
    let poll_result = process::poll(&mut fds, RESPONSE_TIMEOUT_MS.cast_signed());
    affinity::restore();
    poll_result.is_ok() && fds[0].revents == libc::POLLHUP && !has_disconnected(monitor)
}

/// Returns whether the monitor has closed its end of the connection.
fn has_disconnected(monitor: &OwnedFd) -> bool {
    let mut fds = [process::watch(&monitor, 0)];
    !process::poll(&mut fds, 0).is_ok_and(|ready_count| ready_count == 0)
}

/// Creates the container's root file system if `should_create_root` is set, and sends it to the
/// monitor. If the monitor receives no root, it creates the root itself and reports any error.
fn send_root(
    control: BorrowedFd<'_>,
    rootfs: &Rootfs,
    should_create_root: bool,
    nodev: bool,
) -> std::io::Result<()> {
    let nodev = if nodev { libc::MOUNT_ATTR_NODEV } else { 0 };
    let prepared = should_create_root && root::prepare(rootfs).is_ok();
    let root = prepared.then(|| root::detached(&Kernel, rootfs, nodev));
    let fds: Vec<_> = root.iter().flatten().map(AsFd::as_fd).collect();
    Handoff::Root.send(control, &fds)
}

/// Waits for the monitor to report the result of the creation.
fn await_created(control: OwnedFd, exec: Option<OwnedFd>) -> Result<Created, CreateError> {
    // A peer that exits with unread messages causes one error before its last message is delivered.
    let message = receive(&control).or_else(|error| match error.kind() {
        std::io::ErrorKind::ConnectionReset => receive(&control),
        _ => Err(error),
    });
    match message {
        Ok(Message::Ready(state)) => Ok(Created {
            state,
            control,
            exec,
        }),
        Ok(Message::Failed { failure }) => Err(CreateError::Failed(failure)),
        Ok(_) | Err(_) => Err(CreateError::MonitorKilled),
    }
}
