//! Manages the signal mask and signal actions of this process.

use super::check;
use super::file::new_fd;
use std::io;
use std::os::fd::{BorrowedFd, OwnedFd};

/// The highest signal number.
const SIGNAL_MAX: i32 = 64;

fn to_sigset(signals: &[i32]) -> libc::sigset_t {
    // SAFETY: sigset_t is plain data that sigemptyset initialises.
    let mut set: libc::sigset_t = unsafe { std::mem::zeroed() };
    // SAFETY: the set is a local variable, and the signal numbers are valid constants.
    unsafe {
        libc::sigemptyset(&raw mut set);
        for signal in signals {
            libc::sigaddset(&raw mut set, *signal);
        }
    }
    set
}

/// Blocks exactly these signals and unblocks all others.
pub fn block_only(signals: &[i32]) -> io::Result<()> {
    let (set, old) = (to_sigset(signals), std::ptr::null_mut());
    // SAFETY: the set outlives the call, and the pointer for the old mask is null.
    check(unsafe { libc::sigprocmask(libc::SIG_SETMASK, &raw const set, old) }).map(drop)
}

/// Creates a non-blocking signalfd for these signals, which must be blocked.
pub fn signal_fd(signals: &[i32]) -> io::Result<OwnedFd> {
    let (set, flags) = (to_sigset(signals), libc::SFD_CLOEXEC | libc::SFD_NONBLOCK);
    // SAFETY: the set outlives the call.
    new_fd(unsafe { libc::signalfd(-1, &raw const set, flags) })
}

/// Reads the next pending signal from a signalfd. Returns `None` if there is none.
pub fn next_signal(fd: BorrowedFd<'_>) -> Option<i32> {
    let mut info = [0u8; size_of::<libc::signalfd_siginfo>()];
    let is_complete = rustix::io::read(fd, &mut info) == Ok(info.len());
    // The signal number is the first field of the struct.
    let [a, b, c, d, ..] = info;
    is_complete.then(|| i32::from_ne_bytes([a, b, c, d]))
}

/// Sets a signal to be ignored.
pub fn ignore_signal(signal: i32) {
    // SAFETY: SIG_IGN installs no handler.
    unsafe { libc::signal(signal, libc::SIG_IGN) };
}

/// Installs handlers that exit on SIGHUP, SIGINT, SIGQUIT and SIGTERM. Their default action has no
/// effect on PID 1 of a namespace (pid_namespaces(7)). `reset_signals` undoes this.
pub fn exit_on_signals() {
    extern "C" fn exit_handler(signal: libc::c_int) {
        // SAFETY: the call takes no pointers and does not return.
        unsafe { libc::_exit(128 + signal) }
    }
    for signal in [libc::SIGHUP, libc::SIGINT, libc::SIGQUIT, libc::SIGTERM] {
        // SAFETY: the handler only calls _exit(2), which is async-signal-safe (signal-safety(7)).
        unsafe { libc::signal(signal, exit_handler as *const () as libc::sighandler_t) };
    }
}

/// Restores the default action of a signal.
pub fn default_signal(signal: i32) {
    // SAFETY: SIG_DFL installs no handler.
    unsafe { libc::signal(signal, libc::SIG_DFL) };
}

/// Restores the default action of every signal and unblocks all signals, as a new program expects.
pub fn reset_signals() -> io::Result<()> {
    /// The kernel's struct sigaction. All zeroes means SIG_DFL with no flags and an empty mask.
    #[repr(C)]
    struct DefaultAction([u64; 4]);
    for signal in 1..=SIGNAL_MAX {
        let action = DefaultAction([0; 4]);
        // SAFETY: SIG_DFL installs no handler. The raw system call is used because libc rejects its
        // reserved signals 32 and 33, which a parent may have left ignored. SIGKILL and SIGSTOP
        // fail with EINVAL, which is harmless.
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
