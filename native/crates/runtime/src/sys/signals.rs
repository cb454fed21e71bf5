//! Signal masks and actions of this process.

use super::check;
use super::file::new_fd;
use std::io;
use std::os::fd::{BorrowedFd, OwnedFd};

/// The highest signal.
const LAST: i32 = 64;

fn set_of(signals: &[i32]) -> libc::sigset_t {
    // SAFETY: sigset_t is plain data that sigemptyset initialises.
    let mut set: libc::sigset_t = unsafe { std::mem::zeroed() };
    // SAFETY: the set is ours; signal numbers are valid constants.
    unsafe {
        libc::sigemptyset(&raw mut set);
        for signal in signals {
            libc::sigaddset(&raw mut set, *signal);
        }
    }
    set
}

/// Exactly these signals are blocked from now on.
pub fn block_only(signals: &[i32]) -> io::Result<()> {
    let (set, old) = (set_of(signals), std::ptr::null_mut());
    // SAFETY: the set lives over the call; the old mask is not asked for.
    check(unsafe { libc::sigprocmask(libc::SIG_SETMASK, &raw const set, old) }).map(drop)
}

/// A descriptor that tells blocked signals.
pub fn signal_fd(signals: &[i32]) -> io::Result<OwnedFd> {
    let (set, flags) = (set_of(signals), libc::SFD_CLOEXEC | libc::SFD_NONBLOCK);
    // SAFETY: the set lives over the call.
    new_fd(unsafe { libc::signalfd(-1, &raw const set, flags) })
}

/// The next signal that a descriptor of `signal_fd` tells; None when there is none now.
pub fn next_signal(of: BorrowedFd<'_>) -> Option<i32> {
    let mut info = [0u8; size_of::<libc::signalfd_siginfo>()];
    let whole = rustix::io::read(of, &mut info) == Ok(info.len());
    // The number is what the struct begins with.
    let [a, b, c, d, ..] = info;
    whole.then(|| i32::from_ne_bytes([a, b, c, d]))
}

/// Sets a signal to be ignored.
pub fn ignore_signal(signal: i32) {
    // SAFETY: SIG_IGN runs no code of ours.
    unsafe { libc::signal(signal, libc::SIG_IGN) };
}

/// Lets HUP, INT, QUIT and TERM end this process also as the first of its pid namespace, where their default action does nothing
/// (pid_namespaces(7)). Undone by `reset_signals`.
pub fn end_on_signals() {
    extern "C" fn end(signal: libc::c_int) {
        // SAFETY: no pointers, and it does not return.
        unsafe { libc::_exit(128 + signal) }
    }
    for signal in [libc::SIGHUP, libc::SIGINT, libc::SIGQUIT, libc::SIGTERM] {
        // SAFETY: the handler only calls _exit(2), which is safe in one (signal-safety(7)).
        unsafe { libc::signal(signal, end as *const () as libc::sighandler_t) };
    }
}

/// Sets a signal back to its default action.
pub fn default_signal(signal: i32) {
    // SAFETY: SIG_DFL runs no code of ours.
    unsafe { libc::signal(signal, libc::SIG_DFL) };
}

/// Every signal back to its default action, nothing blocked: what a fresh program expects.
pub fn reset_signals() -> io::Result<()> {
    /// The kernel's struct sigaction, all zeroes: SIG_DFL, no flags, no mask.
    #[repr(C)]
    struct Default([u64; 4]);
    for signal in 1..=LAST {
        let action = Default([0; 4]);
        // SAFETY: SIG_DFL runs no code of ours. The raw call is used as the C library refuses its own signals 32 and 33,
        // which a parent may have left ignored; KILL and STOP answer EINVAL, which changes nothing.
        unsafe {
            libc::syscall(
                libc::SYS_rt_sigaction,
                signal,
                &raw const action,
                std::ptr::null_mut::<u8>(),
                8,
            )
        };
    }
    block_only(&[])
}
