//! Local sockets that carry whole messages and descriptors, and unix paths longer than sun_path.

use super::file;
use rustix::io::{Errno, retry_on_intr};
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{
    self, AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, SocketAddrUnix, SocketFlags, SocketType,
};
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::time::Duration;

/// Longest message between the core's own processes.
pub const MESSAGE_BYTES_MAX: usize = 64 * 1024;
/// Most descriptors in one message.
pub const MESSAGE_FDS_MAX: usize = 64;

/// Room for the descriptors of one message.
const CONTROL: [MaybeUninit<u8>; rustix::cmsg_space!(ScmRights(MESSAGE_FDS_MAX))] =
    [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MESSAGE_FDS_MAX))];

/// A connected pair of message sockets.
pub fn pair() -> io::Result<(OwnedFd, OwnedFd)> {
    let (unix, message) = (AddressFamily::UNIX, SocketType::SEQPACKET);
    Ok(net::socketpair(unix, message, SocketFlags::CLOEXEC, None)?)
}

/// Sends one message; never raises SIGPIPE.
pub fn send(socket: BorrowedFd<'_>, bytes: &[u8]) -> io::Result<()> {
    retry_on_intr(|| net::send(socket, bytes, SendFlags::NOSIGNAL))?;
    Ok(())
}

/// Receives one message; empty when the peer has closed.
pub fn receive(socket: BorrowedFd<'_>, buffer: &mut [u8]) -> io::Result<usize> {
    take(socket, buffer, RecvFlags::empty())
}

/// Receives one message in a buffer of its own length, as room for the longest would have to be faulted in; empty when the peer has closed.
pub fn receive_whole(socket: BorrowedFd<'_>) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; take(socket, &mut [], RecvFlags::PEEK | RecvFlags::TRUNC)?];
    receive(socket, &mut bytes)?;
    Ok(bytes)
}

fn take(socket: BorrowedFd<'_>, buffer: &mut [u8], flags: RecvFlags) -> io::Result<usize> {
    let mut receive = || retry_on_intr(|| net::recv(socket, &mut *buffer, flags));
    let (_, length) = match receive() {
        // A peer that closed without having read all says so once, before what it had sent.
        Err(Errno::CONNRESET) => receive()?,
        other => other?,
    };
    Ok(length)
}

/// Sends what a stream socket takes at once, without waiting; WouldBlock when that is nothing.
pub fn send_some(socket: BorrowedFd<'_>, bytes: &[u8]) -> io::Result<usize> {
    let flags = SendFlags::NOSIGNAL | SendFlags::DONTWAIT;
    Ok(retry_on_intr(|| net::send(socket, bytes, flags))?)
}

/// Receives what there is of a stream socket, without waiting; nothing at its end, WouldBlock when there is nothing yet.
pub fn receive_some(socket: BorrowedFd<'_>, buffer: &mut [u8]) -> io::Result<usize> {
    let (length, _) = retry_on_intr(|| net::recv(socket, &mut *buffer, RecvFlags::DONTWAIT))?;
    Ok(length)
}

/// Sends one message with descriptors.
pub fn send_with_fds(
    socket: BorrowedFd<'_>,
    bytes: &[u8],
    fds: &[BorrowedFd<'_>],
) -> io::Result<()> {
    let mut room = CONTROL;
    let mut control = SendAncillaryBuffer::new(&mut room);
    assert!(
        fds.is_empty() || control.push(SendAncillaryMessage::ScmRights(fds)),
        "a message carries at most {MESSAGE_FDS_MAX} descriptors"
    );
    let bytes = [IoSlice::new(bytes)];
    retry_on_intr(|| net::sendmsg(socket, &bytes, &mut control, SendFlags::NOSIGNAL))?;
    Ok(())
}

/// The first descriptor of the next message; None when it brings none, or the peer has closed.
pub fn receive_fd(socket: BorrowedFd<'_>) -> Option<OwnedFd> {
    let mut word = [0u8; 8];
    let (_, fds) = receive_with_fds(socket, &mut word).ok()?;
    fds.into_iter().next()
}

/// Receives one message and its descriptors, all close-on-exec; no bytes when the peer has closed.
pub fn receive_with_fds(
    socket: BorrowedFd<'_>,
    buffer: &mut [u8],
) -> io::Result<(usize, Vec<OwnedFd>)> {
    let mut room = CONTROL;
    let mut control = RecvAncillaryBuffer::new(&mut room);
    let mut buffer = [IoSliceMut::new(buffer)];
    let flags = RecvFlags::CMSG_CLOEXEC;
    let got = retry_on_intr(|| net::recvmsg(socket, &mut buffer, &mut control, flags))?;
    let mut fds = Vec::new();
    for message in control.drain() {
        if let RecvAncillaryMessage::ScmRights(rights) = message {
            fds.extend(rights);
        }
    }
    Ok((got.bytes, fds))
}

/// `name` beneath an open directory as a socket address: by way of /proc/self/fd, so that the depth of the directory does not count.
fn address(dir: BorrowedFd<'_>, name: &str) -> io::Result<SocketAddrUnix> {
    Ok(SocketAddrUnix::new(format!(
        "{}/{name}",
        file::proc_path(dir)
    ))?)
}

fn socket(kind: SocketType) -> io::Result<OwnedFd> {
    let flags = SocketFlags::CLOEXEC;
    Ok(net::socket_with(AddressFamily::UNIX, kind, flags, None)?)
}

/// Listens for connections of a `SOCK_*` kind at `name` in a directory; the caller's umask gives the mode.
pub fn listen(dir: BorrowedFd<'_>, name: &str, kind: i32, backlog: i32) -> io::Result<OwnedFd> {
    let address = address(dir, name)?;
    let socket = socket(SocketType::from_raw(kind.cast_unsigned()))?;
    net::bind(&socket, &address)?;
    net::listen(&socket, backlog)?;
    Ok(socket)
}

/// Connects to a message socket at `name` in a directory.
pub fn connect(dir: BorrowedFd<'_>, name: &str) -> io::Result<OwnedFd> {
    let address = address(dir, name)?;
    let socket = socket(SocketType::SEQPACKET)?;
    retry_on_intr(|| net::connect(&socket, &address))?;
    Ok(socket)
}

/// Accepts one connection.
pub fn accept(listener: BorrowedFd<'_>) -> io::Result<OwnedFd> {
    Ok(net::accept_with(listener, SocketFlags::CLOEXEC)?)
}

/// Receiving (and sending) fails with EAGAIN after this long.
pub fn set_timeouts(socket: BorrowedFd<'_>, timeout_ms: u32) -> io::Result<()> {
    let time = Some(Duration::from_millis(timeout_ms.into()));
    set_socket_timeout(socket, Timeout::Recv, time)?;
    Ok(set_socket_timeout(socket, Timeout::Send, time)?)
}

#[cfg(test)]
mod tests;
