//! Freezes and thaws all processes in a cgroup.

use super::files::Files;
use crate::sys::process;
use shoal_protocol::{Failure, WithContext};
use std::io::{Read, Seek};
use std::path::Path;
use std::time::{Duration, Instant};

/// How long to wait for a cgroup to freeze. A process in uninterruptible sleep cannot be frozen.
const FREEZE_TIMEOUT_MS: u64 = 10_000;
/// The initial polling interval on cgroup v1, which has no freeze event. It doubles up to
/// `POLL_MAX_US`.
const POLL_MIN_US: u64 = 10;
const POLL_MAX_US: u64 = 5_000;
/// cgroup v1 can get stuck in FREEZING while processes fork. Thawing briefly after this many polls
/// helps it finish.
const POLLS_BEFORE_THAW: u32 = 50;
const THAW_MS: u64 = 10;

/// Freezes a v1 cgroup, retrying while its state is `FREEZING`. On timeout, thaws the cgroup and
/// returns an error.
pub fn freeze_v1(files: &dyn Files, dir: &Path) -> Result<(), Failure> {
    let state = dir.join("freezer.state");
    let operation = format!("freezing cgroup {}", dir.display());
    let deadline = Instant::now() + Duration::from_millis(FREEZE_TIMEOUT_MS);
    let mut pause_us = POLL_MIN_US;
    let mut polls = 0;
    while Instant::now() < deadline {
        polls += 1;
        if polls % POLLS_BEFORE_THAW == 0 {
            files.write(&state, "THAWED").context(&operation)?;
            std::thread::sleep(Duration::from_millis(THAW_MS));
        }
        files.write(&state, "FROZEN").context(&operation)?;
        let read = files.read(&state).context(&operation)?;
        match read.trim() {
            "FROZEN" => return Ok(()),
            "FREEZING" => {}
            other => {
                return Err(Failure::system(
                    operation,
                    format!("unexpected state {other:?}"),
                ));
            }
        }
        std::thread::sleep(Duration::from_micros(pause_us));
        pause_us = (pause_us * 2).min(POLL_MAX_US);
    }
    files.write(&state, "THAWED").context(&operation)?;
    Err(freeze_timeout(operation))
}

/// Thaws a v1 cgroup.
pub fn thaw_v1(files: &dyn Files, dir: &Path) -> Result<(), Failure> {
    files
        .write(&dir.join("freezer.state"), "THAWED")
        .context(format_args!("thawing cgroup {}", dir.display()))
}

/// Returns whether the cgroup itself, and not just an ancestor, is frozen or freezing.
pub fn is_frozen_v1(files: &dyn Files, dir: &Path) -> bool {
    match files.read(&dir.join("freezer.self_freezing")) {
        Ok(text) => text.trim() == "1",
        // Kernels before 3.8 do not distinguish a frozen cgroup from a frozen ancestor.
        Err(_) => files
            .read(&dir.join("freezer.state"))
            .is_ok_and(|text| text.trim() != "THAWED"),
    }
}

/// Freezes a v2 cgroup through `cgroup.freeze` and waits until `cgroup.events` confirms it.
pub fn freeze_v2(files: &dyn Files, dir: &Path) -> Result<(), Failure> {
    let operation = format!("freezing cgroup {}", dir.display());
    let mut events = std::fs::File::open(dir.join("cgroup.events")).context(&operation)?;
    files
        .write(&dir.join("cgroup.freeze"), "1")
        .context(&operation)?;
    let deadline = Instant::now() + Duration::from_millis(FREEZE_TIMEOUT_MS);
    loop {
        let mut text = String::new();
        events.rewind().context(&operation)?;
        events.read_to_string(&mut text).context(&operation)?;
        if super::flat_keyed_value(&text, "frozen") == 1 {
            return Ok(());
        }
        let remaining = deadline.saturating_duration_since(Instant::now());
        if remaining.is_zero() {
            thaw_v2(files, dir)?;
            return Err(freeze_timeout(operation));
        }
        let mut fds = [process::watch(&events, libc::POLLPRI)];
        process::poll_for(&mut fds, remaining).context(&operation)?;
    }
}

/// Thaws a v2 cgroup.
pub fn thaw_v2(files: &dyn Files, dir: &Path) -> Result<(), Failure> {
    files
        .write(&dir.join("cgroup.freeze"), "0")
        .context(format_args!("thawing cgroup {}", dir.display()))
}

/// Returns whether the cgroup itself is frozen or freezing.
pub fn is_frozen_v2(files: &dyn Files, dir: &Path) -> bool {
    files.text(dir, "cgroup.freeze").trim() == "1"
}

fn freeze_timeout(operation: String) -> Failure {
    Failure::system(
        operation,
        format!("a process did not stop within {FREEZE_TIMEOUT_MS} ms; the cgroup has been thawed"),
    )
}

#[cfg(test)]
mod tests;
