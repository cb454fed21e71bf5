//! The messages that a container's init process and its parent exchange over a message socket.
//! After the start message, EOF means that the container's command has been executed.

use crate::cgroup::self_attach;
use crate::lookup::StartError;
use crate::sys::{process, socket};
use serde::{Deserialize, Serialize};
use shoal_protocol::oci::{Seccomp, State};
use shoal_protocol::{Failure, WithContext};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// The maximum size of a message from init.
pub const REPORT_BYTES_MAX: usize = 16 * 1024;

/// How long a failed process waits for the intermediate process to exit. The intermediate process
/// only has to send one message.
const INTERMEDIATE_EXIT_TIMEOUT_MS: i32 = 10_000;

/// A message from init to its parent.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "init", rename_all = "lowercase")]
pub enum InitMessage {
    /// The intermediate process has cloned init and is about to exit.
    Born { pid: i32 },
    /// Namespaces and mounts are ready. The parent sets up network devices, runs the host-side
    /// hooks, and replies with `HooksDone`.
    Mounted,
    /// Requests the ID-mapped source of the mount at this index, as seen in init's mount namespace.
    /// The parent replies with `Source`.
    Source { index: usize },
    /// Setup is complete, and init is ready to start.
    Ready,
    /// The seccomp filter is loaded, and its listener is descriptor `number` in init. The parent
    /// takes the listener and replies with `Notified`.
    Listening { number: i32 },
    /// Init has failed and exits with this code.
    Failed { failure: Failure, exit_code: i32 },
}

/// The timeout for setting up a container's root filesystem (excluding host-side hooks), and for
/// entering a container.
pub const CREATE_TIMEOUT_MS: i32 = 30_000;

/// A one-byte message from the parent to init. Messages are sent in the order listed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum ParentMessage {
    /// The ID mappings of init's user namespace have been written.
    Mapped = b'm',
    /// The process is in its cgroups, or must join them through the descriptors that accompany this
    /// message.
    Attached = b'a',
    /// Like `Attached`, but the last descriptor is the mount tree for the container's view of its
    /// cgroups.
    AttachedWithView = b'v',
    /// Carries the descriptor of a detached mount tree.
    Source = b't',
    /// Network devices are set up, and the host-side hooks have run.
    HooksDone = b'h',
    Start = b's',
    /// The seccomp agent has received the listener.
    Notified = b'n',
}

impl ParentMessage {
    /// Sends this message.
    ///
    /// # Errors
    /// Returns the socket error, for example if init has exited.
    pub fn send(self, channel: BorrowedFd<'_>) -> io::Result<()> {
        socket::send(channel, &[self as u8])
    }

    /// Sends this message with file descriptors.
    pub(crate) fn send_with(
        self,
        channel: BorrowedFd<'_>,
        fds: &[BorrowedFd<'_>],
    ) -> io::Result<()> {
        socket::send_with_fds(channel, &[self as u8], fds)
    }

    /// Returns whether `bytes` is the encoding of this message.
    pub(crate) fn matches(self, bytes: &[u8]) -> bool {
        bytes == [self as u8]
    }
}

/// Init writes this to the `exec` pipe of `create::StartGate::Immediately` if the command cannot be
/// executed.
pub(crate) const EXEC_FAILED_MARKER: &[u8] = b"x";

/// The agent that handles seccomp notifications, and the container state that is sent to it.
#[derive(Clone, Copy)]
pub struct Agent<'a> {
    /// The seccomp configuration, which holds the agent's socket path and metadata.
    pub seccomp: &'a Seccomp,
    pub state: &'a State,
}

/// A process whose seccomp filter sends notifications, and the agent that handles them.
pub struct Listener<'a> {
    pub pid: i32,
    pub pidfd: BorrowedFd<'a>,
    pub agent: Agent<'a>,
}

