//! System call wrappers for processes: cloning into namespaces, waiting, signals, credentials and
//! exec.

use super::file::new_fd;
use super::{c_string, check, has_errno};
use rustix::io::{Errno, retry_on_intr};
use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};
use rustix::process::{DumpableBehavior, Gid, Pid, Signal, Uid, WaitOptions};
use rustix::pty::{self, OpenptFlags};
use rustix::termios::{Winsize, tcsetwinsize};
use rustix::thread;
use std::ffi::CString;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::time::Duration;

pub use super::signals::{
    block_only, default_signal, exit_on_signals, ignore_signal, next_signal, reset_signals,
    signal_fd,
};

/// The side of a fork or clone that the caller is on.
pub enum Side {
    /// The parent, with the child's PID.
    Parent(i32),
    Child,
}

/// The value from <linux/sched.h>. The libc crate's constant has a type that is too narrow.
const CLONE_INTO_CGROUP: u64 = 0x2_0000_0000;

/// Calls fork(2). The caller must be single-threaded, so that the child can safely allocate memory.
pub fn fork() -> io::Result<Side> {
    // SAFETY: the caller guarantees a single thread, so no lock is held by a thread that is missing
    // in the child.
    check(unsafe { libc::fork() }).map(side)
}

fn side(forked: libc::c_long) -> Side {
    match forked {
        0 => Side::Child,
        pid => Side::Parent(i32::try_from(pid).expect("pids fit i32")),
    }
}

/// The options for `clone`.
#[derive(Default)]
pub struct Clone<'a> {
    /// The new namespaces to start in, as `CLONE_NEW*` flags.
    pub namespaces: i32,
    /// The v2 cgroup to start in. This is best effort, so a caller that depends on it must check
    /// afterwards.
    pub cgroup: Option<BorrowedFd<'a>>,
    /// Whether the new process becomes a child of the caller's parent (CLONE_PARENT).
    pub sibling: bool,
}

/// The errors with which clone3 rejects the target cgroup: the kernel is older than 5.7, permission
/// is denied, or the cgroup does not accept processes.
const CLONE_INTO_CGROUP_ERRORS: [i32; 5] = [
    libc::EINVAL,
    libc::EACCES,
    libc::EPERM,
    libc::EBUSY,
    libc::EOPNOTSUPP,
];

/// Calls clone3(2) with fork semantics. As with `fork`, the caller must be single-threaded. The
/// returned PID is in the caller's PID namespace.
pub fn clone(options: &Clone<'_>) -> io::Result<Side> {
    match clone_into(options) {
        Err(error)
            if options.cgroup.is_some()
                && CLONE_INTO_CGROUP_ERRORS
                    .iter()
                    .any(|errno| has_errno(&error, *errno)) =>
        {
            clone_into(&Clone {
                cgroup: None,
                ..*options
            })
        }
        other => other,
    }
}

fn clone_into(options: &Clone<'_>) -> io::Result<Side> {
    // SAFETY: clone_args is plain data for which all zeroes is the documented default.
    let mut args: libc::clone_args = unsafe { std::mem::zeroed() };
    args.flags = options.namespaces.cast_unsigned().into();
    if options.sibling {
        // With CLONE_PARENT, the child inherits the caller's exit signal, and clone3 rejects any
        // other.
        args.flags |= u64::from(libc::CLONE_PARENT.cast_unsigned());
    } else {
        args.exit_signal = libc::SIGCHLD.cast_unsigned().into();
    }
    if let Some(cgroup) = options.cgroup {
        args.flags |= CLONE_INTO_CGROUP;
        args.cgroup = cgroup.as_raw_fd().cast_unsigned().into();
    }
    // SAFETY: without CLONE_VM or a new stack, the child continues on a copy of the memory, as
    // after fork. The caller guarantees a single thread.
    check(unsafe { libc::syscall(libc::SYS_clone3, &raw const args, size_of_val(&args)) }).map(side)
}

