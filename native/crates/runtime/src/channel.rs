//! The messages between a container's parent and its first process, over one message socket. End of file after the start means that the
//! program is running.

use crate::cgroup::self_attach;
use crate::lookup::StartError;
use crate::sys::{process, socket};
use serde::{Deserialize, Serialize};
use shoal_protocol::oci::{Seccomp, State};
use shoal_protocol::{Doing, Failure};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// Longest report.
pub const REPORT_BYTES_MAX: usize = 16 * 1024;

/// Longest that a process that has failed waits for the end of the one between it and the parent, in ms: it has one message to send.
const TELL_TIMEOUT_MS: i32 = 10_000;

/// Messages of init to its parent.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "init", rename_all = "lowercase")]
pub enum InitMessage {
    /// The process that was cloned first has made init, and ends.
    Born { pid: i32 },
    /// Namespaces and mounts are there: time for network devices and the host's hooks, to be answered by `Hooked`.
    Mounted,
    /// The source of the mount with this index is wanted as init's mount namespace has it, its owners mapped; answered by `Source`.
    Source { index: usize },
    /// Everything but the start is done.
    Ready,
    /// The filter is loaded and its listener has this number in init, to be taken and answered by `Notified`.
    Listening { number: i32 },
    /// Nothing more will happen; init ends with this code.
    Failed { failure: Failure, exit_code: i32 },
}

/// Longest that building a container's root may take, without the host's hooks, and entering a container.
pub const CREATE_TIMEOUT_MS: i32 = 30_000;

/// Messages of the parent to init, one byte each, in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum ParentMessage {
    /// The ids of init's user namespace are set.
    Mapped = b'm',
    /// With descriptors: the process puts itself into its groups by them.
    Attached = b'a',
    /// As `Attached`; the last descriptor is the tree of the groups' view.
    AttachedWithView = b'v',
    /// With the descriptor of a detached tree.
    Source = b't',
    /// Network devices and the host's hooks are done.
    Hooked = b'h',
    Start = b's',
    /// The agent has the filter's listener.
    Notified = b'n',
}

impl ParentMessage {
    /// Sends it.
    ///
    /// # Errors
    /// The kernel's, as when init is gone.
    pub fn send(self, channel: BorrowedFd<'_>) -> io::Result<()> {
        socket::send(channel, &[self as u8])
    }

    /// Sends it with descriptors.
    pub(crate) fn send_with(
        self,
        channel: BorrowedFd<'_>,
        fds: &[BorrowedFd<'_>],
    ) -> io::Result<()> {
        socket::send_with_fds(channel, &[self as u8], fds)
    }

    /// Whether these bytes are it.
    pub(crate) fn is(self, bytes: &[u8]) -> bool {
        bytes == [self as u8]
    }
}

/// Written by init to the `exec` pipe of `create::StartGate::Immediately` when there will be no program.
pub(crate) const NO_PROGRAM: &[u8] = b"x";

/// The agent that answers notifications of a filter, and what it is told of the container.
#[derive(Clone, Copy)]
pub struct Agent<'a> {
    /// Names its socket and the metadata for it.
    pub seccomp: &'a Seccomp,
    pub state: &'a State,
}

/// The agent of a process that has such a filter.
pub struct Listener<'a> {
    pub pid: i32,
    pub pidfd: BorrowedFd<'a>,
    pub agent: Agent<'a>,
}

/// Sends a message to the parent; ends this process when that is gone.
pub(crate) fn send(channel: BorrowedFd<'_>, report: &InitMessage) {
    let mut bytes = encode(report);
    if let InitMessage::Failed { failure, exit_code } = report
        && bytes.len() > REPORT_BYTES_MAX
    {
        // A value of the configuration can be longer than a message: what was being done is kept, the value is cut.
        let short = |text: &str| text.chars().take(REPORT_BYTES_MAX / 32).collect::<String>();
        let failure = Failure {
            message: short(&failure.message),
            doing: short(&failure.doing),
            ..failure.clone()
        };
        let exit_code = *exit_code;
        bytes = encode(&InitMessage::Failed { failure, exit_code });
    }
    if socket::send(channel, &bytes).is_err() {
        process::exit_now(1);
    }
}

/// The bytes of a report.
pub(crate) fn encode(report: &InitMessage) -> Vec<u8> {
    serde_json::to_vec(report).expect("a report is plain data")
}

/// Waits for this message of the parent; ends this process when that is gone.
pub(crate) fn expect(channel: BorrowedFd<'_>, message: ParentMessage) {
    let mut buffer = [0u8; 8];
    match socket::receive(channel, &mut buffer) {
        Ok(length) if message.is(&buffer[..length]) => {}
        _ => process::exit_now(1),
    }
}

