//! Removes the directories of deleted containers in a background thread, so that callers do not
//! wait for it.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The capacity of the removal queue. Callers block while it is full.
const PENDING_MAX: usize = 4096;
/// Removals are delayed while containers are starting, unless more than this many are queued. Each
/// removal is delayed by at most `DELAYS_MAX` times `DELAY`.
const DELAYED_MAX: usize = 16;
const DELAYS_MAX: u32 = 25;
const DELAY: Duration = Duration::from_millis(8);
/// How long after the last container start removals resume. This is longer than the gap between two
/// starts in a batch.
const QUIET_PERIOD: Duration = Duration::from_millis(10);

/// A thread that removes directory trees in order.
pub struct Cleanup {
    queue: SyncSender<Vec<PathBuf>>,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    /// Signalled when a removal is done.
    removal_done: Condvar,
}

#[derive(Default)]
struct State {
    /// The number of removals that are queued or in progress.
    pending: usize,
    /// The number of live `StartGuard`s.
    starts: usize,
    last_start: Option<Instant>,
}

impl State {
    /// Returns whether to delay the next removal, which would compete with container starts for CPU
    /// and disk.
    fn should_delay(&self) -> bool {
        let quiet_period_elapsed = self
            .last_start
            .is_none_or(|at| at.elapsed() >= QUIET_PERIOD);
        self.pending <= DELAYED_MAX && (self.starts > 0 || !quiet_period_elapsed)
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Marks a container start as in progress until it is dropped.
pub struct StartGuard<'a>(&'a Shared);

impl Drop for StartGuard<'_> {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        state.starts -= 1;
        state.last_start = Some(Instant::now());
    }
}

impl Cleanup {
    /// Starts the thread.
    pub fn spawn() -> io::Result<Self> {
        let (queue, jobs) = sync_channel::<Vec<PathBuf>>(PENDING_MAX);
        let shared = Arc::<Shared>::default();
        let thread_shared = Arc::clone(&shared);
        std::thread::Builder::new()
            .name("cleanup".into())
            .spawn(move || {
                for job in jobs {
                    for _ in 0..DELAYS_MAX {
                        if !thread_shared.lock().should_delay() {
                            break;
                        }
                        std::thread::sleep(DELAY);
                    }
                    for path in job {
                        // Ignore errors: the core finds leftovers again at its next startup.
                        drop(remove(&path));
                    }
                    thread_shared.lock().pending -= 1;
                    thread_shared.removal_done.notify_all();
                }
            })?;
        Ok(Self { queue, shared })
    }

    /// Delays removals until the returned guard is dropped. Hold the guard while starting a
    /// container.
    pub fn delay_removals(&self) -> StartGuard<'_> {
        self.shared.lock().starts += 1;
        StartGuard(&self.shared)
    }

    /// Queues these directory trees for removal, in order. The last path is the journal, which is
    /// needed to find the others after a crash.
    pub fn remove(&self, paths: Vec<PathBuf>) {
        self.shared.lock().pending += 1;
        // Sending cannot fail, because the thread runs as long as the process.
        drop(self.queue.send(paths));
    }

    /// Waits up to `timeout` for all queued removals, and returns whether they have finished.
    pub fn finish(&self, timeout: Duration) -> bool {
        let (state, _) = self
            .shared
            .removal_done
            .wait_timeout_while(self.shared.lock(), timeout, |state| state.pending > 0)
            .unwrap_or_else(PoisonError::into_inner);
        state.pending == 0
    }
}

/// Removes a directory tree. A missing directory is not an error.
pub fn remove(path: &std::path::Path) -> io::Result<()> {
    shoal_protocol::ignore_missing(fs::remove_dir_all(path))
}
