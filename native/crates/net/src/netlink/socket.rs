//! A netlink socket. It stays bound to the network namespace of the thread that opened it, and can
//! be used from any thread.

use super::attributes::Attributes;
use super::constants as nl;
use super::message::{HEADER_BYTES, Message, aligned};
use rustix::io::{Errno, retry_on_intr};
use rustix::net::netlink::SocketAddrNetlink;
use rustix::net::sockopt::{self, Timeout};
use rustix::net::{
    self, AddressFamily, Protocol, RecvFlags, SendFlags, SocketFlags, SocketType, netlink,
};
use shoal_protocol::describe;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::time::Duration;

/// The maximum number of messages in one send.
pub const BATCH_MESSAGES_MAX: usize = 400;
/// The receive buffer size. It must hold the error replies for a whole batch.
const RECEIVE_BUFFER_BYTES: usize = 4 * 1024 * 1024;
/// The send buffer size. It must hold a whole nftables transaction.
const SEND_BUFFER_BYTES: usize = 16 * 1024 * 1024;
/// The size of the read buffer. The kernel limits dump datagrams to 32 KiB.
const READ_BYTES: usize = 64 * 1024;
/// The kernel replies during the send, so this timeout only guards against waiting forever.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of attempts for a dump that concurrent changes interrupt.
const DUMP_ATTEMPTS_MAX: u32 = 20;

/// An error from the kernel, with its extended error message if there is one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NetlinkError {
    pub errno: i32,
    pub text: Option<String>,
}

impl From<io::Error> for NetlinkError {
    fn from(error: io::Error) -> Self {
        Self {
            errno: error.raw_os_error().unwrap_or(libc::EIO),
            text: Some(describe(&error)),
        }
    }
}

impl NetlinkError {
    pub fn has_errno(&self, errno: i32) -> bool {
        self.errno == errno
    }
}

/// Treats the error `errno` as success and returns the default value.
pub fn ignore<T: Default>(errno: i32, outcome: Result<T, NetlinkError>) -> Result<T, NetlinkError> {
    match outcome {
        Err(error) if error.has_errno(errno) => Ok(T::default()),
        other => other,
    }
}

impl std::fmt::Display for NetlinkError {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let error = describe(&io::Error::from_raw_os_error(self.errno));
        match &self.text {
            Some(text) => write!(formatter, "{text} ({error})"),
            None => write!(formatter, "{error}"),
        }
    }
}

/// A netlink socket for routing, netfilter or IPsec.
pub struct NetlinkSocket {
    fd: OwnedFd,
    sequence: u32,
    buffer: Vec<u8>,
}

/// One received message. `body` holds the bytes after the header.
struct Reply<'a> {
    kind: u16,
    flags: u16,
    sequence: u32,
    port: u32,
    body: &'a [u8],
}

impl NetlinkSocket {
    /// Opens a socket for links, addresses and routes in the calling thread's network namespace.
    pub fn open() -> io::Result<Self> {
        // `None` selects protocol 0, which is NETLINK_ROUTE.
        Self::open_protocol(None)
    }

    /// Opens a socket for nf_tables and conntrack in the calling thread's network namespace.
    pub fn open_netfilter() -> io::Result<Self> {
        let socket = Self::open_protocol(Some(netlink::NETFILTER))?;
        // A transaction must fit in a single datagram.
        sockopt::set_socket_send_buffer_size_force(&socket.fd, SEND_BUFFER_BYTES)?;
        Ok(socket)
    }

    /// Opens a socket for IPsec in the calling thread's network namespace.
    pub fn open_xfrm() -> io::Result<Self> {
        Self::open_protocol(Some(netlink::XFRM))
    }

    /// Opens a generic netlink socket in the calling thread's network namespace.
    pub fn open_generic() -> io::Result<Self> {
        Self::open_protocol(Some(netlink::GENERIC))
    }

