//! The core's container table and the basic lifecycle operations. Creation, exit handling and
//! recovery after a restart are in submodules.

mod create;
mod exits;
mod recovery;
mod running;

use crate::cleanup::{self, Cleanup};
use crate::event_bus::EventBus;
use crate::records::{self, Command, Message};
use crate::store::Store;
use crate::thread_pool::ThreadPool;
use crate::watcher::{Token, Watcher};
use crate::zygote::Zygote;
use shoal_net::NetHandler;
use shoal_protocol::calls::{Container, Event, Exit, Health, Rootfs, Status};
use shoal_protocol::{Failure, FailureCode, WithContext};
use shoal_runtime::cgroup::Driver;
use shoal_runtime::sys::{file, socket};
use shoal_runtime::{root, signals};
use std::collections::HashMap;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

/// How long to wait for a monitor to respond. Its slowest operation is building a root file system.
const RESPONSE_TIMEOUT_MS: u32 = 40_000;
/// The maximum number of logs queued for compression.
const COMPRESSION_QUEUE_MAX: usize = 1024;
/// How long the core waits at shutdown for the files of deleted containers to be removed.
const REMOVALS_TIMEOUT: Duration = Duration::from_secs(2);
/// How long to wait for the exit record after SIGKILL.
const KILL_TIMEOUT_MS: u64 = 30_000;

/// Whether a container is being created, exists, or is being deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Creating,
    Ready,
    Deleting,
}

struct Entry {
    phase: Phase,
    token: Token,
    status: Status,
    pid: i32,
    pid_start_time: u64,
    created_at_ms: u64,
    started_at_ms: Option<u64>,
    exit: Option<Exit>,
    health: Option<Health>,
    cgroup: String,
    directory: PathBuf,
    /// The part of `directory` that is removed when the container is deleted.
    disposable_dir: PathBuf,
}

impl Entry {
    /// Returns the entry for a container that is being created.
    fn new(rootfs: &Rootfs, cgroup: String) -> Self {
        Self {
            phase: Phase::Creating,
            token: 0,
            status: Status::Created,
            pid: 0,
            pid_start_time: 0,
            created_at_ms: 0,
            started_at_ms: None,
            exit: None,
            health: None,
            cgroup,
            directory: PathBuf::from(&rootfs.directory),
            disposable_dir: root::disposable_dir(rootfs),
        }
    }
}

/// All containers, and the components that create and delete them.
pub struct Containers {
    pub store: Store,
    pub events: EventBus,
    pub watcher: Watcher,
    driver: Box<dyn Driver>,
    cgroup_parent: String,
    zygote: Zygote,
    cleanup: Cleanup,
    /// A single thread that compresses rotated logs.
    compression_pool: ThreadPool,
    net: OnceLock<NetHandler>,
    table: Mutex<HashMap<String, Entry>>,
    changed: Condvar,
}

impl Containers {
    /// Creates an empty table. Call `recover` to load existing containers.
    pub fn new(
        store: Store,
        zygote: Zygote,
        driver: Box<dyn Driver>,
        cgroup_parent: String,
    ) -> Result<Arc<Self>, Failure> {
        let cleanup = Cleanup::spawn().context("starting the cleanup thread")?;
        let watcher = Watcher::new().context("starting the watcher")?;
        Ok(Arc::new(Self {
            store,
            events: EventBus::default(),
            watcher,
            driver,
            cgroup_parent,
            zygote,
            cleanup,
            compression_pool: ThreadPool::new("packing", 1, COMPRESSION_QUEUE_MAX),
            net: OnceLock::new(),
            table: Mutex::new(HashMap::new()),
            changed: Condvar::new(),
        }))
    }