/// Switches this process to SCHED_IDLE (sched(7)), so that it runs only when a CPU is otherwise
/// idle. Errors are ignored.
pub fn set_idle_priority() {
    // SAFETY: sched_param is plain data that the call reads.
    unsafe {
        let param: libc::sched_param = std::mem::zeroed();
        libc::sched_setscheduler(0, libc::SCHED_IDLE, &raw const param);
    }
}

/// Exits immediately, without running destructors or exit handlers.
pub fn exit_now(code: i32) -> ! {
    // SAFETY: _exit takes no pointer and does not return.
    unsafe { libc::_exit(code) }
}

/// Waits for the child `pid`, or for any child if it is -1. Returns the PID and the raw status.
/// With WNOHANG, the PID is 0 if no child has exited.
pub fn wait(pid: i32, flags: i32) -> io::Result<(i32, i32)> {
    let flags = WaitOptions::from_bits_retain(flags.cast_unsigned());
    let waited = retry_on_intr(|| match Pid::from_raw(pid.max(0)) {
        Some(pid) => rustix::process::waitpid(Some(pid), flags),
        None => rustix::process::wait(flags),
    })?;
    Ok(waited.map_or((0, 0), |(pid, status)| (pid.as_raw_pid(), status.as_raw())))
}

/// Kills and reaps a child, which may have exited already.
pub fn kill_and_reap(pid: i32) {
    drop(signal(pid, libc::SIGKILL));
    drop(wait(pid, 0));
}

/// Opens a pidfd, which becomes readable when the process exits.
pub fn pidfd(pid: i32) -> io::Result<OwnedFd> {
    // SAFETY: the call takes no pointers.
    new_fd(unsafe { libc::syscall(libc::SYS_pidfd_open, pid, 0) })
}

/// Sends a signal to the process that a pidfd refers to.
pub fn signal_pidfd(pidfd: BorrowedFd<'_>, signal: i32) -> io::Result<()> {
    // SAFETY: the siginfo pointer may be null.
    check(unsafe {
        libc::syscall(
            libc::SYS_pidfd_send_signal,
            pidfd.as_raw_fd(),
            signal,
            std::ptr::null::<libc::siginfo_t>(),
            0,
        )
    })
    .map(drop)
}

/// Calls kill(2). Like `signal_pidfd`, this avoids rustix, which does not accept real-time signals.
pub fn signal(pid: i32, signal: i32) -> io::Result<()> {
    // SAFETY: the call takes no pointers.
    check(unsafe { libc::kill(pid, signal) }).map(drop)
}

/// Makes this process a subreaper, which adopts its orphaned descendants.
pub fn become_subreaper() -> io::Result<()> {
    let enable = Some(rustix::process::getpid());
    Ok(rustix::process::set_child_subreaper(enable)?)
}

/// Sets the signal that this process receives when its parent dies. 0 clears it.
pub fn set_parent_death_signal(signal: i32) -> io::Result<()> {
    let signal = Signal::from_named_raw(signal);
    Ok(rustix::process::set_parent_process_death_signal(signal)?)
}

/// Makes this process non-dumpable, so that other processes of the same user cannot inspect it.
pub fn set_undumpable() -> io::Result<()> {
    let behavior = DumpableBehavior::NotDumpable;
    Ok(rustix::process::set_dumpable_behavior(behavior)?)
}

/// Calls setns(2).
pub fn join_namespace(fd: BorrowedFd<'_>, kind: i32) -> io::Result<()> {
    // SAFETY: the call takes no pointers.
    check(unsafe { libc::setns(fd.as_raw_fd(), kind) }).map(drop)
}

/// Calls unshare(2).
pub fn unshare(flags: i32) -> io::Result<()> {
    // SAFETY: the call takes no pointers.
    check(unsafe { libc::unshare(flags) }).map(drop)
}

