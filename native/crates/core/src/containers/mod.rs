//! The containers of this core and the verbs on them. Making them, their ends and what a restart finds have files of their own.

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
use shoal_protocol::{Doing, Failure, FailureCode};
use shoal_runtime::cgroup::Driver;
use shoal_runtime::sys::{file, socket};
use shoal_runtime::{root, signals};
use std::collections::HashMap;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

/// Longest that a monitor may take to answer; building a root is the longest thing it does.
const ANSWER_TIMEOUT_MS: u32 = 40_000;
/// Logs that may wait to be packed.
const PACKINGS_MAX: usize = 1024;
/// Longest that the end of the core waits for what deleted containers leave on disk.
const REMOVALS_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest from SIGKILL to the exit record.
const KILL_TIMEOUT_MS: u64 = 30_000;

/// Where a container is from the core's point of view.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Creating,
    Here,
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
    /// As much of `directory` as goes with the container.
    disposable: PathBuf,
}

impl Entry {
    /// A container that is being created.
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
            disposable: root::disposable(rootfs),
        }
    }
}

/// All containers, and what is needed to make and end them.
pub struct Containers {
    pub store: Store,
    pub events: EventBus,
    pub watcher: Watcher,
    driver: Box<dyn Driver>,
    cgroup_parent: String,
    zygote: Zygote,
    cleanup: Cleanup,
    /// One thread that packs rotated logs.
    packing: ThreadPool,
    net: OnceLock<NetHandler>,
    table: Mutex<HashMap<String, Entry>>,
    changed: Condvar,
}

impl Containers {
    /// No container yet; `recover` finds those that are there.
    pub fn new(
        store: Store,
        zygote: Zygote,
        driver: Box<dyn Driver>,
        cgroup_parent: String,
    ) -> Result<Arc<Self>, Failure> {
        let cleanup = Cleanup::spawn().doing("starting the cleanup")?;
        let watcher = Watcher::new().doing("starting the watcher")?;
        Ok(Arc::new(Self {
            store,
            events: EventBus::default(),
            watcher,
            driver,
            cgroup_parent,
            zygote,
            cleanup,
            packing: ThreadPool::new("packing", 1, PACKINGS_MAX),
            net: OnceLock::new(),
            table: Mutex::new(HashMap::new()),
            changed: Condvar::new(),
        }))
    }

