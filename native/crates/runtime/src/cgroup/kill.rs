//! Signals all processes in a cgroup, and destroys cgroups.

use super::files::CgroupFs;
use super::group::{pids, remove_tree};
use crate::sys::{has_errno, process};
use shoal_protocol::{Failure, WithContext};
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// How long to wait for a container's processes to exit after SIGKILL.
pub const REMOVE_TIMEOUT_MS: u64 = 10_000;
/// The maximum number of kill rounds, for processes that fork faster than they are signalled.
const ROUNDS_MAX: u32 = 64;
/// The initial and maximum delay between attempts to remove a cgroup that is still busy.
const RETRY_MIN_US: u64 = 50;
const RETRY_MAX_US: u64 = 20_000;
/// How long to wait for a killed process to exit before moving on.
const EXIT_WAIT_MS: u128 = 200;

/// Sends a signal to every process in the cgroups. To guard against PID reuse, it checks each PID's
/// membership again after opening a pidfd. The check is skipped if `is_frozen` is set, because PIDs
/// in a frozen cgroup cannot be reused.
pub fn signal_all(dirs: &[PathBuf], signal: i32, is_frozen: bool) {
    for pid in pids(dirs) {
        let Ok(handle) = process::pidfd(pid) else {
            continue;
        };
        if is_frozen || pids(dirs).binary_search(&pid).is_ok() {
            // Ignore errors, because the process may have exited in the meantime.
            drop(process::signal_pidfd(handle.as_fd(), signal));
        }
    }
}

/// Kills all processes in the cgroups, repeating until none are left or `ROUNDS_MAX` is reached.
pub fn kill_rounds(dirs: &[PathBuf]) {
    for _ in 0..ROUNDS_MAX {
        let remaining = pids(dirs);
        if remaining.is_empty() {
            return;
        }
        signal_all(dirs, libc::SIGKILL, false);
        wait_for_exit(
            &remaining,
            Instant::now() + Duration::from_millis(REMOVE_TIMEOUT_MS),
        );
    }
}

/// Kills the remaining processes and removes the cgroups. Succeeds if the cgroups do not exist.
pub fn destroy(dirs: &[PathBuf], kill: &dyn Fn()) -> Result<(), Failure> {
    let deadline = Instant::now() + Duration::from_millis(REMOVE_TIMEOUT_MS);
    let mut pause_us = RETRY_MIN_US;
    loop {
        let mut last_failure = None;
        for dir in dirs {
            if let Err(error) = remove_tree(&CgroupFs, dir) {
                last_failure = Some((dir, error));
            }
        }
        let Some((dir, error)) = last_failure else {
            return Ok(());
        };
        if !has_errno(&error, libc::EBUSY) || Instant::now() > deadline {
            return Err(error).context(format_args!("removing cgroup {}", dir.display()));
        }
        let remaining = pids(dirs);
        if !remaining.is_empty() {
            kill();
            wait_for_exit(&remaining, deadline);
        }
        // An exiting process leaves its cgroup shortly after it becomes waitable, and cgroup v1 has
        // no event for that.
        std::thread::sleep(Duration::from_micros(pause_us));
        pause_us = (pause_us * 2).min(RETRY_MAX_US);
    }
}

/// Waits briefly for each process to exit. A process that is stuck in the kernel causes EBUSY
/// later.
fn wait_for_exit(pids: &[i32], deadline: Instant) {
    for pid in pids {
        let Ok(handle) = process::pidfd(*pid) else {
            continue;
        };
        let remaining = deadline.saturating_duration_since(Instant::now());
        let wait_ms = i32::try_from(remaining.as_millis().min(EXIT_WAIT_MS)).unwrap_or(0);
        if process::readable(&handle, wait_ms).is_err() {
            return;
        }
    }
}
