//! Ends all processes of a health check or of an abandoned shell. Each exec process leads a session
//! of its own, and its first process is a reaper (`shoal_runtime::reaper`).
//!
//! A reaper is never killed, because the container's init would inherit its children. PostgreSQL
//! takes a killed child for a crash of one of its own processes, and ends all connections.

use shoal_runtime::reaper::{is_in_session, is_reaper};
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
    /// The leader was not a reaper, and has been killed too.
    Killed,
    /// The reaper is frozen, has had no CPU time, or waits for a process that is blocked in the
    /// kernel. It exits by itself when it can.
    Overdue,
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
            Stage::Running | Stage::Killed | Stage::Overdue => None,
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

    /// Kills the session. The leader is spared, so that it can reap the others. One that is not a
    /// reaper is killed when it has had time for that.
    pub(super) fn kill(&mut self, pids: ListPids<'_>) {
        let has_members = self.signal_members(pids, libc::SIGKILL);
        // The PID cannot have been reused, because the monitor has not reaped the leader yet.
        let has_reaper = is_reaper(self.leader);
        if has_reaper {
            // The command may have stopped its whole process group.
            drop(process::signal(self.leader, libc::SIGCONT));
        }
        let is_first_attempt = matches!(self.stage, Stage::Running | Stage::HungUp { .. });
        self.stage = if is_first_attempt && (has_members || has_reaper) {
            let until = Instant::now() + REAP_TIMEOUT;
            Stage::Reaping { until }
        } else if has_reaper {
            Stage::Overdue
        } else {
            drop(process::signal(self.leader, libc::SIGKILL));
            Stage::Killed
        };
    }

    /// Returns whether the reaper has not exited in time after its session was killed.
    pub(super) fn is_overdue(&self) -> bool {
        self.stage == Stage::Overdue
    }

    pub(super) fn escalate(&mut self, pids: ListPids<'_>) {
        if self.deadline().is_some_and(|until| Instant::now() >= until) {
            self.kill(pids);
        }
    }

    /// Kills what remains beside the leader. Returns whether processes remain that an earlier
    /// SIGKILL did not end, because they are blocked in the kernel.
    pub(super) fn kill_leftovers(&self, pids: ListPids<'_>) -> bool {
        self.signal_members(pids, libc::SIGKILL)
            && matches!(self.stage, Stage::Killed | Stage::Overdue)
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
