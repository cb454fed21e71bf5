//! Stops a container whose lease is not renewed. The monitor holds the deadline, so the container
//! also stops while shoald and the core are not running.

use super::Monitor;
use shoal_protocol::calls::Status;
use shoal_protocol::{Failure, WithContext};
use shoal_runtime::cgroup;
use shoal_runtime::sys::boot_timer::{self, PollTimer, Watchdog};
use shoal_runtime::sys::process;
use std::io;

/// How long after the deadline the kernel kills a monitor that is stopped or blocked, for example
/// in a write to the log. The core then kills the container.
const WATCHDOG_DELAY_MS: u64 = 500;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Valid,
    /// The stop signal was sent, and the lease can no longer be renewed.
    Stopping,
    Killed,
}

/// A container's lease. Its times are on CLOCK_BOOTTIME.
pub(super) struct Lease {
    phase: Phase,
    deadline_ms: u64,
    stop_at_ms: u64,
    stop_signal: i32,
    timer: PollTimer,
    watchdog: Watchdog,
}

impl Lease {
    fn new(stop_signal: i32) -> io::Result<Self> {
        Ok(Self {
            phase: Phase::Valid,
            deadline_ms: 0,
            stop_at_ms: 0,
            stop_signal,
            timer: PollTimer::new()?,
            watchdog: Watchdog::new()?,
        })
    }

    /// Moves the deadline forward. An earlier deadline is ignored, because renewals can arrive out
    /// of order.
    fn extend(&mut self, deadline_ms: u64, grace_ms: u64) -> io::Result<()> {
        if deadline_ms < self.deadline_ms {
            return Ok(());
        }
        self.deadline_ms = deadline_ms;
        self.stop_at_ms = deadline_ms.saturating_sub(grace_ms);
        self.timer.set(Some(self.stop_at_ms))?;
        self.watchdog
            .set(deadline_ms.saturating_add(WATCHDOG_DELAY_MS))
    }

    pub(super) fn poll_entry(&self) -> libc::pollfd {
        process::watch(&self.timer, libc::POLLIN)
    }

    pub(super) fn has_expired(&self) -> bool {
        self.phase != Phase::Valid
    }
}

impl Monitor {
    /// Sets or extends the lease. Fails if the lease has expired.
    pub(super) fn renew_lease(
        &mut self,
        deadline_ms: u64,
        grace_ms: u64,
        stop_signal: i32,
    ) -> Result<(), Failure> {
        let operation = format!("renewing the lease of container {}", self.container.id);
        let lease = match &mut self.lease {
            Some(lease) => lease,
            None => self
                .lease
                .insert(Box::new(Lease::new(stop_signal).context(&operation)?)),
        };
        if lease.has_expired() {
            return Err(Failure::conflict(operation, "the lease has expired"));
        }
        lease.extend(deadline_ms, grace_ms).context(&operation)
    }

    /// Sends the stop signal or SIGKILL if it is due.
    pub(super) fn enforce_lease(&mut self) {
        let Some(lease) = &mut self.lease else { return };
        let now_ms = boot_timer::now_ms();
        if lease.phase == Phase::Killed || now_ms < lease.stop_at_ms {
            return;
        }
        // Errors are ignored below. A signal fails only if init has exited, and the watchdog covers
        // a timer that could not be set.
        if now_ms >= lease.deadline_ms || self.status == Status::Created {
            lease.phase = Phase::Killed;
            drop(lease.timer.set(None));
            drop(self.kill(libc::SIGKILL, true));
            cgroup::signal_all(self.driver.as_ref(), &self.container.cgroup, libc::SIGKILL);
        } else if lease.phase == Phase::Valid {
            lease.phase = Phase::Stopping;
            drop(lease.timer.set(Some(lease.deadline_ms)));
            let signal = lease.stop_signal;
            drop(self.kill(signal, false));
        }
    }
}