/// Calls sched_setattr(2) for this process.
pub fn set_scheduler(attr: libc::sched_attr) -> io::Result<()> {
    /// Includes the utilization clamp fields, without which the kernel rejects the clamp flags
    /// (Linux 5.3).
    #[repr(C)]
    struct Attributes {
        attr: libc::sched_attr,
        utilization: [u32; 2],
    }
    let mut attributes = Attributes {
        attr,
        utilization: [0; 2],
    };
    attributes.attr.size = u32::try_from(size_of::<Attributes>()).expect("a small struct");
    // SAFETY: the struct outlives the call and contains its own size.
    check(unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) }).map(drop)
}

/// Calls ioprio_set(2) for this process.
pub fn set_io_priority(value: i32) -> io::Result<()> {
    const IOPRIO_WHO_PROCESS: i32 = 1;
    // SAFETY: the call takes no pointers.
    check(unsafe { libc::syscall(libc::SYS_ioprio_set, IOPRIO_WHO_PROCESS, 0, value) }).map(drop)
}

/// Calls personality(2).
pub fn set_personality(domain: u64) -> io::Result<()> {
    // SAFETY: the call takes no pointers.
    check(unsafe { libc::personality(domain) }).map(drop)
}

/// Sets the umask and returns the previous one.
pub fn set_umask(mask: u32) -> u32 {
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(mask)).as_raw_mode()
}

/// Duplicates a descriptor onto a fixed number that stays open across exec.
pub fn duplicate_to(fd: BorrowedFd<'_>, number: i32) -> io::Result<()> {
    if fd.as_raw_fd() == number {
        return keep_across_exec(number);
    }
    // SAFETY: the call takes no pointers. `number` is one of the three standard streams, which no
    // Rust object owns.
    check(unsafe { libc::dup2(fd.as_raw_fd(), number) }).map(drop)
}

/// Marks all descriptors from `first` upwards close-on-exec.
pub fn close_on_exec_from(first: u32) -> io::Result<()> {
    // SAFETY: the call takes no pointers.
    check(unsafe {
        libc::syscall(
            libc::SYS_close_range,
            first,
            u32::MAX,
            libc::CLOSE_RANGE_CLOEXEC,
        )
    })
    .map(drop)
}

/// Closes the descriptors from `first` to `last`, even if Rust objects own them. The process must
/// not use them afterwards.
pub(crate) fn close_between(first: u32, last: u32) {
    // SAFETY: the caller guarantees that the descriptors are no longer used. The call fails only if
    // `first` is greater than `last`.
    unsafe { libc::syscall(libc::SYS_close_range, first, last, 0) };
}

/// Returns whether a descriptor with this number is open.
pub fn is_open(number: i32) -> bool {
    // SAFETY: F_GETFD takes no pointer.
    unsafe { libc::fcntl(number, libc::F_GETFD) >= 0 }
}

/// Clears the close-on-exec flag of a descriptor.
pub fn keep_across_exec(number: i32) -> io::Result<()> {
    // SAFETY: F_SETFD takes no pointer.
    check(unsafe { libc::fcntl(number, libc::F_SETFD, 0) }).map(drop)
}

/// Calls setresgid(2) and setresuid(2) for this thread, which must be the only one. Supplementary
/// groups and capabilities are not adjusted.
pub fn set_ids(uid: u32, gid: u32) -> io::Result<()> {
    let (uid, gid) = (Uid::from_raw(uid), Gid::from_raw(gid));
    thread::set_thread_res_gid(gid, gid, gid)?;
    Ok(thread::set_thread_res_uid(uid, uid, uid)?)
}

