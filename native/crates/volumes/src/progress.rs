//! Counts the work of a copy, so that the managers can tell a slow copy from one that hangs.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

#[derive(Default)]
pub struct Progress {
    pass: AtomicU64,
    bytes: AtomicU64,
    steps: AtomicU64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Counts {
    pub pass: u64,
    /// The bytes that the source has read in this pass.
    pub bytes: u64,
    /// Grows with every file and segment that is handled.
    pub steps: u64,
}

impl Progress {
    pub fn step(&self) {
        self.steps.fetch_add(1, Relaxed);
    }

    pub fn add_bytes(&self, bytes: usize) {
        self.bytes.fetch_add(bytes as u64, Relaxed);
        self.step();
    }

    pub fn set(&self, pass: u64, bytes: u64) {
        self.pass.store(pass, Relaxed);
        self.bytes.store(bytes, Relaxed);
        self.step();
    }

    pub fn counts(&self) -> Counts {
        Counts {
            pass: self.pass.load(Relaxed),
            bytes: self.bytes.load(Relaxed),
            steps: self.steps.load(Relaxed),
        }
    }
}