    /// Opens a socket that lists and closes the sockets of the calling thread's network namespace.
    pub fn open_sock_diag() -> io::Result<Self> {
        Self::open_protocol(Some(netlink::SOCK_DIAG))
    }

    fn open_protocol(protocol: Option<Protocol>) -> io::Result<Self> {
        let (family, kind) = (AddressFamily::NETLINK, SocketType::RAW);
        let fd = net::socket_with(family, kind, SocketFlags::CLOEXEC, protocol)?;
        enable(&fd, nl::NETLINK_CAP_ACK)?;
        enable(&fd, nl::NETLINK_EXT_ACK)?;
        // The FORCE variant bypasses the system limit. It requires CAP_NET_ADMIN, which this crate
        // needs anyway.
        sockopt::set_socket_recv_buffer_size_force(&fd, RECEIVE_BUFFER_BYTES)?;
        sockopt::set_socket_timeout(&fd, Timeout::Recv, Some(REPLY_TIMEOUT))?;
        Ok(Self {
            fd,
            sequence: 0,
            buffer: vec![0; READ_BYTES],
        })
    }

    /// Binds the socket if necessary and returns its netlink port. Notifications use this port to
    /// identify the socket that made a change.
    pub fn port(&self) -> io::Result<u32> {
        let port =
            || io::Result::Ok(SocketAddrNetlink::try_from(net::getsockname(&self.fd)?)?.pid());
        if port()? == 0 {
            net::bind(&self.fd, &SocketAddrNetlink::new(0, 0))?;
        }
        port()
    }

    /// Joins a multicast group. The socket becomes non-blocking and can then only be used with
    /// `drain`.
    pub fn subscribe(&self, group: u32) -> io::Result<()> {
        net::bind(&self.fd, &SocketAddrNetlink::new(0, 1 << (group - 1)))?;
        Ok(rustix::io::ioctl_fionbio(&self.fd, true)?)
    }

