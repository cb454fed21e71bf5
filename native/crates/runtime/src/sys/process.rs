//! Processes: cloning into namespaces, waiting, signals, identity and exec.

use super::file::new_fd;
use super::{c_string, check, is};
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
    block_only, default_signal, end_on_signals, ignore_signal, next_signal, reset_signals,
    signal_fd,
};

/// Which side of a fork or clone this is.
pub enum Side {
    /// With the child's pid.
    Parent(i32),
    Child,
}

/// From <linux/sched.h>; the C library's constant is too narrow.
const CLONE_INTO_CGROUP: u64 = 0x2_0000_0000;

/// fork(2). The caller must have one thread only: the child may then allocate like any process.
pub fn fork() -> io::Result<Side> {
    // SAFETY: by contract the process has one thread, so no lock can be held by a thread that the child lacks.
    check(unsafe { libc::fork() }).map(side)
}

fn side(forked: libc::c_long) -> Side {
    match forked {
        0 => Side::Child,
        pid => Side::Parent(i32::try_from(pid).expect("pids fit i32")),
    }
}

/// How a process is cloned.
#[derive(Default)]
pub struct Clone<'a> {
    /// `CLONE_NEW*` of the namespaces that it starts in.
    pub namespaces: i32,
    /// A v2 group that it starts in, where the kernel and the group let it. Whoever needs it there looks afterwards.
    pub cgroup: Option<BorrowedFd<'a>>,
    /// It becomes a child of the caller's parent (CLONE_PARENT).
    pub sibling: bool,
}

/// Errors of clone3 for a group that it cannot start a process in: before Linux 5.7, without a right to the group, or one that takes none.
const NOT_INTO: [i32; 5] = [
    libc::EINVAL,
    libc::EACCES,
    libc::EPERM,
    libc::EBUSY,
    libc::EOPNOTSUPP,
];

/// clone3(2) with fork semantics. One thread only, as `fork`. The pid is in the caller's pid namespace.
pub fn clone(how: &Clone<'_>) -> io::Result<Side> {
    match clone_into(how) {
        Err(error) if how.cgroup.is_some() && NOT_INTO.iter().any(|errno| is(&error, *errno)) => {
            clone_into(&Clone {
                cgroup: None,
                ..*how
            })
        }
        other => other,
    }
}

fn clone_into(how: &Clone<'_>) -> io::Result<Side> {
    // SAFETY: clone_args is plain data for which all zeroes is the documented default.
    let mut args: libc::clone_args = unsafe { std::mem::zeroed() };
    args.flags = how.namespaces.cast_unsigned().into();
    if how.sibling {
        // Its end is told as the caller's own would be: clone3 takes no other signal here.
        args.flags |= u64::from(libc::CLONE_PARENT.cast_unsigned());
    } else {
        args.exit_signal = libc::SIGCHLD.cast_unsigned().into();
    }
    if let Some(cgroup) = how.cgroup {
        args.flags |= CLONE_INTO_CGROUP;
        args.cgroup = cgroup.as_raw_fd().cast_unsigned().into();
    }
    // SAFETY: no CLONE_VM and no new stack: the child goes on with a copy, as after fork; one thread by contract.
    check(unsafe { libc::syscall(libc::SYS_clone3, &raw const args, size_of_val(&args)) }).map(side)
}

/// From now on the process runs when nobody else wants to, sched(7) SCHED_IDLE. Where that is refused it stays as it is.
pub fn give_way() {
    // SAFETY: sched_param is plain data that the call reads.
    unsafe {
        let param: libc::sched_param = std::mem::zeroed();
        libc::sched_setscheduler(0, libc::SCHED_IDLE, &raw const param);
    }
}

/// Ends the process at once, running nothing.
pub fn exit_now(code: i32) -> ! {
    // SAFETY: _exit takes no pointer and does not return.
    unsafe { libc::_exit(code) }
}

/// Waits for one child (pid) or any (-1): (pid, raw status); pid 0 when `flags` has WNOHANG and none is done.
pub fn wait(pid: i32, flags: i32) -> io::Result<(i32, i32)> {
    let flags = WaitOptions::from_bits_retain(flags.cast_unsigned());
    let waited = retry_on_intr(|| match Pid::from_raw(pid.max(0)) {
        Some(pid) => rustix::process::waitpid(Some(pid), flags),
        None => rustix::process::wait(flags),
    })?;
    Ok(waited.map_or((0, 0), |(pid, status)| (pid.as_raw_pid(), status.as_raw())))
}

/// Kills a child and waits for it. It may have ended by itself; either way it is waited for.
pub fn end_child(pid: i32) {
    drop(signal(pid, libc::SIGKILL));
    drop(wait(pid, 0));
}

/// A descriptor of a process, readable once it has ended.
pub fn pidfd(pid: i32) -> io::Result<OwnedFd> {
    // SAFETY: no pointers.
    new_fd(unsafe { libc::syscall(libc::SYS_pidfd_open, pid, 0) })
}

/// Signals the very process that a descriptor stands for.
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