/// Sets the supplementary groups (unless `groups` is `None`), GID and UID of this thread, which
/// must be the only one. Permitted capabilities are preserved.
pub fn set_identity(uid: u32, gid: u32, groups: Option<&[u32]>) -> io::Result<()> {
    if let Some(groups) = groups {
        let groups: Vec<Gid> = groups.iter().map(|gid| Gid::from_raw(*gid)).collect();
        match thread::set_thread_groups(&groups) {
            // A user namespace may forbid setgroups (user_namespaces(7)). That is acceptable if
            // there are no groups to set.
            Err(Errno::PERM) if groups.is_empty() => {}
            other => other?,
        }
    }
    thread::set_keep_capabilities(true)?;
    set_ids(uid, gid)?;
    Ok(thread::set_keep_capabilities(false)?)
}

/// Makes the working directory the root of this process (chroot(2)) and changes to it.
pub fn change_root_to_working_directory() -> io::Result<()> {
    rustix::process::chroot(".")?;
    Ok(rustix::process::chdir("/")?)
}

/// Returns the working directory as the kernel reports it. It starts with `(unreachable)` if it is
/// outside the root.
pub fn working_dir() -> io::Result<Vec<u8>> {
    let mut buffer = vec![0u8; 4096];
    // SAFETY: the buffer is writable for its length. The raw system call is used because libc hides
    // "(unreachable)".
    let length =
        check(unsafe { libc::syscall(libc::SYS_getcwd, buffer.as_mut_ptr(), buffer.len()) })?;
    buffer.truncate(usize::try_from(length).unwrap_or(1).saturating_sub(1));
    Ok(buffer)
}

/// Joins or creates the session keyring `_ses.NAME`, so that a container's processes share their
/// keys and cannot see any others (KEYCTL_JOIN_SESSION_KEYRING in keyctl(2)). The owning user gets
/// search permission, so that later processes can find the keyring.
pub fn join_session_keyring(name: &str) -> io::Result<()> {
    const KEYCTL_JOIN_SESSION_KEYRING: libc::c_long = 1;
    const KEYCTL_SETPERM: libc::c_long = 5;
    /// All permissions for the possessor, and view, read, search and link for the owning user
    /// (<linux/key.h>).
    const PERMISSIONS: libc::c_long =
        0x3f00_0000 | 0x0001_0000 | 0x0002_0000 | 0x0008_0000 | 0x0010_0000;
    let name = c_string(format!("_ses.{name}"))?;
    // SAFETY: `name` is NUL-terminated and outlives the call.
    let keyring = check(unsafe {
        libc::syscall(libc::SYS_keyctl, KEYCTL_JOIN_SESSION_KEYRING, name.as_ptr())
    })?;
    // SAFETY: the call takes no pointers.
    check(unsafe { libc::syscall(libc::SYS_keyctl, KEYCTL_SETPERM, keyring, PERMISSIONS) })
        .map(drop)
}

/// Calls set_mempolicy(2) for this process. Node numbers up to 1023 are supported.
pub fn set_memory_policy(mode: i32, nodes: &[usize]) -> io::Result<()> {
    const NODES_MAX: usize = 1024;
    const BITS: usize = u64::BITS as usize;
    let mut mask = [0u64; NODES_MAX / BITS];
    for node in nodes {
        let word = mask
            .get_mut(node / BITS)
            .ok_or_else(|| io::Error::from_raw_os_error(libc::EINVAL))?;
        *word |= 1 << (node % BITS);
    }
    let pointer = if nodes.is_empty() {
        std::ptr::null()
    } else {
        mask.as_ptr()
    };
    let bits = if nodes.is_empty() { 0 } else { NODES_MAX };
    // SAFETY: the mask holds `bits` bits, of which the kernel reads one fewer. If `bits` is 0, the
    // pointer is null.
    check(unsafe { libc::syscall(libc::SYS_set_mempolicy, mode, pointer, bits) }).map(drop)
}