/// Sends a message to the parent. Exits this process if the parent is gone.
pub(crate) fn send(channel: BorrowedFd<'_>, report: &InitMessage) {
    let mut bytes = encode(report);
    if let InitMessage::Failed { failure, exit_code } = report
        && bytes.len() > REPORT_BYTES_MAX
    {
        // An error can quote a configuration value that exceeds the message size, so truncate the
        // texts.
        let truncate = |text: &str| text.chars().take(REPORT_BYTES_MAX / 32).collect::<String>();
        let failure = Failure {
            message: truncate(&failure.message),
            operation: truncate(&failure.operation),
            ..failure.clone()
        };
        let exit_code = *exit_code;
        bytes = encode(&InitMessage::Failed { failure, exit_code });
    }
    if socket::send(channel, &bytes).is_err() {
        process::exit_now(1);
    }
}

/// Serializes a message from init.
pub(crate) fn encode(report: &InitMessage) -> Vec<u8> {
    serde_json::to_vec(report).expect("a report is plain data")
}

/// Waits for the given message from the parent. Exits this process on any other message, or if the
/// parent is gone.
pub(crate) fn expect(channel: BorrowedFd<'_>, message: ParentMessage) {
    let mut buffer = [0u8; 8];
    match socket::receive(channel, &mut buffer) {
        Ok(length) if message.matches(&buffer[..length]) => {}
        _ => process::exit_now(1),
    }
}

/// Waits for the parent's `Attached` message and joins the cgroups whose descriptors accompany it
/// (`cgroup::self_attach`). Returns the cgroup mount tree, if one was sent. Exits this process if
/// the parent is gone.
pub(crate) fn join_cgroups(channel: BorrowedFd<'_>) -> Result<Option<OwnedFd>, Failure> {
    let mut buffer = [0u8; 8];
    let Ok((length, mut prepare_attach)) = socket::receive_with_fds(channel, &mut buffer) else {
        process::exit_now(1);
    };
    let cgroup_tree = match &buffer[..length] {
        received if ParentMessage::Attached.matches(received) => None,
        received if ParentMessage::AttachedWithView.matches(received) => prepare_attach.pop(),
        _ => process::exit_now(1),
    };
    self_attach::enter(prepare_attach)?;
    Ok(cgroup_tree)
}

/// Requests the mount tree of a bind mount from the parent. Exits this process if the parent is
/// gone.
pub(crate) fn request_source(channel: BorrowedFd<'_>, index: usize) -> Result<OwnedFd, Failure> {
    send(channel, &InitMessage::Source { index });
    let mut buffer = [0u8; 8];
    match socket::receive_with_fds(channel, &mut buffer) {
        Ok((length, mut trees))
            if ParentMessage::Source.matches(&buffer[..length]) && !trees.is_empty() =>
        {
            Ok(trees.swap_remove(0))
        }
        _ => process::exit_now(1),
    }
}

/// Sends `Attached` with the descriptors through which the process joins its cgroups, and the
/// cgroup mount tree if there is one.
pub(crate) fn send_attached(
    channel: BorrowedFd<'_>,
    prepare_attach: &[OwnedFd],
    cgroup_tree: Option<&OwnedFd>,
) -> io::Result<()> {
    let fds: Vec<BorrowedFd<'_>> = prepare_attach
        .iter()
        .chain(cgroup_tree)
        .map(AsFd::as_fd)
        .collect();
    let message = match cgroup_tree {
        Some(_) => ParentMessage::AttachedWithView,
        None => ParentMessage::Attached,
    };
    message.send_with(channel, &fds)
}

/// Opens a pidfd for this intermediate process before it clones the final process. Exits on
/// failure.
pub(crate) fn open_intermediate_pidfd(channel: BorrowedFd<'_>) -> OwnedFd {
    process::pidfd(std::process::id().cast_signed()).unwrap_or_else(|error| {
        exit_with_error(
            channel,
            Failure::io("opening a pidfd for the intermediate process", &error),
        )
    })
}