/// Waits for the parent's `Attached`, and does what is left of it for this process to do: it puts itself into the groups that came with
/// the word (`cgroup::self_attach`). Gives the view of them if one came too. Ends this process when there is no parent any more.
pub(crate) fn join_groups(channel: BorrowedFd<'_>) -> Result<Option<OwnedFd>, Failure> {
    let mut buffer = [0u8; 8];
    let Ok((length, mut attach_fds)) = socket::receive_with_fds(channel, &mut buffer) else {
        process::exit_now(1);
    };
    let view = match &buffer[..length] {
        word if ParentMessage::Attached.is(word) => None,
        word if ParentMessage::AttachedWithView.is(word) => attach_fds.pop(),
        _ => process::exit_now(1),
    };
    self_attach::enter(attach_fds)?;
    Ok(view)
}

/// Has the parent make the tree of a bind. Ends this process when there is no parent any more.
pub(crate) fn ask_source(channel: BorrowedFd<'_>, index: usize) -> Result<OwnedFd, Failure> {
    send(channel, &InitMessage::Source { index });
    let mut buffer = [0u8; 8];
    match socket::receive_with_fds(channel, &mut buffer) {
        Ok((length, mut trees))
            if ParentMessage::Source.is(&buffer[..length]) && !trees.is_empty() =>
        {
            Ok(trees.swap_remove(0))
        }
        _ => process::exit_now(1),
    }
}

/// Says that the process is in its groups, or by what it is to put itself there, with the view of them if there is one already.
pub(crate) fn tell_attached(
    channel: BorrowedFd<'_>,
    attach_fds: &[OwnedFd],
    view: Option<&OwnedFd>,
) -> io::Result<()> {
    let fds: Vec<BorrowedFd<'_>> = attach_fds.iter().chain(view).map(AsFd::as_fd).collect();
    let message = match view {
        Some(_) => ParentMessage::AttachedWithView,
        None => ParentMessage::Attached,
    };
    message.send_with(channel, &fds)
}

/// Stands for this process, which is about to clone the one that goes on. Ends it where that cannot be had.
pub(crate) fn pin_between(channel: BorrowedFd<'_>) -> OwnedFd {
    process::pidfd(std::process::id().cast_signed()).unwrap_or_else(|error| {
        exit_with_error(channel, Failure::io("pinning the process between", &error))
    })
}

/// Waits until the process that made this one, and tells of it, has ended. What this one says of itself must come after that:
/// who hears first that it has failed would not know whom to wait for.
pub(crate) fn await_told(parent: BorrowedFd<'_>) {
    // A parent that does not end is ended by whoever waits for its report.
    drop(process::readable(&parent, TELL_TIMEOUT_MS));
}

/// Says why there will be no program, and ends this process.
pub(crate) fn exit_with_error(channel: BorrowedFd<'_>, failed: impl Into<StartError>) -> ! {
    let StartError { failure, exit_code } = failed.into();
    send(channel, &InitMessage::Failed { failure, exit_code });
    process::exit_now(exit_code)
}

/// The next report; None at the end of the channel. Fails when none comes within `timeout_ms` (-1: never).
pub fn next_report(channel: BorrowedFd<'_>, timeout_ms: i32) -> io::Result<Option<InitMessage>> {
    if timeout_ms >= 0 && !process::readable(&channel, timeout_ms)? {
        return Err(io::ErrorKind::TimedOut.into());
    }
    Ok(serde_json::from_slice(&socket::receive_whole(channel)?).ok())
}

/// Hears of the process that `first` has made, and waits for the end of `first`. None when that ends without a word.
pub(crate) fn await_born(
    channel: &OwnedFd,
    first: i32,
    task: &str,
) -> Result<Option<i32>, Failure> {
    let report = next_report(channel.as_fd(), CREATE_TIMEOUT_MS);
    // It ends right after its report; a late one is ended.
    if report.is_err() {
        drop(process::signal(first, libc::SIGKILL));
    }
    drop(process::wait(first, 0));
    match report.doing(task)? {
        Some(InitMessage::Born { pid }) => Ok(Some(pid)),
        Some(InitMessage::Failed { failure, .. }) => Err(failure),
        _ => Ok(None),
    }
}

/// Waits until the program runs, or gives the reason why it never will. A filter's listener is handed on, which kills the process where
/// that does not work: nobody would ever answer it.
pub fn await_exec(
    channel: BorrowedFd<'_>,
    listener: Option<&Listener<'_>>,
) -> Result<(), StartError> {
    let task = "starting the program";
    loop {
        match next_report(channel, -1).doing(task)? {
            None => return Ok(()),
            Some(InitMessage::Failed { failure, exit_code }) => {
                return Err(StartError { failure, exit_code });
            }
            Some(InitMessage::Listening { number }) => hand_on(channel, listener, number)?,
            Some(other) => {
                let why = format!("init said {other:?} out of turn");
                return Err(Failure::system(task, why).into());
            }
        }
    }
}

/// Gives the listener with this number in the process to its agent, and lets the process go on.
pub fn hand_on(
    channel: BorrowedFd<'_>,
    listener: Option<&Listener<'_>>,
    number: i32,
) -> Result<(), Failure> {
    let Some(listener) = listener else {
        // The process waits for our word, and ends with the channel.
        return Err(Failure::invalid(
            "reading linux.seccomp.listenerPath",
            "a filter that notifies needs one; name the agent's socket",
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
        .doing("telling the process of its listener")
}