    /// Postpones removals for as long as the guard lives, because a client waits for its container.
    pub fn put_off_cleanup(&self) -> cleanup::Start<'_> {
        self.cleanup.delay_removals()
    }

    /// The network half, made after the containers it asks about.
    pub fn set_net(&self, net: NetHandler) {
        assert!(self.net.set(net).is_ok(), "the network handler is set once");
        // The network half asks back for each namespace, so that the table must not be locked here.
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

    /// The network half.
    pub fn net(&self) -> &NetHandler {
        self.net
            .get()
            .expect("set before the first connection is served")
    }

    /// The network namespace of a container that has processes.
    pub fn network_namespace(&self, id: &str) -> Option<PathBuf> {
        let table = self.lock();
        let entry = table.get(id)?;
        (entry.pid > 0).then(|| PathBuf::from(format!("/proc/{}/ns/net", entry.pid)))
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, Entry>> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes the waiting init become the program; returns once it has.
    pub fn start(&self, id: &str) -> Result<(), Failure> {
        let doing = format!("starting container {id}");
        let status = self.with(id, |entry| entry.status)?;
        if status != Status::Created {
            return Err(Failure::conflict(
                doing,
                "it has been started already; delete it and create another",
            ));
        }
        self.net().container_started(id);
        match self.command(id, &Command::Start, &[]) {
            Ok(Message::Started { started_at_ms }) => {
                // Its end may have been heard of first.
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
                    doing,
                    "it has ended before it could be started",
                ))
            }
        }
    }

    /// Sends a signal by name or number.
    pub fn kill(&self, id: &str, signal: &str, all: bool) -> Result<(), Failure> {
        let doing = format!("signalling container {id} with {signal:?}");
        let signal = signals::number(signal)
            .ok_or_else(|| Failure::invalid(&doing, format!("Invalid signal: {signal}")))?;
        let not_running = || Failure::conflict(&doing, format!("container {id} is not running"));
        if self.with(id, |entry| entry.status)? == Status::Stopped {
            return Err(not_running());
        }
        match self.command(id, &Command::Kill { signal, all }, &[]) {
            Ok(Message::Done) => Ok(()),
            Ok(Message::Failed { failure }) if failure.errno == Some(libc::ESRCH) => {
                Err(not_running())
            }
            Ok(Message::Failed { failure }) => Err(failure),
            // The monitor goes only when the container has.
            Ok(_) | Err(_) => Err(not_running()),
        }
    }

    /// Ends what is left and gives the id free. `force` kills a running container; a created one is always ended.
    pub fn delete(&self, id: &str, force: bool) -> Result<(), Failure> {
        let doing = format!("deleting container {id}");
        let (status, cgroup, disposable) = {
            let mut table = self.lock();
            let entry = visible(&mut table, id)?;
            if entry.phase == Phase::Deleting {
                return Err(Failure::conflict(doing, "it is being deleted already"));
            }
            if matches!(entry.status, Status::Running | Status::Paused) && !force {
                return Err(Failure::conflict(
                    doing,
                    "it is running; stop it first or use force",
                ));
            }
            entry.phase = Phase::Deleting;
            (entry.status, entry.cgroup.clone(), entry.disposable.clone())
        };
        let deleted = self.end(id, status).and_then(|()| {
            self.driver.remove(&cgroup)?;
            self.store.retire(id, &disposable)
        });
        let mut table = self.lock();
        match deleted {
            Ok(left) => {
                table.remove(id);
                drop(table);
                self.cleanup.remove(left);
                self.net().container_removed(id);
                Ok(())
            }
            Err(failure) => {
                if let Some(entry) = table.get_mut(id) {
                    entry.phase = Phase::Here;
                }
                Err(failure)
            }
        }
    }

    fn end(&self, id: &str, status: Status) -> Result<(), Failure> {
        if status == Status::Stopped {
            return Ok(());
        }
        // A monitor that is gone has left a record, or will be taken over: either way the exit comes.
        drop(self.kill(id, "KILL", true));
        if self.wait_exit(id, KILL_TIMEOUT_MS) {
            return Ok(());
        }
        Err(Failure::system(
            format!("killing container {id}"),
            format!(
                "its processes are still there {KILL_TIMEOUT_MS} ms after SIGKILL; one of them hangs in the kernel"
            ),
        ))
    }

    /// One container.
    pub fn state(&self, id: &str) -> Result<Container, Failure> {
        self.with(id, |entry| state_of(id, entry))
    }

    /// Every container that is there.
    pub fn list(&self) -> Vec<Container> {
        let table = self.lock();
        let mut all: Vec<Container> = table
            .iter()
            .filter(|(_, entry)| entry.phase != Phase::Creating)
            .map(|(id, entry)| state_of(id, entry))
            .collect();
        all.sort_by(|a, b| a.container_id.cmp(&b.container_id));
        all
    }

    /// Its processes, in the core's pid namespace.
    pub fn pids(&self, id: &str) -> Result<Vec<i32>, Failure> {
        let path = self.with(id, |entry| entry.cgroup.clone())?;
        Ok(self.driver.pids(&path))
    }

    /// Finishes removals, and removes the parent group if no container is left in it.
    pub fn close(&self) {
        // Leftovers are found again when the next core starts.
        self.cleanup.finish(REMOVALS_TIMEOUT);
        for dir in self.driver.directories(&self.cgroup_parent) {
            // Not empty, or not ours to remove: then it stays.
            drop(std::fs::remove_dir(dir));
        }
    }

    /// Exit events of all containers that have ended and not been deleted.
    pub fn outstanding(&self) -> Vec<Vec<u8>> {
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

    fn with<T>(&self, id: &str, look: impl FnOnce(&Entry) -> T) -> Result<T, Failure> {
        let mut table = self.lock();
        visible(&mut table, id).map(|entry| look(entry))
    }

    /// Waits until the exit is in the table; false when it does not come.
    fn wait_exit(&self, id: &str, timeout_ms: u64) -> bool {
        let timeout = Duration::from_millis(timeout_ms);
        let runs = |table: &mut HashMap<String, Entry>| {
            table.get(id).is_some_and(|entry| entry.exit.is_none())
        };
        let waited = self.changed.wait_timeout_while(self.lock(), timeout, runs);
        !waited.unwrap_or_else(PoisonError::into_inner).1.timed_out()
    }

    /// Asks the container's monitor over a connection of its own.
    fn command(&self, id: &str, command: &Command, fds: &[BorrowedFd<'_>]) -> io::Result<Message> {
        receive(&self.send(id, command, fds)?)
    }

    /// Sends a command; gives the connection on which the monitor answers.
    fn send(&self, id: &str, command: &Command, fds: &[BorrowedFd<'_>]) -> io::Result<OwnedFd> {
        let dir = file::open_dir(self.store.container(id))?;
        let monitor = socket::connect(dir.as_fd(), records::MONITOR_SOCKET)?;
        socket::send_with_fds(monitor.as_fd(), &records::encode(command), fds)?;
        Ok(monitor)
    }
}

/// Says on stderr, which shoald keeps, what could not be done and nobody waits for.
fn complain(done: Result<(), Failure>) {
    if let Err(failure) = done {
        eprintln!("shoal-core: {failure}");
    }
}

fn visible<'a>(table: &'a mut HashMap<String, Entry>, id: &str) -> Result<&'a mut Entry, Failure> {
    match table.get_mut(id) {
        Some(entry) if entry.phase != Phase::Creating => Ok(entry),
        _ => Err(Failure::not_found(
            format!("looking for container {id}"),
            format!("No such container: {id}"),
        )),
    }
}

fn state_of(id: &str, entry: &Entry) -> Container {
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

/// One message of a monitor; UnexpectedEof when it is gone.
fn receive(monitor: &OwnedFd) -> io::Result<Message> {
    socket::set_timeouts(monitor.as_fd(), ANSWER_TIMEOUT_MS)?;
    let bytes = socket::receive_whole(monitor.as_fd())?;
    Ok(serde_json::from_slice(&bytes)?)
}
