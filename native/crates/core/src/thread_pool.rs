//! Thread pools with bounded queues. Each kind of call has its own pool, so that slow calls do not
//! block other kinds.

use shoal_runtime::sys::affinity;
use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

/// A unit of work for the pool.
pub type Job = Box<dyn FnOnce() + Send>;

/// A pool with up to `threads_max` threads, started on demand, and a queue of up to `waiting_max`
/// jobs.
pub struct ThreadPool {
    shared: Arc<Shared>,
    name: &'static str,
    threads_max: usize,
    waiting_max: usize,
    spare_threads: usize,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    job_available: Condvar,
}

#[derive(Default)]
struct State {
    jobs: VecDeque<Job>,
    threads: usize,
    idle_threads: usize,
}

impl ThreadPool {
    /// Creates a pool. No thread is started until a job is queued.
    pub fn new(name: &'static str, threads_max: usize, waiting_max: usize) -> Self {
        Self {
            shared: Arc::default(),
            name,
            threads_max,
            waiting_max,
            spare_threads: 0,
        }
    }

    /// Starts the first thread now, so that the pool also works when no thread can be created.
    pub fn with_first_thread(self) -> Self {
        self.try_start_thread(&mut self.shared.lock());
        self
    }

    /// Keeps one more thread than the jobs need, for a pool in which some jobs never end.
    pub fn with_spare_thread(mut self) -> Self {
        self.spare_threads = 1;
        self.with_first_thread()
    }

    /// Queues a job. Returns false, and drops the job, if the queue is full or the pool has no
    /// thread and cannot start one.
    pub fn push(&self, job: Job) -> bool {
        let mut state = self.shared.lock();
        if state.jobs.len() >= self.waiting_max {
            return false;
        }
        let needed = state.jobs.len() + self.spare_threads;
        if state.idle_threads <= needed && state.threads < self.threads_max {
            self.try_start_thread(&mut state);
        }
        if state.threads == 0 {
            return false;
        }
        state.jobs.push_back(job);
        drop(state);
        self.shared.job_available.notify_one();
        true
    }

    fn try_start_thread(&self, state: &mut State) {
        let shared = Arc::clone(&self.shared);
        let spawned = std::thread::Builder::new()
            .name(self.name.into())
            .spawn(move || {
                // The spawning thread may be temporarily pinned to one CPU, which this thread would
                // inherit.
                affinity::restore();
                shared.run();
            });
        state.threads += usize::from(spawned.is_ok());
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn run(&self) {
        let mut state = self.lock();
        loop {
            if let Some(job) = state.jobs.pop_front() {
                drop(state);
                job();
                state = self.lock();
            } else {
                state.idle_threads += 1;
                state = self
                    .job_available
                    .wait(state)
                    .unwrap_or_else(PoisonError::into_inner);
                state.idle_threads -= 1;
            }
        }
    }
}

#[cfg(test)]
mod tests;