/// kill(2). As `signal_pidfd` not by rustix, which takes no realtime signals.
pub fn signal(pid: i32, signal: i32) -> io::Result<()> {
    // SAFETY: no pointers.
    check(unsafe { libc::kill(pid, signal) }).map(drop)
}

/// Orphans below this process become its children.
pub fn become_subreaper() -> io::Result<()> {
    let yes = Some(rustix::process::getpid());
    Ok(rustix::process::set_child_subreaper(yes)?)
}

/// This process gets `signal` when its parent dies; 0 takes that back.
pub fn die_with_parent(signal: i32) -> io::Result<()> {
    let signal = Signal::from_named_raw(signal);
    Ok(rustix::process::set_parent_process_death_signal(signal)?)
}

/// Keeps others of the same user from looking into this process.
pub fn set_undumpable() -> io::Result<()> {
    let behavior = DumpableBehavior::NotDumpable;
    Ok(rustix::process::set_dumpable_behavior(behavior)?)
}

/// setns(2).
pub fn join_namespace(fd: BorrowedFd<'_>, kind: i32) -> io::Result<()> {
    // SAFETY: no pointers.
    check(unsafe { libc::setns(fd.as_raw_fd(), kind) }).map(drop)
}

/// unshare(2).
pub fn unshare(flags: i32) -> io::Result<()> {
    // SAFETY: no pointers.
    check(unsafe { libc::unshare(flags) }).map(drop)
}

/// sched_setattr(2) on this process.
pub fn set_scheduler(wanted: libc::sched_attr) -> io::Result<()> {
    /// With the clamps of utilization, without which the kernel refuses their flags (Linux 5.3).
    #[repr(C)]
    struct Attributes {
        wanted: libc::sched_attr,
        utilization: [u32; 2],
    }
    let mut attributes = Attributes {
        wanted,
        utilization: [0; 2],
    };
    attributes.wanted.size = u32::try_from(size_of::<Attributes>()).expect("a small struct");
    // SAFETY: the struct lives over the call and says its own size.
    check(unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) }).map(drop)
}

/// ioprio_set(2) on this process.
pub fn set_io_priority(value: i32) -> io::Result<()> {
    const IOPRIO_WHO_PROCESS: i32 = 1;
    // SAFETY: no pointers.
    check(unsafe { libc::syscall(libc::SYS_ioprio_set, IOPRIO_WHO_PROCESS, 0, value) }).map(drop)
}

/// personality(2).
pub fn set_personality(domain: u64) -> io::Result<()> {
    // SAFETY: no pointers.
    check(unsafe { libc::personality(domain) }).map(drop)
}

/// umask(2); gives the one before.
pub fn set_umask(mask: u32) -> u32 {
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(mask)).as_raw_mode()
}

/// Puts a descriptor at a fixed number that survives exec.
pub fn duplicate_to(fd: BorrowedFd<'_>, number: i32) -> io::Result<()> {
    if fd.as_raw_fd() == number {
        return keep_over_exec(number);
    }
    // SAFETY: no pointers; `number` is one of the three standard streams, which no owner object stands for.
    check(unsafe { libc::dup2(fd.as_raw_fd(), number) }).map(drop)
}

