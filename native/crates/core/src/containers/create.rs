//! The core's side of `create` and `run`: the reserved id, the journal, and as many attempts as dying helpers cost.

use super::{ANSWER_TIMEOUT_MS, Containers, Entry, Phase, receive};
use crate::monitor::CreateHandoff;
use crate::records::{Handoff, Message, State};
use crate::validate::{self, ValidatedCreate, health_command};
use crate::watcher::Token;
use shoal_protocol::calls::{Create, Health, HealthStatus, Rootfs, Status};
use shoal_protocol::{Doing, Failure, FailureCode};
use shoal_runtime::root;
use shoal_runtime::sys::{Kernel, affinity, file, process, socket};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};

/// How often a creation is begun again when zygote or monitor died under it.
const CREATE_ATTEMPTS_MAX: u32 = 3;

/// A container that its monitor has reported as created.
struct Created {
    state: State,
    /// Connection to the monitor.
    control: OwnedFd,
    /// Read end of a pipe that closes when the program runs. Only for `run`.
    exec: Option<OwnedFd>,
}

/// Why an attempt to create a container has failed.
enum CreateError {
    /// Zygote or monitor was killed: worth another attempt.
    MonitorKilled,
    Failed(Failure),
}

impl From<Failure> for CreateError {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl Containers {
    /// Creates a container, whose init waits for the start; gives its pid.
    pub fn create(&self, call: &[u8]) -> Result<i32, Failure> {
        let checked = validate::read("create", call, &self.cgroup_parent)?;
        let id = &checked.create.container_id;
        let (token, created) = self.create_and_register(&checked, false)?;
        self.listen_to(id, token, created.control)?;
        Ok(created.state.pid)
    }

    /// Creates and starts a container; gives its pid and when it was started. When it cannot be started nothing of it is left, though
    /// its end may have been told.
    pub fn run(&self, call: &[u8]) -> Result<(i32, u64), Failure> {
        let checked = validate::read("run", call, &self.cgroup_parent)?;
        let id = &checked.create.container_id;
        let (token, created) = self.create_and_register(&checked, true)?;
        let exec = created.exec.as_ref();
        let started = if exec.is_some_and(|exec| await_exec(exec, &created.control)) {
            let now = process::now_ms();
            self.note_start(id, now);
            Ok(now)
        } else {
            self.await_start(id, token, &created.control)
        };
        self.net().container_started(id);
        let listening = self.listen_to(id, token, created.control);
        match started.and_then(|at| listening.map(|()| at)) {
            Ok(started_at_ms) => Ok((created.state.pid, started_at_ms)),
            Err(failure) => {
                // The reason is what matters; a container that resists is listed, and can be deleted again.
                drop(self.delete(id, true));
                Err(failure)
            }
        }
    }

