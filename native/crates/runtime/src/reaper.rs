//! A parent for an exec process that must leave nothing behind, such as a health check.
//!
//! Orphans are normally adopted by the container's init, which often never reaps them, so even
//! killed children would use up process IDs. The reaper adopts them instead. It is forked just
//! before the exec, so it has no more privileges than the command.

use crate::sys::process;
use crate::{signals, streams};
use std::ffi::CStr;

const NAME: &CStr = c"shoal-reaper";

/// Forks the reaper, and returns in the child. If the container may not fork, for example at its
/// process limit, the command runs without a reaper.
pub(crate) fn fork() {
    // Signals for the process group, such as Ctrl-C, are meant for the command.
    let all: Vec<i32> = (1..32).collect();
    // The name comes first, so that `is_reaper` holds whenever there is a child. An exec replaces it.
    rustix::thread::set_name(NAME).ok();
    // A change of the user may have made the process dumpable again.
    if process::set_undumpable().is_ok()
        && process::become_subreaper().is_ok()
        && process::block_only(&all).is_ok()
        && let Ok(process::Side::Parent(command)) = process::fork()
    {
        reap(command);
    }
    drop(process::block_only(&[]));
}

/// Waits for the command, kills what remains of its session, and exits with the command's code.
fn reap(command: i32) -> ! {
    streams::close_all_but(&mut Vec::new());
    let status = loop {
        match process::wait(-1, 0) {
            Ok((pid, status)) if pid == command => break status,
            Ok(_) => {}
            Err(_) => process::exit_now(1),
        }
    };
    // The children of each killed process become children of the reaper.
    loop {
        let mut killed = children_in_session();
        killed.retain(|pid| process::signal(*pid, libc::SIGKILL).is_ok());
        if killed.is_empty() {
            process::exit_now(signals::decode_wait_status(status).0);
        }
        for pid in killed {
            drop(process::wait(pid, 0));
        }
    }
}

/// A daemon that the command has started has a session of its own, and is left alone.
fn children_in_session() -> Vec<i32> {
    let text = std::fs::read_to_string("/proc/thread-self/children").unwrap_or_default();
    let session = rustix::process::getpid().as_raw_pid();
    let children = text.split_whitespace().filter_map(|pid| pid.parse().ok());
    children
        .filter(|pid| is_in_session(*pid, session))
        .collect()
}

/// Returns whether the first process of an exec is a reaper, and not the command itself.
pub fn is_reaper(pid: i32) -> bool {
    let name = std::fs::read(format!("/proc/{pid}/comm"));
    name.is_ok_and(|name| name.trim_ascii_end() == NAME.to_bytes())
}

/// Returns whether a process belongs to the session whose leader has the PID `session`.
pub fn is_in_session(pid: i32, session: i32) -> bool {
    // SAFETY: the call takes no pointers.
    pid > 0 && unsafe { libc::getsid(pid) } == session
}