    /// Passes the type, origin port and body of each queued notification to `on_message`. Returns
    /// true if the kernel dropped any notifications.
    pub fn drain(&mut self, mut on_message: impl FnMut(u16, u32, &[u8])) -> io::Result<bool> {
        let mut overflow = false;
        loop {
            match self.receive(|reply| on_message(reply.kind, reply.port, reply.body)) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::TimedOut => return Ok(overflow),
                Err(error) if error.raw_os_error() == Some(libc::ENOBUFS) => overflow = true,
                Err(error) => return Err(error),
            }
        }
    }

    /// Sends requests without waiting for replies.
    pub fn send_all(&mut self, messages: &[Message]) -> io::Result<()> {
        let mut chunks = messages.chunks(BATCH_MESSAGES_MAX);
        chunks.try_for_each(|chunk| self.send(chunk, 0, 0).map(drop))
    }

    /// Sends one request and waits for its acknowledgement.
    pub fn request(&mut self, message: &Message) -> Result<(), NetlinkError> {
        let rejection = self.batch(std::slice::from_ref(message))?.pop();
        rejection.flatten().map_or(Ok(()), Err)
    }

    /// Sends requests as `batch` does, and returns the first error whose errno is not `ignored`.
    pub fn request_all(&mut self, messages: &[Message], ignored: i32) -> Result<(), NetlinkError> {
        let mut errors = self.batch(messages)?.into_iter().flatten();
        errors.try_for_each(|error| ignore(ignored, Err(error)))
    }

    /// Sends requests in order, many per datagram, and returns the result of each. The kernel
    /// continues after a failed request. After a socket error, it is unknown which requests were
    /// applied, but all of them are idempotent.
    pub fn batch(&mut self, messages: &[Message]) -> io::Result<Vec<Option<NetlinkError>>> {
        let mut outcomes = Vec::with_capacity(messages.len());
        for chunk in messages.chunks(BATCH_MESSAGES_MAX) {
            let last = chunk.len() - 1;
            // Errors are always reported, so acknowledging only the last request confirms that all
            // were processed.
            let first_sequence = self.send(chunk, last, nl::NLM_F_ACK)?;
            let mut errors = vec![None; chunk.len()];
            let mut done = false;
            while !done {
                self.receive(|reply| {
                    let offset = reply.sequence.wrapping_sub(first_sequence) as usize;
                    if reply.kind == nl::NLMSG_ERROR && offset <= last {
                        errors[offset] = parse_error(&reply);
                        done |= offset == last;
                    }
                })?;
            }
            outcomes.append(&mut errors);
        }
        Ok(outcomes)
    }

    /// Sends messages as one datagram, which the kernel applies atomically. The acknowledgement is
    /// requested on the second-to-last message, because the last one only ends the batch. Returns
    /// the first error with the index of its message.
    pub fn transaction(&mut self, messages: &[Message]) -> Result<(), (usize, NetlinkError)> {
        let ack_index = messages.len() - 2;
        let io = |error: io::Error| (0, error.into());
        let first_sequence = self.send(messages, ack_index, nl::NLM_F_ACK).map_err(io)?;
        let mut outcome = Ok(());
        let mut done = false;
        while !done {
            self.receive(|reply| {
                let offset = reply.sequence.wrapping_sub(first_sequence) as usize;
                if reply.kind == nl::NLMSG_ERROR && offset < messages.len() {
                    let rejection = parse_error(&reply);
                    // If the whole batch is rejected, the error refers to the first message and no
                    // further reply follows.
                    done |= offset == ack_index || (offset == 0 && rejection.is_some());
                    if let (Some(error), Ok(())) = (rejection, &outcome) {
                        outcome = Err((offset, error));
                    }
                }
            })
            .map_err(io)?;
        }
        outcome
    }

    /// Requests one object, and returns the body of the first reply.
    pub fn get(&mut self, message: &Message) -> Result<Vec<u8>, NetlinkError> {
        let sequence = self.send(std::slice::from_ref(message), 0, 0)?;
        let mut found = None;
        while found.is_none() {
            self.receive(|reply| {
                if reply.sequence == sequence && found.is_none() {
                    found = Some(match reply.kind {
                        nl::NLMSG_ERROR => Err(parse_error(&reply).unwrap_or(NetlinkError {
                            errno: libc::ENODATA,
                            text: None,
                        })),
                        _ => Ok(reply.body.to_vec()),
                    });
                }
            })?;
        }
        found.expect("the loop ends only after a reply")
    }

    /// Dumps all objects for which `read` returns a value. Restarts if the kernel reports a
    /// concurrent change.
    pub fn dump<T>(
        &mut self,
        message: &Message,
        read: impl Fn(&[u8]) -> Option<T>,
    ) -> Result<Vec<T>, NetlinkError> {
        for _ in 0..DUMP_ATTEMPTS_MAX {
            let sequence = self.send(std::slice::from_ref(message), 0, nl::NLM_F_DUMP)?;
            let mut objects = Vec::new();
            let mut interrupted = false;
            let mut outcome = None;
            while outcome.is_none() {
                self.receive(|reply| {
                    if reply.sequence != sequence {
                        return;
                    }
                    interrupted |= reply.flags & nl::NLM_F_DUMP_INTR != 0;
                    match reply.kind {
                        // NLMSG_DONE carries the dump's error code, if any.
                        nl::NLMSG_DONE => outcome = Some(parse_error(&reply).map_or(Ok(()), Err)),
                        nl::NLMSG_ERROR => outcome = Some(parse_error(&reply).map_or(Ok(()), Err)),
                        _ => objects.extend(read(reply.body)),
                    }
                })?;
            }
            match outcome {
                Some(Err(error)) => return Err(error),
                _ if interrupted => {}
                _ => return Ok(objects),
            }
        }
        Err(NetlinkError {
            errno: libc::EAGAIN,
            text: Some(format!(
                "the list changed during each of {DUMP_ATTEMPTS_MAX} attempts to read it"
            )),
        })
    }

    /// Sends messages in one datagram, adding `flags` to the message at `flagged_index`. Returns
    /// the sequence number of the first message.
    fn send(&mut self, messages: &[Message], flagged_index: usize, flags: u16) -> io::Result<u32> {
        let first_sequence = self.sequence.wrapping_add(1);
        let mut bytes = Vec::new();
        for (offset, message) in messages.iter().enumerate() {
            self.sequence = self.sequence.wrapping_add(1);
            let flags = if offset == flagged_index { flags } else { 0 };
            message.write(&mut bytes, flags, self.sequence);
        }
        retry_on_intr(|| net::send(&self.fd, &bytes, SendFlags::empty()))?;
        Ok(first_sequence)
    }

    /// Receives one datagram and calls `on_message` for every message in it.
    fn receive(&mut self, mut on_message: impl FnMut(Reply<'_>)) -> io::Result<()> {
        // With TRUNC, the result is the datagram's full length even if it did not fit.
        let received =
            retry_on_intr(|| net::recv(&self.fd, self.buffer.as_mut_slice(), RecvFlags::TRUNC));
        let (_, received_bytes) = received.map_err(|error| match error {
            Errno::AGAIN => io::Error::new(
                io::ErrorKind::TimedOut,
                format!("the kernel did not reply within {REPLY_TIMEOUT:?}"),
            ),
            other => other.into(),
        })?;
        let mut rest = self.buffer.get(..received_bytes).ok_or_else(|| {
            io::Error::other(format!(
                "a reply of {received_bytes} bytes exceeds the limit of {READ_BYTES}"
            ))
        })?;
        while rest.len() >= HEADER_BYTES {
            let length = u32::from_ne_bytes([rest[0], rest[1], rest[2], rest[3]]) as usize;
            let Some(body) = rest.get(HEADER_BYTES..length) else {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    "the kernel's reply is truncated",
                ));
            };
            on_message(Reply {
                kind: u16::from_ne_bytes([rest[4], rest[5]]),
                flags: u16::from_ne_bytes([rest[6], rest[7]]),
                sequence: u32::from_ne_bytes([rest[8], rest[9], rest[10], rest[11]]),
                port: u32::from_ne_bytes([rest[12], rest[13], rest[14], rest[15]]),
                body,
            });
            rest = rest.get(aligned(length)..).unwrap_or(&[]);
        }
        Ok(())
    }
}

