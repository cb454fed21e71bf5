//! Ends all processes of a health check or of an abandoned shell. Each exec process leads a session
//! of its own, and its first process is a reaper (`shoal_runtime::reaper`).

use shoal_runtime::reaper::is_in_session;
use shoal_runtime::sys::process;
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

/// How long a shell and its programs may take to exit after SIGHUP.
const HANG_UP_GRACE: Duration = Duration::from_secs(2);
/// How long the reaper may take to collect the killed processes.
const REAP_TIMEOUT: Duration = Duration::from_secs(1);

/// Lists the PIDs of the container's processes.
pub(super) type ListPids<'a> = &'a dyn Fn() -> Vec<i32>;

/// The session of an exec process, and how far its termination has progressed.
pub(super) struct Session {
    leader: i32,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Running,
    HungUp {
        until: Instant,
    },
    /// All processes except the leader have been killed.
    Reaping {
        until: Instant,
    },
    Killed,
}

impl Session {
    pub(super) fn new(leader: i32) -> Self {
        let stage = Stage::Running;
        Self { leader, stage }
    }

    /// Returns when to call `escalate`.
    pub(super) fn deadline(&self) -> Option<Instant> {
        match self.stage {
            Stage::HungUp { until } | Stage::Reaping { until } => Some(until),
            Stage::Running | Stage::Killed => None,
        }
    }

    /// Sends SIGHUP, as a terminal does when it is closed. SIGKILL follows.
    pub(super) fn hang_up(&mut self, pids: ListPids<'_>) {
        if self.stage == Stage::Running {
            self.signal_members(pids, libc::SIGHUP);
            let until = Instant::now() + HANG_UP_GRACE;
            self.stage = Stage::HungUp { until };
        }
    }

    /// Kills the session. The leader is spared at first, so that it can reap the others.
    pub(super) fn kill(&mut self, pids: ListPids<'_>) {
        let has_members = self.signal_members(pids, libc::SIGKILL);
        if has_members && matches!(self.stage, Stage::Running | Stage::HungUp { .. }) {
            let until = Instant::now() + REAP_TIMEOUT;
            self.stage = Stage::Reaping { until };
        } else {
            // The PID cannot have been reused, because the monitor has not reaped the leader yet.
            drop(process::signal(self.leader, libc::SIGKILL));
            self.stage = Stage::Killed;
        }
    }

    pub(super) fn escalate(&mut self, pids: ListPids<'_>) {
        if self.deadline().is_some_and(|until| Instant::now() >= until) {
            self.kill(pids);
        }
    }

    /// Kills what the leader has left after its exit. Returns whether processes remain that an
    /// earlier SIGKILL did not end, because they are blocked in the kernel.
    pub(super) fn kill_leftovers(&self, pids: ListPids<'_>) -> bool {
        self.signal_members(pids, libc::SIGKILL) && self.stage == Stage::Killed
    }

    /// Signals all processes except the leader, and returns whether there were any.
    fn signal_members(&self, pids: ListPids<'_>, signal: i32) -> bool {
        let mut has_members = false;
        for pid in pids() {
            // The second check guards against the reuse of the PID.
            if pid != self.leader
                && is_in_session(pid, self.leader)
                && let Ok(pidfd) = process::pidfd(pid)
                && is_in_session(pid, self.leader)
            {
                has_members |= process::signal_pidfd(pidfd.as_fd(), signal).is_ok();
            }
        }
        has_members
    }
}