/// Waits for the intermediate process to report this process's PID and exit. This process must not
/// send anything before that. If the parent received a failure first, it would not know which PID
/// to reap.
pub(crate) fn await_intermediate_exit(parent: BorrowedFd<'_>) {
    // If the intermediate process hangs, the process that is waiting for its message kills it.
    drop(process::readable(&parent, INTERMEDIATE_EXIT_TIMEOUT_MS));
}

/// Reports a start failure to the parent and exits this process.
pub(crate) fn exit_with_error(channel: BorrowedFd<'_>, start_error: impl Into<StartError>) -> ! {
    let StartError { failure, exit_code } = start_error.into();
    send(channel, &InitMessage::Failed { failure, exit_code });
    process::exit_now(exit_code)
}

/// Receives the next message from init, or `None` at EOF. Fails if none arrives within `timeout_ms`
/// (-1 disables the timeout).
pub fn next_report(channel: BorrowedFd<'_>, timeout_ms: i32) -> io::Result<Option<InitMessage>> {
    if timeout_ms >= 0 && !process::readable(&channel, timeout_ms)? {
        return Err(io::ErrorKind::TimedOut.into());
    }
    Ok(serde_json::from_slice(&socket::receive_whole(channel)?).ok())
}

/// Receives the PID of the process that `intermediate` cloned, and reaps `intermediate`. Returns
/// `None` if it exited without reporting a PID.
pub(crate) fn await_child_pid(
    channel: &OwnedFd,
    intermediate: i32,
    operation: &str,
) -> Result<Option<i32>, Failure> {
    let report = next_report(channel.as_fd(), CREATE_TIMEOUT_MS);
    // The intermediate process exits right after it reports. Kill it if no report arrived.
    if report.is_err() {
        drop(process::signal(intermediate, libc::SIGKILL));
    }
    drop(process::wait(intermediate, 0));
    match report.context(operation)? {
        Some(InitMessage::Born { pid }) => Ok(Some(pid)),
        Some(InitMessage::Failed { failure, .. }) => Err(failure),
        _ => Ok(None),
    }
}

/// Waits until the command has been executed, or returns the reason why it failed. Forwards the
/// seccomp listener to the agent, if there is one. If forwarding fails, the process is killed,
/// because its notifications would never be answered.
pub fn await_exec(
    channel: BorrowedFd<'_>,
    listener: Option<&Listener<'_>>,
) -> Result<(), StartError> {
    let operation = "starting the program";
    loop {
        match next_report(channel, -1).context(operation)? {
            None => return Ok(()),
            Some(InitMessage::Failed { failure, exit_code }) => {
                return Err(StartError { failure, exit_code });
            }
            Some(InitMessage::Listening { number }) => forward_listener(channel, listener, number)?,
            Some(other) => {
                let reason = format!("unexpected message from init: {other:?}");
                return Err(Failure::system(operation, reason).into());
            }
        }
    }
}

/// Forwards the seccomp listener (descriptor `number` in the process) to the agent, and lets the
/// process continue.
pub fn forward_listener(
    channel: BorrowedFd<'_>,
    listener: Option<&Listener<'_>>,
    number: i32,
) -> Result<(), Failure> {
    let Some(listener) = listener else {
        // The process is waiting for a reply and exits when the channel closes.
        return Err(Failure::invalid(
            "reading linux.seccomp.listenerPath",
            "required for a filter that sends notifications; set it to the agent's socket",
        ));
    };
    let forwarded = shoal_seccomp::notify::forward(
        listener.pidfd,
        number,
        listener.pid,
        &listener.agent.seccomp.listener_path,
        &listener.agent.seccomp.listener_metadata,
        listener.agent.state,
    );
    if forwarded.is_err() {
        drop(process::signal_pidfd(listener.pidfd, libc::SIGKILL));
    }
    forwarded?;
    ParentMessage::Notified
        .send(channel)
        .context("confirming the seccomp listener to the process")
}
