//! The zygote is a small single-threaded process from which every monitor is forked.
//!
//! It runs from a sealed copy of the binary, so that a container that reaches /proc/self/exe before
//! the exec cannot overwrite the binary on disk.

use crate::monitor;
use crate::records::{self, Handoff, Message};
use shoal_protocol::{Failure, WithContext};
use shoal_runtime::cgroup::detect::{self, Layout};
use shoal_runtime::sys::{affinity, cloned_binary, file, memory, process, socket};
use shoal_runtime::{empty_mount_ns, proc, rlimits};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;

/// The network namespace of this process.
const NETNS_PATH: &str = "/proc/self/ns/net";

/// The one-byte requests from the core to the zygote. Each carries the control socket for the new
/// monitor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
enum Request {
    Monitor = b'm',
    /// The zygote also creates the container's network namespace, in parallel with the monitor's
    /// work.
    MonitorAndNetwork = b'n',
}

/// The entry point of the zygote. Reads requests from stdin, which is a message socket, until the
/// core exits.
pub fn run(open_files: Option<u64>) -> ! {
    process::exit_now(i32::from(serve(open_files).is_err()))
}

fn serve(open_files: Option<u64>) -> io::Result<()> {
    if let Some(soft) = open_files {
        // Containers inherit the limit that the core was started with, not its raised limit.
        rlimits::set_open_files(soft)?;
    }
    affinity::save_initial_mask();
    rustix::process::setsid()?;
    rustix::thread::set_name(c"shoal-zygote")?;
    rustix::process::chdir("/")?;
    process::reset_signals()?;
    process::ignore_signal(libc::SIGPIPE);
    // Let the kernel reap monitors, so that the zygote never has to wait. Each monitor restores the
    // default.
    process::ignore_signal(libc::SIGCHLD);
    let requests = take_requests()?;
    let host_netns = file::open(NETNS_PATH, libc::O_RDONLY)?;
    // Ignore errors: without the empty mount namespace, each init copies the host's mounts and then
    // detaches them.
    drop(empty_mount_ns::open());
    crate::seccomp::precompile_default_filter();
    // Cache the boot ID for all monitors. If this fails, each monitor retries and reports the
    // error.
    drop(proc::boot_id());
    let layout = detect::layout(&std::fs::read_to_string("/proc/self/mountinfo")?);
    // Release unused memory, to reduce copy-on-write in each monitor.
    memory::release_unused();
    let mut request = [0u8; 8];
    loop {
        let (length, fds) = socket::receive_with_fds(requests.as_fd(), &mut request)?;
        affinity::restore();
        if length == 0 {
            return Ok(());
        }
        let Some(control) = fds.into_iter().next() else {
            continue;
        };
        let zygote_fds = ZygoteFds {
            requests: &requests,
            host_netns: &host_netns,
        };
        zygote_fds.fork_monitor(
            &layout,
            control,
            request[..length] == [Request::MonitorAndNetwork as u8],
        );
    }
}

/// The zygote's descriptors, which each monitor closes after the fork. They are not closed twice,
/// because `run` does not return and so never drops the original `OwnedFd`s.
struct ZygoteFds<'a> {
    requests: &'a OwnedFd,
    /// The zygote's own network namespace.
    host_netns: &'a OwnedFd,
}