impl AsFd for NetlinkSocket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}

/// Parses the error in an NLMSG_ERROR message. Returns `None` for an acknowledgement.
fn parse_error(reply: &Reply<'_>) -> Option<NetlinkError> {
    let code = i32::from_ne_bytes(reply.body.get(..4)?.try_into().ok()?);
    if code == 0 {
        return None;
    }
    let text = (reply.flags & nl::NLM_F_ACK_TLVS != 0).then(|| {
        // The error code is followed by the request's header, and by its payload unless the reply
        // is capped.
        let request_length = reply.body.get(4..8).map_or(0, |bytes| {
            u32::from_ne_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]) as usize
        });
        let skip = 4 + if reply.flags & nl::NLM_F_CAPPED != 0 {
            HEADER_BYTES
        } else {
            aligned(request_length)
        };
        Attributes::new(reply.body.get(skip..).unwrap_or(&[]))
            .string(nl::NLMSGERR_ATTR_MSG)
            .map(str::to_owned)
    });
    Some(NetlinkError {
        errno: -code,
        text: text.flatten(),
    })
}

/// Enables a netlink socket option.
fn enable(fd: &OwnedFd, option: i32) -> io::Result<()> {
    let (enabled, bytes) = (1i32, size_of::<i32>() as libc::socklen_t);
    let value = (&raw const enabled).cast();
    // SAFETY: the value outlives the call, and `bytes` is its size.
    if unsafe { libc::setsockopt(fd.as_raw_fd(), libc::SOL_NETLINK, option, value, bytes) } < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}