/// Calls execve(2). Returns only on failure.
pub fn exec(path: &CString, args: &[CString], env: &[CString]) -> io::Error {
    let pointers = |strings: &[CString]| -> Vec<*const libc::c_char> {
        strings
            .iter()
            .map(|text| text.as_ptr())
            .chain(std::iter::once(std::ptr::null()))
            .collect()
    };
    let (args, env) = (pointers(args), pointers(env));
    // SAFETY: `path` and both null-terminated arrays of C strings outlive the call.
    unsafe { libc::execve(path.as_ptr(), args.as_ptr(), env.as_ptr()) };
    io::Error::last_os_error()
}

/// Brings the loopback device of the current network namespace up.
pub fn loopback_up() -> io::Result<()> {
    let (inet, datagram) = (AddressFamily::INET, SocketType::DGRAM);
    let socket = socket_with(inet, datagram, SocketFlags::CLOEXEC, None)?;
    // SAFETY: ifreq is plain data.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    for (to, from) in request.ifr_name.iter_mut().zip(b"lo") {
        // `c_char` is signed on x86-64 and unsigned on arm64.
        *to = libc::c_char::from_ne_bytes([*from]);
    }
    request.ifr_ifru.ifru_flags =
        libc::c_short::try_from(libc::IFF_UP | libc::IFF_RUNNING).unwrap_or(0);
    // SAFETY: the request outlives the call and has the type that SIOCSIFFLAGS expects.
    check(unsafe { libc::ioctl(socket.as_raw_fd(), libc::SIOCSIFFLAGS, &raw const request) })
        .map(drop)
}

/// Returns the milliseconds since the Unix epoch.
pub fn now_ms() -> u64 {
    let since_epoch = std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .unwrap_or_default();
    u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX)
}

/// Returns a `poll` entry that watches a descriptor for the given events.
pub fn watch(fd: &impl AsFd, events: i16) -> libc::pollfd {
    poll_entry(fd.as_fd().as_raw_fd(), events)
}

/// Like `watch`, for a raw descriptor. `poll` ignores an entry whose descriptor is -1.
pub fn poll_entry(fd: RawFd, events: i16) -> libc::pollfd {
    libc::pollfd {
        fd,
        events,
        revents: 0,
    }
}

/// Calls poll(2), retrying on EINTR, and returns the number of ready entries. A timeout of -1 waits
/// forever.
pub fn poll(fds: &mut [libc::pollfd], timeout_ms: i32) -> io::Result<usize> {
    loop {
        // SAFETY: the pointer and the length come from the same slice.
        match check(unsafe { libc::poll(fds.as_mut_ptr(), fds.len() as libc::nfds_t, timeout_ms) })
        {
            Ok(count) => return Ok(usize::try_from(count).unwrap_or(0)),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}

/// Like `poll`, with the timeout rounded up to whole milliseconds.
pub fn poll_for(fds: &mut [libc::pollfd], timeout: Duration) -> io::Result<usize> {
    let ms = timeout.as_micros().div_ceil(1000);
    poll(fds, i32::try_from(ms).unwrap_or(i32::MAX))
}

/// Returns whether a descriptor becomes readable within the timeout. A pidfd becomes readable when
/// its process exits.
pub fn readable(fd: &impl AsFd, timeout_ms: i32) -> io::Result<bool> {
    Ok(poll(&mut [watch(fd, libc::POLLIN)], timeout_ms)? > 0)
}

/// Unlocks a new pseudo-terminal and opens its slave through an ioctl instead of a path
/// (TIOCGPTPEER in ioctl_tty(2)).
pub fn terminal_peer(master: BorrowedFd<'_>) -> io::Result<OwnedFd> {
    pty::unlockpt(master)?;
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    Ok(pty::ioctl_tiocgptpeer(master, flags)?)
}

/// Sets the size of a terminal, in characters.
pub fn set_terminal_size(terminal: BorrowedFd<'_>, height: u16, width: u16) -> io::Result<()> {
    let size = Winsize {
        ws_row: height,
        ws_col: width,
        ws_xpixel: 0,
        ws_ypixel: 0,
    };
    Ok(tcsetwinsize(terminal, size)?)
}
