//! Stopping and continuing every process of a group at once.

use super::files::Files;
use crate::sys::process;
use shoal_protocol::{Doing, Failure};
use std::io::{Read, Seek};
use std::path::Path;
use std::time::{Duration, Instant};

/// How long the processes of a group may take to stop; one in an uninterruptible wait cannot.
const FREEZE_TIMEOUT_MS: u64 = 10_000;
/// v1 has no event: the first pause between two looks, doubled up to `LOOK_MAX_US`.
const LOOK_MIN_US: u64 = 10;
const LOOK_MAX_US: u64 = 5_000;
/// v1 can hang in FREEZING while new processes are forked; every so many looks it is thawed for a moment, which helps.
const LOOKS_BEFORE_THAW: u32 = 50;
const THAW_MS: u64 = 10;

/// Freezes by the v1 freezer; `FREEZING` is asked for again until it is `FROZEN`, or everything runs again and it is an error.
pub fn freeze_v1(files: &dyn Files, dir: &Path) -> Result<(), Failure> {
    let state = dir.join("freezer.state");
    let freezing = format!("freezing cgroup {}", dir.display());
    let deadline = Instant::now() + Duration::from_millis(FREEZE_TIMEOUT_MS);
    let mut pause_us = LOOK_MIN_US;
    let mut looks = 0;
    while Instant::now() < deadline {
        looks += 1;
        if looks % LOOKS_BEFORE_THAW == 0 {
            files.write(&state, "THAWED").doing(&freezing)?;
            std::thread::sleep(Duration::from_millis(THAW_MS));
        }
        files.write(&state, "FROZEN").doing(&freezing)?;
        let read = files.read(&state).doing(&freezing)?;
        match read.trim() {
            "FROZEN" => return Ok(()),
            "FREEZING" => {}
            other => {
                return Err(Failure::system(
                    freezing,
                    format!("unexpected state {other:?}"),
                ));
            }
        }
        std::thread::sleep(Duration::from_micros(pause_us));
        pause_us = (pause_us * 2).min(LOOK_MAX_US);
    }
    files.write(&state, "THAWED").doing(&freezing)?;
    Err(unstoppable(freezing))
}

/// Continues what `freeze_v1` stopped.
pub fn thaw_v1(files: &dyn Files, dir: &Path) -> Result<(), Failure> {
    files
        .write(&dir.join("freezer.state"), "THAWED")
        .doing(format_args!("thawing cgroup {}", dir.display()))
}

/// Whether the group itself is frozen or on its way (not only an ancestor).
pub fn is_frozen_v1(files: &dyn Files, dir: &Path) -> bool {
    match files.read(&dir.join("freezer.self_freezing")) {
        Ok(text) => text.trim() == "1",
        // Kernels before 3.8 do not tell them apart.
        Err(_) => files
            .read(&dir.join("freezer.state"))
            .is_ok_and(|text| text.trim() != "THAWED"),
    }
}

/// Freezes by `cgroup.freeze` and waits for the event that says so.
pub fn freeze_v2(files: &dyn Files, dir: &Path) -> Result<(), Failure> {
    let freezing = format!("freezing cgroup {}", dir.display());
    let mut events = std::fs::File::open(dir.join("cgroup.events")).doing(&freezing)?;
    files
        .write(&dir.join("cgroup.freeze"), "1")
        .doing(&freezing)?;
    let deadline = Instant::now() + Duration::from_millis(FREEZE_TIMEOUT_MS);
    loop {
        let mut text = String::new();
        events.rewind().doing(&freezing)?;
        events.read_to_string(&mut text).doing(&freezing)?;
        if super::keyed(&text, "frozen") == 1 {
            return Ok(());
        }
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            thaw_v2(files, dir)?;
            return Err(unstoppable(freezing));
        }
        let mut fds = [process::watch(&events, libc::POLLPRI)];
        process::poll_for(&mut fds, left).doing(&freezing)?;
    }
}

/// Continues what `freeze_v2` stopped.
pub fn thaw_v2(files: &dyn Files, dir: &Path) -> Result<(), Failure> {
    files
        .write(&dir.join("cgroup.freeze"), "0")
        .doing(format_args!("thawing cgroup {}", dir.display()))
}

/// Whether the group itself is frozen or on its way.
pub fn is_frozen_v2(files: &dyn Files, dir: &Path) -> bool {
    files.text(dir, "cgroup.freeze").trim() == "1"
}

fn unstoppable(doing: String) -> Failure {
    Failure::system(
        doing,
        format!("a process did not stop within {FREEZE_TIMEOUT_MS} ms; all run again"),
    )
}

#[cfg(test)]
mod tests;
