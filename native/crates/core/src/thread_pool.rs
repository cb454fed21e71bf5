//! Bounded queues with threads of their own, so that a slow kind of call holds up no other kind.

use shoal_runtime::sys::affinity;
use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

/// Work for a thread of the pool.
pub type Job = Box<dyn FnOnce() + Send>;

/// A queue of at most `waiting_max` jobs and at most `threads_max` threads, started when they are needed.
pub struct ThreadPool {
    shared: Arc<Shared>,
    name: &'static str,
    threads_max: usize,
    waiting_max: usize,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    work: Condvar,
}

#[derive(Default)]
struct State {
    jobs: VecDeque<Job>,
    threads: usize,
    idle: usize,
}

impl ThreadPool {
    /// A pool without threads yet.
    pub fn new(name: &'static str, threads_max: usize, waiting_max: usize) -> Self {
        Self {
            shared: Arc::default(),
            name,
            threads_max,
            waiting_max,
        }
    }

    /// Queues a job; false when the queue is full (or no thread can be had), and the job will not run.
    pub fn push(&self, job: Job) -> bool {
        let mut state = self.shared.lock();
        if state.jobs.len() >= self.waiting_max {
            return false;
        }
        if state.idle <= state.jobs.len() && state.threads < self.threads_max {
            let shared = Arc::clone(&self.shared);
            match std::thread::Builder::new()
                .name(self.name.into())
                .spawn(move || {
                    // The caller may be bound to one processor for a moment.
                    affinity::restore();
                    shared.run();
                }) {
                Ok(_) => state.threads += 1,
                Err(_) if state.threads == 0 => return false,
                // The threads there are will come to it.
                Err(_) => {}
            }
        }
        state.jobs.push_back(job);
        drop(state);
        self.shared.work.notify_one();
        true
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
                state.idle += 1;
                state = self
                    .work
                    .wait(state)
                    .unwrap_or_else(PoisonError::into_inner);
                state.idle -= 1;
            }
        }
    }
}

#[cfg(test)]
mod tests;
