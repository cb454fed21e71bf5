//! Unix sockets that carry messages and file descriptors. Socket paths may be longer than sun_path.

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

/// The maximum size of a message between the core's processes.
pub const MESSAGE_BYTES_MAX: usize = 64 * 1024;
/// The maximum number of descriptors in one message.
pub const MESSAGE_FDS_MAX: usize = 64;

/// A control buffer that is large enough for the descriptors of one message.
const CONTROL: [MaybeUninit<u8>; rustix::cmsg_space!(ScmRights(MESSAGE_FDS_MAX))] =
    [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MESSAGE_FDS_MAX))];

/// Creates a connected pair of SOCK_SEQPACKET sockets.
pub fn pair() -> io::Result<(OwnedFd, OwnedFd)> {
    let (unix, message) = (AddressFamily::UNIX, SocketType::SEQPACKET);
    Ok(net::socketpair(unix, message, SocketFlags::CLOEXEC, None)?)
}

/// Sends one message without raising SIGPIPE.
pub fn send(socket: BorrowedFd<'_>, bytes: &[u8]) -> io::Result<()> {
    retry_on_intr(|| net::send(socket, bytes, SendFlags::NOSIGNAL))?;
    Ok(())
}

/// Receives one message and returns its length, or 0 if the peer has closed the socket.
pub fn receive(socket: BorrowedFd<'_>, buffer: &mut [u8]) -> io::Result<usize> {
    receive_with_flags(socket, buffer, RecvFlags::empty())
}

/// Receives one message into a buffer of exactly its size, which avoids the page faults of a
/// maximum-size buffer. The result is empty if the peer has closed the socket.
pub fn receive_whole(socket: BorrowedFd<'_>) -> io::Result<Vec<u8>> {
    let mut bytes =
        vec![0; receive_with_flags(socket, &mut [], RecvFlags::PEEK | RecvFlags::TRUNC)?];
    receive(socket, &mut bytes)?;
    Ok(bytes)
}

fn receive_with_flags(
    socket: BorrowedFd<'_>,
    buffer: &mut [u8],
    flags: RecvFlags,
) -> io::Result<usize> {
    let mut receive = || retry_on_intr(|| net::recv(socket, &mut *buffer, flags));
    let (_, length) = match receive() {
        // If the peer closed with unread data, ECONNRESET is reported once, before the messages
        // that it had sent.
        Err(Errno::CONNRESET) => receive()?,
        other => other?,
    };
    Ok(length)
}

/// Sends as much as a stream socket accepts without blocking. Fails with WouldBlock if it accepts
/// nothing.
pub fn send_some(socket: BorrowedFd<'_>, bytes: &[u8]) -> io::Result<usize> {
    let flags = SendFlags::NOSIGNAL | SendFlags::DONTWAIT;
    Ok(retry_on_intr(|| net::send(socket, bytes, flags))?)
}

/// Receives the available data from a stream socket without blocking. Returns 0 at EOF, and fails
/// with WouldBlock if no data is available yet.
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
    let mut storage = CONTROL;
    let mut control = SendAncillaryBuffer::new(&mut storage);
    assert!(
        fds.is_empty() || control.push(SendAncillaryMessage::ScmRights(fds)),
        "a message carries at most {MESSAGE_FDS_MAX} descriptors"
    );
    let bytes = [IoSlice::new(bytes)];
    retry_on_intr(|| net::sendmsg(socket, &bytes, &mut control, SendFlags::NOSIGNAL))?;
    Ok(())
}

/// Receives a message and returns its first descriptor. Returns `None` if it has none or the peer
/// has closed the socket.
pub fn receive_fd(socket: BorrowedFd<'_>) -> Option<OwnedFd> {
    let mut payload = [0u8; 8];
    let (_, fds) = receive_with_fds(socket, &mut payload).ok()?;
    fds.into_iter().next()
}

/// Receives one message and its descriptors, which are close-on-exec. The length is 0 if the peer
/// has closed the socket.
pub fn receive_with_fds(
    socket: BorrowedFd<'_>,
    buffer: &mut [u8],
) -> io::Result<(usize, Vec<OwnedFd>)> {
    let mut storage = CONTROL;
    let mut control = RecvAncillaryBuffer::new(&mut storage);
    let mut buffer = [IoSliceMut::new(buffer)];
    let flags = RecvFlags::CMSG_CLOEXEC;
    let received = retry_on_intr(|| net::recvmsg(socket, &mut buffer, &mut control, flags))?;
    let mut fds = Vec::new();
    for message in control.drain() {
        if let RecvAncillaryMessage::ScmRights(rights) = message {
            fds.extend(rights);
        }
    }
    Ok((received.bytes, fds))
}

/// Returns the socket address of `name` in an open directory. It goes through /proc/self/fd, so the
/// length of the directory's path does not matter.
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

/// Listens on a socket of the given `SOCK_*` type at `name` in a directory. The caller's umask
/// determines the mode.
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

/// Sets the receive and send timeouts, after which an operation fails with EAGAIN.
pub fn set_timeouts(socket: BorrowedFd<'_>, timeout_ms: u32) -> io::Result<()> {
    let time = Some(Duration::from_millis(timeout_ms.into()));
    set_socket_timeout(socket, Timeout::Recv, time)?;
    Ok(set_socket_timeout(socket, Timeout::Send, time)?)
}

#[cfg(test)]
mod tests;
