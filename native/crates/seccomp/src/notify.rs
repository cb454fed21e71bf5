//! Passes a filter's listener to the seccomp agent (runtime-spec, "The Container Process State").
//!
//! The filtered process only reports the number of the listener descriptor. Its parent, which is
//! not filtered, copies the descriptor from the process and sends it to the agent.

use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use rustix::process::{PidfdGetfdFlags, pidfd_getfd};
use serde::Serialize;
use shoal_protocol::Failure;
use shoal_protocol::oci::State;
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;

/// The only entry in `fds`.
const SECCOMP_FD: &str = "seccompFd";

/// The message that is sent to the agent.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ProcessState<'a> {
    oci_version: &'a str,
    fds: [&'static str; 1],
    pid: i32,
    #[serde(skip_serializing_if = "str::is_empty")]
    metadata: &'a str,
    state: &'a State,
}

/// Copies descriptor `number` from the process `pidfd` and sends it to the socket at
/// `listener_path`. `pid` is the process's PID in the caller's namespace, and `metadata` is
/// linux.seccomp.listenerMetadata. Requires permission to trace the process.
pub fn forward(
    pidfd: BorrowedFd<'_>,
    number: i32,
    pid: i32,
    listener_path: &str,
    metadata: &str,
    state: &State,
) -> Result<(), Failure> {
    let operation =
        || format!("sending the seccomp listener to linux.seccomp.listenerPath {listener_path:?}");
    let connect_operation = || {
        format!(
            "failed to connect with seccomp agent at linux.seccomp.listenerPath {listener_path:?}"
        )
    };
    let listener = pidfd_getfd(pidfd, number, PidfdGetfdFlags::empty())
        .map_err(|error| Failure::io(operation(), &error.into()))?;
    let message = ProcessState {
        oci_version: &state.oci_version,
        fds: [SECCOMP_FD],
        pid,
        metadata,
        state,
    };
    let text = serde_json::to_vec(&message).expect("the state is plain data");
    let socket = UnixStream::connect(listener_path)
        .map_err(|error| Failure::io(connect_operation(), &error))?;
    send(&socket, &text, listener.as_fd()).map_err(|error| Failure::io(operation(), &error))
}

/// Sends a message with one descriptor. After a short write, the rest is sent without the
/// descriptor.
fn send(mut socket: &UnixStream, text: &[u8], fd: BorrowedFd<'_>) -> io::Result<()> {
    let mut storage = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = SendAncillaryBuffer::new(&mut storage);
    let fds = [fd];
    control.push(SendAncillaryMessage::ScmRights(&fds));
    let parts = [IoSlice::new(text)];
    let sent = sendmsg(socket, &parts, &mut control, SendFlags::NOSIGNAL)?;
    io::Write::write_all(&mut socket, &text[sent..])
}
