//! Removes what deleted containers leave on disk, off the path of any caller.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Most removals that wait; a caller beyond that waits too.
const WAITING_MAX: usize = 4096;
/// While no more than these wait, each is put off as long as containers are started, by at most `DELAYS_MAX` times `DELAY`.
const DELAYED_MAX: usize = 16;
const DELAYS_MAX: u32 = 25;
const DELAY: Duration = Duration::from_millis(8);
/// Time without a start before removals go on: longer than the pause between two starts of a batch.
const QUIET: Duration = Duration::from_millis(10);

/// A thread that removes directory trees in order.
pub struct Cleanup {
    queue: SyncSender<Vec<PathBuf>>,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    /// Signalled when a removal is done.
    done: Condvar,
}

#[derive(Default)]
struct State {
    /// Removals that have been asked for and not been done.
    waiting: usize,
    /// `Start`s that live.
    starts: usize,
    last_start: Option<Instant>,
}

impl State {
    /// Removing competes with starting for processors and for the disk.
    fn gives_way(&self) -> bool {
        let is_quiet = self.last_start.is_none_or(|at| at.elapsed() >= QUIET);
        self.waiting <= DELAYED_MAX && (self.starts > 0 || !is_quiet)
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A container is being started as long as this lives.
pub struct Start<'a>(&'a Shared);

impl Drop for Start<'_> {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        state.starts -= 1;
        state.last_start = Some(Instant::now());
    }
}

impl Cleanup {
    /// Starts the thread.
    pub fn spawn() -> io::Result<Self> {
        let (queue, jobs) = sync_channel::<Vec<PathBuf>>(WAITING_MAX);
        let shared = Arc::<Shared>::default();
        let theirs = Arc::clone(&shared);
        std::thread::Builder::new()
            .name("cleanup".into())
            .spawn(move || {
                for job in jobs {
                    for _ in 0..DELAYS_MAX {
                        if !theirs.lock().gives_way() {
                            break;
                        }
                        std::thread::sleep(DELAY);
                    }
                    for path in job {
                        // Leftovers are found again when the next core starts.
                        drop(remove(&path));
                    }
                    theirs.lock().waiting -= 1;
                    theirs.done.notify_all();
                }
            })?;
        Ok(Self { queue, shared })
    }

    /// Puts removals off until a container has been started.
    pub fn put_off(&self) -> Start<'_> {
        self.shared.lock().starts += 1;
        Start(&self.shared)
    }

    /// Removes these trees in this order, some time soon. The last one is the journal that finds the others again.
    pub fn remove(&self, paths: Vec<PathBuf>) {
        self.shared.lock().waiting += 1;
        // The thread lives as long as the process.
        drop(self.queue.send(paths));
    }

    /// Waits until all has been removed that was asked for, at most this long; whether it has.
    pub fn finish(&self, limit: Duration) -> bool {
        let (state, _) = self
            .shared
            .done
            .wait_timeout_while(self.shared.lock(), limit, |state| state.waiting > 0)
            .unwrap_or_else(PoisonError::into_inner);
        state.waiting == 0
    }
}

/// Removes a tree that may be gone already.
pub fn remove(path: &std::path::Path) -> io::Result<()> {
    shoal_protocol::ignore_missing(fs::remove_dir_all(path))
}