    /// Hears from the monitor why the program of `run` does not run, or that it has run already.
    fn await_start(&self, id: &str, token: Token, control: &OwnedFd) -> Result<u64, Failure> {
        loop {
            match receive(control) {
                Ok(Message::Started { started_at_ms }) => {
                    self.note_start(id, started_at_ms);
                    return Ok(started_at_ms);
                }
                Ok(Message::Failed { failure }) => return Err(failure),
                // It comes before the reason of a failure. Without one the program has come and gone.
                Ok(Message::Exit { record, .. }) => {
                    let started = record.started_at_ms;
                    self.exited(id, token, record);
                    if let Some(at) = started {
                        return Ok(at);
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

    pub(super) fn note_start(&self, id: &str, started_at_ms: u64) {
        // Its end may have been noted first.
        let mut table = self.lock();
        if let Some(entry) = table.get_mut(id).filter(|entry| entry.exit.is_none()) {
            (entry.status, entry.started_at_ms) = (Status::Running, Some(started_at_ms));
        }
    }

    pub(super) fn listen_to(
        &self,
        id: &str,
        token: Token,
        control: OwnedFd,
    ) -> Result<(), Failure> {
        self.watcher
            .add(token, control)
            .doing(format_args!("watching container {id}"))
    }

    /// Creates a container and notes it in the table. With `start` its program is being started.
    fn create_and_register(
        &self,
        checked: &ValidatedCreate<'_>,
        start: bool,
    ) -> Result<(Token, Created), Failure> {
        let id = &checked.create.container_id;
        self.reserve(id, &checked.create, &checked.cgroup)?;
        let mut attempt = 1;
        let created = loop {
            match self.attempt(checked, start) {
                Err(CreateError::MonitorKilled) if attempt < CREATE_ATTEMPTS_MAX => attempt += 1,
                Err(CreateError::MonitorKilled) => {
                    break Err(Failure::system(
                        format!("creating container {id}"),
                        format!("its monitor was killed {attempt} times"),
                    ));
                }
                Err(CreateError::Failed(failure)) => break Err(failure),
                Ok(created) => break Ok(created),
            }
        };
        let mut table = self.lock();
        let created = created.inspect_err(|_| drop(table.remove(id)))?;
        let token = self.watcher.token();
        let entry = table.get_mut(id).expect("reserved above");
        (entry.phase, entry.token) = (Phase::Here, token);
        (entry.pid, entry.pid_start_time) = (created.state.pid, created.state.pid_start_time);
        entry.created_at_ms = created.state.created_at_ms;
        Ok((token, created))
    }

    fn reserve(&self, id: &str, create: &Create, cgroup: &str) -> Result<(), Failure> {
        let doing = format!("creating container {id}");
        let mut table = self.lock();
        if table.contains_key(id) {
            return Err(Failure::new(
                FailureCode::AlreadyExists,
                doing,
                "the id is taken until that container is deleted",
            ));
        }
        let directory = PathBuf::from(&create.rootfs.directory);
        let cgroup = cgroup.to_owned();
        if let Some((other, _)) = table
            .iter()
            .find(|(_, entry)| entry.directory == directory || entry.cgroup == cgroup)
        {
            return Err(Failure::conflict(
                doing,
                format!(
                    "rootfs.directory or linux.cgroupsPath is already used by container {other}; give each its own"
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

    /// One attempt, which leaves nothing when it fails.
    fn attempt(&self, checked: &ValidatedCreate<'_>, start: bool) -> Result<Created, CreateError> {
        let id = &checked.create.container_id;
        clear_stale_root(&checked.create.rootfs).doing(format_args!("creating container {id}"))?;
        let roll_back = || {
            let creating = self.store.creating(id);
            self.store.roll_back(self.driver.as_ref(), &creating)
        };
        match self.ask_monitor(checked, start) {
            Ok(created) => Ok(created),
            // The reason is told even when cleaning up fails: what stays is rolled back by the next attempt or start.
            Err(CreateError::Failed(failure)) => {
                drop(roll_back());
                Err(CreateError::Failed(failure))
            }
            Err(CreateError::MonitorKilled) => {
                roll_back()?;
                if !self.store.container(id).exists() {
                    return Err(CreateError::MonitorKilled);
                }
                // It died after the commit: the container is there, and dead.
                self.discard(checked)?;
                if start {
                    // The program may have run: once is enough.
                    let task = format!("starting container {id}");
                    return Err(Failure::system(task, "its monitor was killed").into());
                }
                Err(CreateError::MonitorKilled)
            }
        }
    }

    /// Has a new monitor create the container, and makes the journal and the root meanwhile.
    fn ask_monitor(
        &self,
        checked: &ValidatedCreate<'_>,
        start: bool,
    ) -> Result<Created, CreateError> {
        let create = &checked.create;
        let task = format!("creating container {}", create.container_id);
        let kinds = &checked.namespaces;
        // A user namespace must own network and root, so init makes both there.
        let ours = !kinds.has(libc::CLONE_NEWUSER);
        let (control, theirs) = socket::pair().doing(&task)?;
        self.zygote
            .monitor(theirs.as_fd(), ours && kinds.makes(libc::CLONE_NEWNET))?;
        drop(theirs);
        let dir = self
            .store
            .begin(self.driver.as_ref(), create, &checked.journal)?;
        let (exec, closes) = start.then(file::pipe).transpose().doing(task)?.unzip();
        // From here the monitor alone holds the lock.
        let handoff = CreateHandoff { dir, exec: closes };
        if handoff.send(control.as_fd()).is_err() {
            return Err(CreateError::MonitorKilled);
        }
        let wanted = ours && kinds.makes(libc::CLONE_NEWNS);
        // A monitor that has failed already has said why, which is read right below.
        drop(give_root(
            control.as_fd(),
            &create.rootfs,
            wanted,
            !self.driver.limits_devices(),
        ));
        await_created(control, exec)
    }

    /// Removes a container that was committed, and whose monitor is dead.
    fn discard(&self, checked: &ValidatedCreate<'_>) -> Result<(), Failure> {
        let create = &checked.create;
        self.driver.remove(&checked.cgroup)?;
        let disposable = root::disposable(&create.rootfs);
        let left = self.store.retire(&create.container_id, &disposable)?;
        self.cleanup.remove(left);
        Ok(())
    }
}

/// Removes the root of a former container: one that no container here uses can only be from before the core's own directory was lost (a
/// reboot). A root that is kept is the caller's.
fn clear_stale_root(rootfs: &Rootfs) -> std::io::Result<()> {
    let directory = Path::new(&rootfs.directory);
    if !rootfs.keep && directory.join(root::UPPER).exists() {
        crate::cleanup::remove(directory)?;
    }
    Ok(())
}

/// Waits until init, which has been told to start, runs the program: that closes its end of `exec`. False when it says that it cannot, or
/// when its monitor has ended: with a monitor that was killed init ends too, maybe without having run anything.
fn await_exec(exec: &OwnedFd, monitor: &OwnedFd) -> bool {
    let watch = |fd: &OwnedFd, events| process::watch(&fd, events);
    // Messages of the monitor are no reason to wake up.
    let mut fds = [watch(exec, libc::POLLIN), watch(monitor, 0)];
    affinity::pin();
    let woken = process::poll(&mut fds, ANSWER_TIMEOUT_MS.cast_signed());
    affinity::restore();
    woken.is_ok() && fds[0].revents == libc::POLLHUP && !has_ended(monitor)
}

/// Whether the monitor at the other end has.
fn has_ended(monitor: &OwnedFd) -> bool {
    let mut fds = [process::watch(&monitor, 0)];
    !process::poll(&mut fds, 0).is_ok_and(|ended| ended == 0)
}

/// Makes the root of a container, if it is `wanted`, and gives it to the monitor. One who gets none makes it itself, or finds out why nobody can.
fn give_root(
    control: BorrowedFd<'_>,
    rootfs: &Rootfs,
    wanted: bool,
    nodev: bool,
) -> std::io::Result<()> {
    let nodev = if nodev { libc::MOUNT_ATTR_NODEV } else { 0 };
    let prepared = wanted && root::prepare(rootfs).is_ok();
    let root = prepared.then(|| root::detached(&Kernel, rootfs, nodev));
    let fds: Vec<_> = root.iter().flatten().map(AsFd::as_fd).collect();
    Handoff::Root.send(control, &fds)
}

/// Waits for the monitor's word on the creation.
fn await_created(control: OwnedFd, exec: Option<OwnedFd>) -> Result<Created, CreateError> {
    match receive(&control) {
        Ok(Message::Ready(state)) => Ok(Created {
            state,
            control,
            exec,
        }),
        Ok(Message::Failed { failure }) => Err(CreateError::Failed(failure)),
        Ok(_) | Err(_) => Err(CreateError::MonitorKilled),
    }
}