impl ZygoteFds<'_> {
    /// Forks a monitor, which can outlive the zygote. If the fork fails, the reason is sent over
    /// `control`.
    fn fork_monitor(&self, layout: &Layout, control: OwnedFd, with_network: bool) {
        let (netns_sender, netns_receiver) = match with_network.then(socket::pair).transpose() {
            Ok(pair) => pair.unzip(),
            // Without the socket pair, init creates the namespace itself.
            Err(_) => (None, None),
        };
        match process::fork() {
            Ok(process::Side::Child) => {
                process::default_signal(libc::SIGCHLD);
                for fd in [self.requests, self.host_netns] {
                    // SAFETY: nothing else in the child uses or closes the descriptor.
                    drop(unsafe { OwnedFd::from_raw_fd(fd.as_raw_fd()) });
                }
                drop(netns_sender);
                monitor::run(layout, control, netns_receiver);
            }
            Ok(process::Side::Parent(monitor)) => {
                if netns_sender.is_some() {
                    affinity::move_child_off_cpu(monitor);
                }
                drop((control, netns_receiver));
                if let Some(netns_sender) = netns_sender
                    && let Ok(network) = self.create_netns()
                {
                    // Ignore errors: the monitor may have exited.
                    drop(Handoff::Network.send(netns_sender.as_fd(), &[network.as_fd()]));
                }
            }
            Err(error) => {
                let failure = Failure::io("forking the container's monitor", &error);
                let message = records::encode(&Message::Failed { failure });
                drop(socket::send(control.as_fd(), &message));
            }
        }
    }

    /// Creates a network namespace with the loopback device up. This takes a third of a container
    /// start, so it runs here in parallel with the monitor.
    fn create_netns(&self) -> io::Result<OwnedFd> {
        process::unshare(libc::CLONE_NEWNET)?;
        let netns = process::loopback_up().and_then(|()| file::open(NETNS_PATH, libc::O_RDONLY));
        if process::join_namespace(self.host_netns.as_fd(), libc::CLONE_NEWNET).is_err() {
            // Later monitors must not be forked inside a container's network namespace. The core
            // starts a new zygote.
            process::exit_now(1);
        }
        netns
    }
}

/// Moves the request socket from stdin to a new descriptor, and points the standard streams to
/// /dev/null.
fn take_requests() -> io::Result<OwnedFd> {
    // SAFETY: stdin is open, and nothing else in this process uses it.
    let socket = unsafe { BorrowedFd::borrow_raw(0) }.try_clone_to_owned()?;
    let null = file::open("/dev/null", libc::O_RDWR)?;
    for number in 0..3 {
        process::duplicate_to(null.as_fd(), number)?;
    }
    Ok(socket)
}

/// The core's handle to the zygote. The handle restarts the zygote if the zygote has died.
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
    /// Seals a copy of this binary and starts the zygote. `open_files` is the soft RLIMIT_NOFILE
    /// for containers.
    pub fn start(open_files: u64) -> Result<Self, Failure> {
        let binary =
            cloned_binary::sealed_copy().context("sealing a copy of shoal-core in memory")?;
        let zygote = Self {
            binary,
            open_files,
            running: Mutex::new(None),
        };
        *zygote.running.lock().expect("the mutex is never poisoned") = Some(zygote.spawn()?);
        Ok(zygote)
    }

    /// Forks a monitor that is connected to `control`. The monitor exits if it does not receive a
    /// `monitor::CreateHandoff` there.
    pub fn monitor(&self, control: BorrowedFd<'_>, with_network: bool) -> Result<(), Failure> {
        let request = if with_network {
            Request::MonitorAndNetwork
        } else {
            Request::Monitor
        };
        let send_request = |running: &Running| {
            socket::send_with_fds(running.socket.as_fd(), &[request as u8], &[control])
        };
        let mut guard = self.running.lock().expect("the mutex is never poisoned");
        if let Some(running) = guard.as_ref() {
            // Keep the zygote off this CPU, on which the core prepares the root file system next.
            affinity::move_off_cpu(i32::try_from(running.child.id()).unwrap_or(-1));
            if send_request(running).is_ok() {
                return Ok(());
            }
        }
        if let Some(Running { mut child, socket }) = guard.take() {
            drop(socket);
            // The zygote has either died or exits when it sees the socket close.
            drop(child.wait());
        }
        let running = guard.insert(self.spawn()?);
        send_request(running).context("asking the zygote for a monitor")
    }

    fn spawn(&self) -> Result<Running, Failure> {
        let start = || -> io::Result<Running> {
            let (core_end, zygote_end) = socket::pair()?;
            let child = Command::new(file::proc_path(self.binary.as_fd()))
                .arg0("shoal-core")
                .arg("zygote")
                .arg(self.open_files.to_string())
                .stdin(Stdio::from(zygote_end))
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()?;
            Ok(Running {
                child,
                socket: core_end,
            })
        };
        start().context("starting the zygote")
    }
}
