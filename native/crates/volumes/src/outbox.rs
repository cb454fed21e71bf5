//! Queues frames for a thread that writes them to the connection, with a heartbeat every second.

use crate::frames::{Frame, connection_closed};
use crate::limits::{HEARTBEAT, QUEUE_BYTES};
use crate::progress::Counts;
use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::{Condvar, Mutex, MutexGuard};
use std::thread;
use std::time::Instant;

/// Frames are appended to the last chunk of the queue while it is smaller than this.
const CHUNK_BYTES: usize = 64 << 10;

#[derive(Default)]
pub struct Outbox {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    chunks: VecDeque<Vec<u8>>,
    bytes: usize,
    /// If not 0, nothing is written until the queue has this many bytes.
    spool_bytes: usize,
    is_finished: bool,
    is_broken: bool,
}

/// Runs `work`, and returns when its frames have been written or the connection has failed.
pub fn with_outbox<T>(
    output: impl Write + Send,
    heartbeat: impl FnMut() -> Counts + Send,
    work: impl FnOnce(&Outbox) -> io::Result<T>,
) -> io::Result<T> {
    let outbox = Outbox::default();
    thread::scope(|scope| {
        thread::Builder::new().spawn_scoped(scope, || {
            if outbox.write_all(output, heartbeat).is_err() {
                outbox.change(|state| state.is_broken = true);
            }
        })?;
        let result = work(&outbox);
        outbox.change(|state| (state.is_finished, state.spool_bytes) = (true, 0));
        result
    })
}

impl Outbox {
    pub fn send(&self, frame: Frame<'_>) -> io::Result<()> {
        let mut bytes = Vec::new();
        frame.encode(&mut bytes);
        self.send_encoded(bytes)
    }

    /// Waits while the queue is full.
    pub fn send_encoded(&self, bytes: Vec<u8>) -> io::Result<()> {
        let is_full = |state: &mut State| state.is_full() && !state.is_broken;
        let mut state = self
            .changed
            .wait_while(self.lock(), is_full)
            .expect(POISONED);
        if state.is_broken {
            return Err(connection_closed());
        }
        let had_work = state.has_work();
        state.bytes += bytes.len();
        match state.chunks.back_mut() {
            Some(last) if last.len() + bytes.len() <= CHUNK_BYTES => last.extend(bytes),
            _ => state.chunks.push_back(bytes),
        }
        if state.has_work() && !had_work {
            self.changed.notify_all();
        }
        Ok(())
    }

    /// Keeps up to this many bytes in memory, so that the caller does not depend on the connection
    /// and has the CPUs to itself. 0 ends that.
    pub fn spool(&self, bytes: usize) {
        self.change(|state| state.spool_bytes = bytes);
    }

    fn write_all(
        &self,
        mut output: impl Write,
        mut heartbeat: impl FnMut() -> Counts,
    ) -> io::Result<()> {
        let mut due = Instant::now() + HEARTBEAT;
        loop {
            let is_idle = |state: &mut State| !state.has_work() && !state.is_finished;
            let timeout = due.saturating_duration_since(Instant::now());
            let (mut state, _) = self
                .changed
                .wait_timeout_while(self.lock(), timeout, is_idle)
                .expect(POISONED);
            if state.is_finished && state.chunks.is_empty() {
                return Ok(());
            }
            let (was_full, has_work) = (state.is_full(), state.has_work());
            let mut chunk = has_work
                .then(|| state.chunks.pop_front())
                .flatten()
                .unwrap_or_default();
            state.bytes -= chunk.len();
            drop(state);
            if was_full {
                self.changed.notify_all();
            }
            if Instant::now() >= due {
                Frame::Heartbeat(heartbeat()).encode(&mut chunk);
                due = Instant::now() + HEARTBEAT;
            }
            output.write_all(&chunk)?;
            output.flush()?;
        }
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.lock());
        self.changed.notify_all();
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect(POISONED)
    }
}

const POISONED: &str = "a panic aborts the process";

impl State {
    fn has_work(&self) -> bool {
        self.bytes > self.spool_bytes
    }

    fn is_full(&self) -> bool {
        self.bytes >= self.spool_bytes + QUEUE_BYTES
    }
}
