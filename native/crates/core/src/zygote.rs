//! The zygote: a small single-threaded process from which every monitor is forked.
//!
//! It is executed from a sealed copy of the binary, so that a container that reaches its own /proc/self/exe before exec can spoil nothing on disk.

use crate::monitor;
use crate::records::Handoff;
use shoal_protocol::{Doing, Failure};
use shoal_runtime::cgroup::detect::{self, Layout};
use shoal_runtime::sys::{affinity, cloned_binary, file, memory, process, socket};
use shoal_runtime::{empty_mount_ns, proc, rlimits};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;

/// The network namespace of this process.
const NETWORK: &str = "/proc/self/ns/net";

/// Requests of the core to the zygote, one byte each, with the socket that the new monitor is to speak over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
enum Request {
    Monitor = b'm',
    /// For a container whose network namespace the zygote makes while the monitor does the rest.
    MonitorAndNetwork = b'n',
}

/// The whole life of a zygote: reads requests from stdin, a message socket, until the core is gone.
pub fn run(open_files: Option<u64>) -> ! {
    process::exit_now(i32::from(serve(open_files).is_err()))
}

fn serve(open_files: Option<u64>) -> io::Result<()> {
    if let Some(soft) = open_files {
        // Containers inherit the limit that the core was started with, not the one it needs for itself.
        rlimits::set_open_files(soft)?;
    }
    affinity::remember_home();
    rustix::process::setsid()?;
    rustix::thread::set_name(c"shoal-zygote")?;
    rustix::process::chdir("/")?;
    process::reset_signals()?;
    process::ignore_signal(libc::SIGPIPE);
    // The kernel reaps monitors, so that each costs one fork and nobody waits for it. They do not inherit this.
    process::ignore_signal(libc::SIGCHLD);
    let requests = take_requests()?;
    let home = file::open(NETWORK, libc::O_RDONLY)?;
    // Without it inits copy the host's mounts, and leave them.
    drop(empty_mount_ns::open());
    crate::seccomp::warm();
    // Read once for all monitors; one that still lacks it tells why.
    drop(proc::boot_id());
    let layout = detect::layout(&std::fs::read_to_string("/proc/self/mountinfo")?);
    // Less memory here means less that each monitor copies when it writes.
    memory::give_back();
    let mut word = [0u8; 8];
    loop {
        let (length, fds) = socket::receive_with_fds(requests.as_fd(), &mut word)?;
        affinity::restore();
        if length == 0 {
            return Ok(());
        }
        let Some(control) = fds.into_iter().next() else {
            continue;
        };
        let kept = ZygoteFds {
            requests: &requests,
            home: &home,
        };
        kept.fork_monitor(
            &layout,
            control,
            word[..length] == [Request::MonitorAndNetwork as u8],
        );
    }
}

/// The zygote's own descriptors, which no monitor keeps. They are never dropped, as `run` does not return.
struct ZygoteFds<'a> {
    requests: &'a OwnedFd,
    /// The network namespace that it lives in.
    home: &'a OwnedFd,
}

impl ZygoteFds<'_> {
    /// Forks a monitor, which lives on when the zygote ends. A failed fork closes `control`, which tells the core.
    fn fork_monitor(&self, layout: &Layout, control: OwnedFd, with_network: bool) {
        let (giver, taker) = match with_network.then(socket::pair).transpose() {
            Ok(pair) => pair.unzip(),
            // Then init makes it.
            Err(_) => (None, None),
        };
        match process::fork() {
            Ok(process::Side::Child) => {
                process::default_signal(libc::SIGCHLD);
                for kept in [self.requests, self.home] {
                    // SAFETY: in this process the descriptor is used by nobody any more.
                    drop(unsafe { OwnedFd::from_raw_fd(kept.as_raw_fd()) });
                }
                drop(giver);
                monitor::run(layout, control, taker);
            }
            Ok(process::Side::Parent(monitor)) => {
                if giver.is_some() {
                    affinity::move_child_off_cpu(monitor);
                }
                drop((control, taker));
                if let Some(giver) = giver
                    && let Ok(network) = self.make_network()
                {
                    // A monitor that has ended needs none.
                    drop(Handoff::Network.send(giver.as_fd(), &[network.as_fd()]));
                }
            }
            Err(_) => drop(control),
        }
    }

    /// Makes a network namespace with lo up. That takes a third of a start, so it is done here while the monitor works.
    fn make_network(&self) -> io::Result<OwnedFd> {
        process::unshare(libc::CLONE_NEWNET)?;
        let made = process::loopback_up().and_then(|()| file::open(NETWORK, libc::O_RDONLY));
        if process::join_namespace(self.home.as_fd(), libc::CLONE_NEWNET).is_err() {
            // Nothing else may be born in a container's network. The core starts another zygote.
            process::exit_now(1);
        }
        made
    }
}

/// Stdin is the request socket; it moves to a number above the standard streams, which become /dev/null.
fn take_requests() -> io::Result<OwnedFd> {
    // SAFETY: stdin is open for the life of this process and this is its only user.
    let socket = unsafe { BorrowedFd::borrow_raw(0) }.try_clone_to_owned()?;
    let null = file::open("/dev/null", libc::O_RDWR)?;
    for number in 0..3 {
        process::duplicate_to(null.as_fd(), number)?;
    }
    Ok(socket)
}

/// The core's handle of its zygote, which it replaces when that has died.
pub struct Zygote {
    binary: OwnedFd,
    open_files: u64,
    running: Mutex<Option<Running>>,
}

struct Running {
    child: Child,
    socket: OwnedFd,
}

impl Zygote {
    /// Seals a copy of this binary and starts the first zygote; containers get `open_files` as their soft limit.
    pub fn start(open_files: u64) -> Result<Self, Failure> {
        let binary =
            cloned_binary::own_program().doing("sealing a copy of shoal-core in memory")?;
        let zygote = Self {
            binary,
            open_files,
            running: Mutex::new(None),
        };
        *zygote.running.lock().expect("no holder panics") = Some(zygote.spawn()?);
        Ok(zygote)
    }

    /// Forks a monitor that speaks over `control`, gets its directory there (`monitor::CreateHandoff`), and ends when none comes.
    pub fn monitor(&self, control: BorrowedFd<'_>, with_network: bool) -> Result<(), Failure> {
        let request = if with_network {
            Request::MonitorAndNetwork
        } else {
            Request::Monitor
        };
        let ask = |running: &Running| {
            socket::send_with_fds(running.socket.as_fd(), &[request as u8], &[control])
        };
        let mut held = self.running.lock().expect("no holder panics");
        if let Some(running) = held.as_ref() {
            // The core goes on with the root.
            affinity::move_off_cpu(i32::try_from(running.child.id()).unwrap_or(-1));
            if ask(running).is_ok() {
                return Ok(());
            }
        }
        if let Some(Running { mut child, socket }) = held.take() {
            drop(socket);
            // It is dead, or sees end of file and ends.
            drop(child.wait());
        }
        let running = held.insert(self.spawn()?);
        ask(running).doing("asking the zygote for a monitor")
    }

    fn spawn(&self) -> Result<Running, Failure> {
        let start = || -> io::Result<Running> {
            let (ours, theirs) = socket::pair()?;
            let child = Command::new(file::proc_path(self.binary.as_fd()))
                .arg0("shoal-core")
                .arg("zygote")
                .arg(self.open_files.to_string())
                .stdin(Stdio::from(theirs))
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()?;
            Ok(Running {
                child,
                socket: ours,
            })
        };
        start().doing("starting the zygote")
    }
}