    /// Delays background removals until the guard is dropped, so that they do not slow down a
    /// container start.
    pub fn delay_cleanup(&self) -> cleanup::StartGuard<'_> {
        self.cleanup.delay_removals()
    }

    /// Sets the network handler. It is created later than `Containers`, because it looks up
    /// containers.
    pub fn set_net(&self, net: NetHandler) {
        assert!(self.net.set(net).is_ok(), "the network handler is set once");
        // The network handler calls back to look up each namespace, so the table must be unlocked
        // first.
        let running: Vec<String> = self
            .lock()
            .iter()
            .filter(|(_, entry)| entry.status != Status::Stopped)
            .map(|(id, _)| id.clone())
            .collect();
        for id in running {
            self.net().container_started(&id);
        }
    }

    /// Returns the network handler.
    pub fn net(&self) -> &NetHandler {
        self.net
            .get()
            .expect("set before the first connection is served")
    }

    /// Returns the path of a container's network namespace, or `None` if it has no processes.
    pub fn network_namespace(&self, id: &str) -> Option<PathBuf> {
        let table = self.lock();
        let entry = table.get(id)?;
        (entry.pid > 0).then(|| PathBuf::from(format!("/proc/{}/ns/net", entry.pid)))
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, Entry>> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a created container, and returns once its init has executed the container process.
    pub fn start(&self, id: &str) -> Result<(), Failure> {
        let operation = format!("starting container {id}");
        let status = self.with_entry(id, |entry| entry.status)?;
        if status != Status::Created {
            return Err(Failure::conflict(
                operation,
                "the container has already been started; delete it and create a new one",
            ));
        }
        self.net().container_started(id);
        match self.command(id, &Command::Start, &[]) {
            Ok(Message::Started { started_at_ms }) => {
                // The exit may already have been recorded.
                if let Some(entry) = self
                    .lock()
                    .get_mut(id)
                    .filter(|entry| entry.status == Status::Created)
                {
                    (entry.status, entry.started_at_ms) = (Status::Running, Some(started_at_ms));
                }
                Ok(())
            }
            Ok(Message::Failed { failure }) => {
                if failure.code != FailureCode::Conflict {
                    self.wait_exit(id, KILL_TIMEOUT_MS);
                }
                Err(failure)
            }
            Ok(_) | Err(_) => {
                self.wait_exit(id, KILL_TIMEOUT_MS);
                Err(Failure::conflict(
                    operation,
                    "the container exited before it could be started",
                ))
            }
        }
    }

    /// Sends a signal by name or number.
    pub fn kill(&self, id: &str, signal: &str, all: bool) -> Result<(), Failure> {
        let operation = format!("signalling container {id} with {signal:?}");
        let signal = signals::number(signal)
            .ok_or_else(|| Failure::invalid(&operation, format!("Invalid signal: {signal}")))?;
        let not_running =
            || Failure::conflict(&operation, format!("container {id} is not running"));
        if self.with_entry(id, |entry| entry.status)? == Status::Stopped {
            return Err(not_running());
        }
        match self.command(id, &Command::Kill { signal, all }, &[]) {
            Ok(Message::Done) => Ok(()),
            Ok(Message::Failed { failure }) if failure.errno == Some(libc::ESRCH) => {
                Err(not_running())
            }
            Ok(Message::Failed { failure }) => Err(failure),
            // The monitor exits only after the container has exited.
            Ok(_) | Err(_) => Err(not_running()),
        }
    }

    /// Deletes a container and releases its ID. A running container is killed only with `force`;
    /// one that was never started is always killed.
    pub fn delete(&self, id: &str, force: bool) -> Result<(), Failure> {
        let operation = format!("deleting container {id}");
        let (status, cgroup, disposable_dir) = {
            let mut table = self.lock();
            let entry = find_entry(&mut table, id)?;
            if entry.phase == Phase::Deleting {
                return Err(Failure::conflict(
                    operation,
                    "the container is already being deleted",
                ));
            }
            if matches!(entry.status, Status::Running | Status::Paused) && !force {
                return Err(Failure::conflict(
                    operation,
                    "it is running; stop it first or use force",
                ));
            }
            entry.phase = Phase::Deleting;
            (
                entry.status,
                entry.cgroup.clone(),
                entry.disposable_dir.clone(),
            )
        };
        let deleted = self.kill_and_wait(id, status).and_then(|()| {
            crate::bundle::remove(&self.store.root, id)?;
            self.driver.remove(&cgroup)?;
            self.store.retire(id, &disposable_dir)
        });
        let mut table = self.lock();
        match deleted {
            Ok(leftovers) => {
                table.remove(id);
                drop(table);
                self.cleanup.remove(leftovers);
                self.net().container_removed(id);
                Ok(())
            }
            Err(failure) => {
                if let Some(entry) = table.get_mut(id) {
                    entry.phase = Phase::Ready;
                }
                Err(failure)
            }
        }
    }

    fn kill_and_wait(&self, id: &str, status: Status) -> Result<(), Failure> {
        if status == Status::Stopped {
            return Ok(());
        }
        // Ignore errors. If the monitor is gone, either it has written an exit record or
        // `kill_unmonitored` writes one.
        drop(self.kill(id, "KILL", true));
        if self.wait_exit(id, KILL_TIMEOUT_MS) {
            return Ok(());
        }
        Err(Failure::system(
            format!("killing container {id}"),
            format!(
                "its processes are still running {KILL_TIMEOUT_MS} ms after SIGKILL; one of them is blocked in the kernel"
            ),
        ))
    }

    /// Returns the state of a container.
    pub fn state(&self, id: &str) -> Result<Container, Failure> {
        self.with_entry(id, |entry| to_container(id, entry))
    }

    /// Lists all containers except those that are still being created.
    pub fn list(&self) -> Vec<Container> {
        let table = self.lock();
        let mut all: Vec<Container> = table
            .iter()
            .filter(|(_, entry)| entry.phase != Phase::Creating)
            .map(|(id, entry)| to_container(id, entry))
            .collect();
        all.sort_by(|a, b| a.container_id.cmp(&b.container_id));
        all
    }

    /// Returns the PIDs of a container's processes, as seen from the core's PID namespace.
    pub fn pids(&self, id: &str) -> Result<Vec<i32>, Failure> {
        let path = self.with_entry(id, |entry| entry.cgroup.clone())?;
        Ok(self.driver.pids(&path))
    }

    /// Waits for pending removals, and removes the parent cgroup if it is empty.
    pub fn close(&self) {
        // Anything left after the timeout is removed when the core next starts.
        self.cleanup.finish(REMOVALS_TIMEOUT);
        for dir in self.driver.directories(&self.cgroup_parent) {
            // Ignore errors: the cgroup may be in use, or the core may not be allowed to remove it.
            drop(std::fs::remove_dir(dir));
        }
    }

    /// Returns the encoded exit events of all containers that have exited but have not been
    /// deleted.
    pub fn pending_exit_events(&self) -> Vec<Vec<u8>> {
        let table = self.lock();
        table
            .iter()
            .filter_map(|(id, entry)| {
                Some(records::encode(&Event::Exit {
                    container_id: id.clone(),
                    exit: entry.exit.clone()?,
                }))
            })
            .collect()
    }

    fn with_entry<T>(&self, id: &str, read: impl FnOnce(&Entry) -> T) -> Result<T, Failure> {
        let mut table = self.lock();
        find_entry(&mut table, id).map(|entry| read(entry))
    }

    /// Waits until the container's exit is recorded. Returns false on timeout.
    fn wait_exit(&self, id: &str, timeout_ms: u64) -> bool {
        let timeout = Duration::from_millis(timeout_ms);
        let is_running = |table: &mut HashMap<String, Entry>| {
            table.get(id).is_some_and(|entry| entry.exit.is_none())
        };
        let waited = self
            .changed
            .wait_timeout_while(self.lock(), timeout, is_running);
        !waited.unwrap_or_else(PoisonError::into_inner).1.timed_out()
    }

    /// Sends a command to the container's monitor over a new connection, and returns the response.
    fn command(&self, id: &str, command: &Command, fds: &[BorrowedFd<'_>]) -> io::Result<Message> {
        receive(&self.send(id, command, fds)?)
    }

    /// Sends a command, and returns the connection on which the monitor responds.
    fn send(&self, id: &str, command: &Command, fds: &[BorrowedFd<'_>]) -> io::Result<OwnedFd> {
        let dir = file::open_dir(self.store.container(id))?;
        let monitor = socket::connect(dir.as_fd(), records::MONITOR_SOCKET)?;
        socket::send_with_fds(monitor.as_fd(), &records::encode(command), fds)?;
        Ok(monitor)
    }
}

/// Logs the failure of a background operation to stderr, which shoald captures.
fn log_failure(result: Result<(), Failure>) {
    if let Err(failure) = result {
        eprintln!("shoal-core: {failure}");
    }
}

fn find_entry<'a>(
    table: &'a mut HashMap<String, Entry>,
    id: &str,
) -> Result<&'a mut Entry, Failure> {
    match table.get_mut(id) {
        Some(entry) if entry.phase != Phase::Creating => Ok(entry),
        _ => Err(Failure::not_found(
            format!("looking for container {id}"),
            format!("No such container: {id}"),
        )),
    }
}

fn to_container(id: &str, entry: &Entry) -> Container {
    Container {
        container_id: id.to_owned(),
        status: entry.status,
        pid: entry.pid,
        created_at_ms: entry.created_at_ms,
        started_at_ms: entry.started_at_ms,
        exit: entry.exit.clone(),
        health: entry.health.clone(),
    }
}

/// Receives one message from a monitor. Fails with `UnexpectedEof` if the monitor has exited.
fn receive(monitor: &OwnedFd) -> io::Result<Message> {
    socket::set_timeouts(monitor.as_fd(), RESPONSE_TIMEOUT_MS)?;
    let bytes = socket::receive_whole(monitor.as_fd())?;
    Ok(serde_json::from_slice(&bytes)?)
}
