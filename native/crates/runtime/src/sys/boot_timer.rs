//! Timers on CLOCK_BOOTTIME, which keeps running while the host is suspended and does not change
//! when the wall clock is set.

use rustix::time::{
    ClockId, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, clock_gettime,
    timerfd_create, timerfd_settime,
};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Duration;

/// Returns the time since the host booted, in milliseconds.
pub fn now_ms() -> u64 {
    let now = Duration::try_from(clock_gettime(ClockId::Boottime)).unwrap_or_default();
    u64::try_from(now.as_millis()).unwrap_or(u64::MAX)
}

/// Returns the setting of a timer that fires once at `at_ms`, or never if it is `None`.
fn one_shot(at_ms: Option<u64>) -> io::Result<Itimerspec> {
    // A value of zero disarms a timer.
    let at = Duration::from_millis(at_ms.map_or(0, |at_ms| at_ms.max(1)));
    Ok(Itimerspec {
        it_interval: Timespec::default(),
        it_value: Timespec::try_from(at).map_err(io::Error::other)?,
    })
}

/// A timer whose descriptor is readable from the time that is set.
pub struct PollTimer(OwnedFd);

impl PollTimer {
    /// Creates a timer that is not armed.
    pub fn new() -> io::Result<Self> {
        let flags = TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK;
        Ok(Self(timerfd_create(TimerfdClockId::Boottime, flags)?))
    }

    /// Arms the timer for `at_ms`, or disarms it. An earlier expiration is discarded.
    pub fn set(&self, at_ms: Option<u64>) -> io::Result<()> {
        timerfd_settime(&self.0, TimerfdTimerFlags::ABSTIME, &one_shot(at_ms)?)?;
        Ok(())
    }
}

impl AsFd for PollTimer {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// A kernel timer that sends SIGKILL to this process, even if the process is stopped or blocked.
/// Child processes do not inherit it.
pub struct Watchdog(libc::timer_t);

impl Watchdog {
    /// Creates a watchdog that is not armed.
    pub fn new() -> io::Result<Self> {
        // SAFETY: sigevent is plain data, for which all zeroes is a valid value.
        let mut event: libc::sigevent = unsafe { std::mem::zeroed() };
        event.sigev_notify = libc::SIGEV_SIGNAL;
        event.sigev_signo = libc::SIGKILL;
        let mut timer: libc::timer_t = std::ptr::null_mut();
        // SAFETY: both pointers refer to local variables that outlive the call.
        if unsafe { libc::timer_create(libc::CLOCK_BOOTTIME, &raw mut event, &raw mut timer) } < 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(Self(timer))
    }

    /// Arms the watchdog for `at_ms`.
    pub fn set(&self, at_ms: u64) -> io::Result<()> {
        let at = one_shot(Some(at_ms))?.it_value;
        // SAFETY: itimerspec is plain data, for which all zeroes is a valid value.
        let mut setting: libc::itimerspec = unsafe { std::mem::zeroed() };
        (setting.it_value.tv_sec, setting.it_value.tv_nsec) = (at.tv_sec, at.tv_nsec);
        let previous = std::ptr::null_mut();
        // SAFETY: the timer exists until `drop`, `setting` outlives the call, and the pointer for
        // the previous setting may be null.
        let result = unsafe {
            libc::timer_settime(self.0, libc::TIMER_ABSTIME, &raw const setting, previous)
        };
        if result < 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(())
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        // SAFETY: the timer was created by `new` and is deleted only here.
        unsafe { libc::timer_delete(self.0) };
    }
}