/// Marks every descriptor from `first` on close-on-exec.
pub fn close_on_exec_from(first: u32) -> io::Result<()> {
    // SAFETY: no pointers.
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

/// Closes the descriptors from `first` to `last`, whoever owns them: for a process that uses none of them any more.
pub(crate) fn close_between(first: u32, last: u32) {
    // SAFETY: by contract the descriptors are used by nobody in this process any more. It fails for a range upside down only.
    unsafe { libc::syscall(libc::SYS_close_range, first, last, 0) };
}

/// Whether a descriptor of this number is open.
pub fn is_open(number: i32) -> bool {
    // SAFETY: F_GETFD takes no pointer.
    unsafe { libc::fcntl(number, libc::F_GETFD) >= 0 }
}

/// Takes close-on-exec from a descriptor.
pub fn keep_over_exec(number: i32) -> io::Result<()> {
    // SAFETY: F_SETFD takes no pointer.
    check(unsafe { libc::fcntl(number, libc::F_SETFD, 0) }).map(drop)
}

/// setresgid(2) and setresuid(2), for this (only) thread; other groups and capabilities stay as the kernel leaves them.
pub fn set_ids(uid: u32, gid: u32) -> io::Result<()> {
    let (uid, gid) = (Uid::from_raw(uid), Gid::from_raw(gid));
    thread::set_thread_res_gid(gid, gid, gid)?;
    Ok(thread::set_thread_res_uid(uid, uid, uid)?)
}

/// setgroups(2) (not with None), setresgid(2), setresuid(2), for this (only) thread. Permitted capabilities are held over the change.
pub fn set_identity(uid: u32, gid: u32, groups: Option<&[u32]>) -> io::Result<()> {
    if let Some(groups) = groups {
        let groups: Vec<Gid> = groups.iter().map(|gid| Gid::from_raw(*gid)).collect();
        match thread::set_thread_groups(&groups) {
            // A user namespace may forbid to drop groups (user_namespaces(7)): then there are none to give either.
            Err(Errno::PERM) if groups.is_empty() => {}
            other => other?,
        }
    }
    thread::set_keep_capabilities(true)?;
    set_ids(uid, gid)?;
    Ok(thread::set_keep_capabilities(false)?)
}

/// Makes the working directory the root of this process (chroot(2)) and enters it.
pub fn change_root_to_working_directory() -> io::Result<()> {
    rustix::process::chroot(".")?;
    Ok(rustix::process::chdir("/")?)
}

/// The working directory as the kernel tells it, `(unreachable)...` when it is outside the root.
pub fn working_dir() -> io::Result<Vec<u8>> {
    let mut buffer = vec![0u8; 4096];
    // SAFETY: the buffer is writable for its length. The raw call is used as libc's hides "(unreachable)".
    let length =
        check(unsafe { libc::syscall(libc::SYS_getcwd, buffer.as_mut_ptr(), buffer.len()) })?;
    buffer.truncate(usize::try_from(length).unwrap_or(1).saturating_sub(1));
    Ok(buffer)
}

/// Joins the session keyring `_ses.NAME`, or makes it, so that processes of one container share their keys and see no others'
/// (keyctl(2), KEYCTL_JOIN_SESSION_KEYRING). Our user may search it, which is how a later process finds it.
pub fn join_session_keyring(name: &str) -> io::Result<()> {
    const KEYCTL_JOIN_SESSION_KEYRING: libc::c_long = 1;
    const KEYCTL_SETPERM: libc::c_long = 5;
    /// The possessor may do everything, its user look, read, search and link (<linux/key.h>).
    const PERMISSIONS: libc::c_long =
        0x3f00_0000 | 0x0001_0000 | 0x0002_0000 | 0x0008_0000 | 0x0010_0000;
    let name = c_string(format!("_ses.{name}"))?;
    // SAFETY: name is NUL-terminated and lives over the call.
    let ring = check(unsafe {
        libc::syscall(libc::SYS_keyctl, KEYCTL_JOIN_SESSION_KEYRING, name.as_ptr())
    })?;
    // SAFETY: no pointers.
    check(unsafe { libc::syscall(libc::SYS_keyctl, KEYCTL_SETPERM, ring, PERMISSIONS) }).map(drop)
}

/// set_mempolicy(2) for this process: nodes up to 1023.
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
    // SAFETY: the mask has the bits that are told (the kernel reads one less than it is told), or is null with none.
    check(unsafe { libc::syscall(libc::SYS_set_mempolicy, mode, pointer, bits) }).map(drop)
}

/// execve(2); returns only on failure.
pub fn exec(path: &CString, args: &[CString], env: &[CString]) -> io::Error {
    let pointers = |of: &[CString]| -> Vec<*const libc::c_char> {
        of.iter()
            .map(|text| text.as_ptr())
            .chain(std::iter::once(std::ptr::null()))
            .collect()
    };
    let (args, env) = (pointers(args), pointers(env));
    // SAFETY: path and both null-terminated arrays of C strings live over the call.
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
    // SAFETY: the request lives over the call and is what SIOCSIFFLAGS reads.
    check(unsafe { libc::ioctl(socket.as_raw_fd(), libc::SIOCSIFFLAGS, &raw const request) })
        .map(drop)
}

/// Milliseconds since the epoch.
pub fn now_ms() -> u64 {
    let since = std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// An entry of `poll`: these events of this descriptor.
pub fn watch(fd: &impl AsFd, events: i16) -> libc::pollfd {
    poll_entry(fd.as_fd().as_raw_fd(), events)
}

/// As `watch`, for a descriptor by its number; nothing happens on -1.
pub fn poll_entry(fd: RawFd, events: i16) -> libc::pollfd {
    libc::pollfd {
        fd,
        events,
        revents: 0,
    }
}

/// poll(2) on (descriptor, events); gives what happened on each. -1 waits for ever.
pub fn poll(fds: &mut [libc::pollfd], timeout_ms: i32) -> io::Result<usize> {
    loop {
        // SAFETY: pointer and length are of the same slice.
        match check(unsafe { libc::poll(fds.as_mut_ptr(), fds.len() as libc::nfds_t, timeout_ms) })
        {
            Ok(count) => return Ok(usize::try_from(count).unwrap_or(0)),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}

/// As `poll`, for at most this long, rounded up.
pub fn poll_for(fds: &mut [libc::pollfd], longest: Duration) -> io::Result<usize> {
    let ms = longest.as_micros().div_ceil(1000);
    poll(fds, i32::try_from(ms).unwrap_or(i32::MAX))
}

/// Whether a descriptor becomes readable in time, as a pidfd does when its process ends.
pub fn readable(fd: &impl AsFd, timeout_ms: i32) -> io::Result<bool> {
    Ok(poll(&mut [watch(fd, libc::POLLIN)], timeout_ms)? > 0)
}

/// The other end of a fresh pseudoterminal (its lock taken off), by ioctl and not by name (ioctl_tty(2), TIOCGPTPEER).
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
