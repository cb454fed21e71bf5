//! A netlink socket. It belongs for life to the network namespace of the thread that opened it, and may be used from any thread.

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
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::Duration;

/// Most messages in one send.
pub const BATCH_MESSAGES_MAX: usize = 400;
/// Room for the kernel's answers before we read them; a whole batch that fails must fit.
const RECEIVE_BUFFER_BYTES: usize = 4 * 1024 * 1024;
/// Room for one transaction of the packet filter.
const SEND_BUFFER_BYTES: usize = 16 * 1024 * 1024;
/// Longest datagram of a dump that we read at once; the kernel caps its own at 32 KiB.
const READ_BYTES: usize = 64 * 1024;
/// The kernel answers while it handles the send, so this only ends a wait that would never end.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// A dump that changed under the reader is read again at most this often.
const DUMP_ATTEMPTS_MAX: u32 = 20;

/// A refusal by the kernel, with its own words where it has some.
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
    pub fn is(&self, errno: i32) -> bool {
        self.errno == errno
    }
}

/// The outcome of a request for which this refusal means that there was nothing to do, or to read.
pub fn ignore<T: Default>(errno: i32, outcome: Result<T, NetlinkError>) -> Result<T, NetlinkError> {
    match outcome {
        Err(error) if error.is(errno) => Ok(T::default()),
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

/// One socket to the kernel's links and routes, or to its packet filter.
pub struct NetlinkSocket {
    fd: OwnedFd,
    sequence: u32,
    buffer: Vec<u8>,
}

/// One message of an answer: its type, and the bytes after the header.
struct Answer<'a> {
    kind: u16,
    flags: u16,
    sequence: u32,
    port: u32,
    body: &'a [u8],
}

impl NetlinkSocket {
    /// Opens a socket for links, addresses and routes in the calling thread's network namespace.
    pub fn open() -> io::Result<Self> {
        // The first protocol of netlink is number 0.
        Self::open_protocol(None)
    }

    /// Opens a socket for nf_tables and conntrack in the calling thread's network namespace.
    pub fn open_netfilter() -> io::Result<Self> {
        let socket = Self::open_protocol(Some(netlink::NETFILTER))?;
        // A transaction is one datagram, whatever it holds.
        sockopt::set_socket_send_buffer_size_force(&socket.fd, SEND_BUFFER_BYTES)?;
        Ok(socket)
    }

    /// Opens a socket for IPsec in the calling thread's network namespace.
    pub fn open_xfrm() -> io::Result<Self> {
        Self::open_protocol(Some(netlink::XFRM))
    }

    fn open_protocol(protocol: Option<Protocol>) -> io::Result<Self> {
        let (family, kind) = (AddressFamily::NETLINK, SocketType::RAW);
        let fd = net::socket_with(family, kind, SocketFlags::CLOEXEC, protocol)?;
        enable(&fd, nl::NETLINK_CAP_ACK)?;
        enable(&fd, nl::NETLINK_EXT_ACK)?;
        // FORCE goes over the system's limit; it needs CAP_NET_ADMIN, which everything here needs anyway.
        sockopt::set_socket_recv_buffer_size_force(&fd, RECEIVE_BUFFER_BYTES)?;
        sockopt::set_socket_timeout(&fd, Timeout::Recv, Some(ANSWER_TIMEOUT))?;
        Ok(Self {
            fd,
            sequence: 0,
            buffer: vec![0; READ_BYTES],
        })
    }

    /// Binds the socket if necessary and returns its netlink port, which notifications name as the origin of a change.
    pub fn port(&self) -> io::Result<u32> {
        let port =
            || io::Result::Ok(SocketAddrNetlink::try_from(net::getsockname(&self.fd)?)?.pid());
        if port()? == 0 {
            net::bind(&self.fd, &SocketAddrNetlink::new(0, 0))?;
        }
        port()
    }

    /// Joins a multicast group. The socket then no longer blocks, and serves only for `drain`.
    pub fn subscribe(&self, group: u32) -> io::Result<()> {
        net::bind(&self.fd, &SocketAddrNetlink::new(0, 1 << (group - 1)))?;
        Ok(rustix::io::ioctl_fionbio(&self.fd, true)?)
    }

    /// Passes the type, origin port and body of each queued notification to `each`. Returns true if the kernel dropped some.
    pub fn drain(&mut self, mut each: impl FnMut(u16, u32, &[u8])) -> io::Result<bool> {
        let mut overflow = false;
        loop {
            match self.receive(|answer| each(answer.kind, answer.port, answer.body)) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::TimedOut => return Ok(overflow),
                Err(error) if error.raw_os_error() == Some(libc::ENOBUFS) => overflow = true,
                Err(error) => return Err(error),
            }
        }
    }

    /// Sends one request and waits for its acknowledgement.
    pub fn request(&mut self, message: &Message) -> Result<(), NetlinkError> {
        let refused = self.batch(std::slice::from_ref(message))?.pop();
        refused.flatten().map_or(Ok(()), Err)
    }

    /// Sends requests as `batch` does; fails with the first refusal that is not `ignored`.
    pub fn request_all(&mut self, messages: &[Message], ignored: i32) -> Result<(), NetlinkError> {
        let mut refusals = self.batch(messages)?.into_iter().flatten();
        refusals.try_for_each(|error| ignore(ignored, Err(error)))
    }

    /// Sends requests in order, many in one send, and tells what became of each. The kernel goes on after one that fails.
    /// An error of the socket itself leaves it unknown which were applied; all our requests may be repeated.
    pub fn batch(&mut self, messages: &[Message]) -> io::Result<Vec<Option<NetlinkError>>> {
        let mut outcomes = Vec::with_capacity(messages.len());
        for chunk in messages.chunks(BATCH_MESSAGES_MAX) {
            let last = chunk.len() - 1;
            // Refusals are always answered, so one acknowledgement at the end tells that all were handled.
            let first = self.send(chunk, last, nl::NLM_F_ACK)?;
            let mut errors = vec![None; chunk.len()];
            let mut done = false;
            while !done {
                self.receive(|answer| {
                    let offset = answer.sequence.wrapping_sub(first) as usize;
                    if answer.kind == nl::NLMSG_ERROR && offset <= last {
                        errors[offset] = refusal(&answer);
                        done |= offset == last;
                    }
                })?;
            }
            outcomes.append(&mut errors);
        }
        Ok(outcomes)
    }

    /// Sends messages as one datagram, of which the kernel does all or nothing. The last but one asks for the acknowledgement, as the
    /// last only ends the transaction. The first refusal is told with the place of its message.
    pub fn transaction(&mut self, messages: &[Message]) -> Result<(), (usize, NetlinkError)> {
        let asks = messages.len() - 2;
        let io = |error: io::Error| (0, error.into());
        let first = self.send(messages, asks, nl::NLM_F_ACK).map_err(io)?;
        let mut outcome = Ok(());
        let mut done = false;
        while !done {
            self.receive(|answer| {
                let offset = answer.sequence.wrapping_sub(first) as usize;
                if answer.kind == nl::NLMSG_ERROR && offset < messages.len() {
                    let refused = refusal(&answer);
                    // A refusal of the whole is told on its first message, and nothing need come after it.
                    done |= offset == asks || (offset == 0 && refused.is_some());
                    if let (Some(error), Ok(())) = (refused, &outcome) {
                        outcome = Err((offset, error));
                    }
                }
            })
            .map_err(io)?;
        }
        outcome
    }

    /// Reads one object: the body of the first answer.
    pub fn get(&mut self, message: &Message) -> Result<Vec<u8>, NetlinkError> {
        let sequence = self.send(std::slice::from_ref(message), 0, 0)?;
        let mut found = None;
        while found.is_none() {
            self.receive(|answer| {
                if answer.sequence == sequence && found.is_none() {
                    found = Some(match answer.kind {
                        nl::NLMSG_ERROR => Err(refusal(&answer).unwrap_or(NetlinkError {
                            errno: libc::ENODATA,
                            text: None,
                        })),
                        _ => Ok(answer.body.to_vec()),
                    });
                }
            })?;
        }
        found.expect("the loop ends with an answer")
    }

    /// Reads all objects of a kind that `read` takes. Read again from the start when the kernel says that they changed meanwhile.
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
                self.receive(|answer| {
                    if answer.sequence != sequence {
                        return;
                    }
                    interrupted |= answer.flags & nl::NLM_F_DUMP_INTR != 0;
                    match answer.kind {
                        // It ends with the error that the reading met, if any.
                        nl::NLMSG_DONE => outcome = Some(refusal(&answer).map_or(Ok(()), Err)),
                        nl::NLMSG_ERROR => outcome = Some(refusal(&answer).map_or(Ok(()), Err)),
                        _ => objects.extend(read(answer.body)),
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
                "the list changed during each of {DUMP_ATTEMPTS_MAX} readings"
            )),
        })
    }

    /// Sends messages in one datagram, the one at `flagged` with further flags; gives the sequence number of the first.
    fn send(&mut self, messages: &[Message], flagged: usize, flags: u16) -> io::Result<u32> {
        let first = self.sequence.wrapping_add(1);
        let mut bytes = Vec::new();
        for (offset, message) in messages.iter().enumerate() {
            self.sequence = self.sequence.wrapping_add(1);
            let flags = if offset == flagged { flags } else { 0 };
            message.write(&mut bytes, flags, self.sequence);
        }
        retry_on_intr(|| net::send(&self.fd, &bytes, SendFlags::empty()))?;
        Ok(first)
    }

    /// Receives one datagram and hands each message in it to `each`.
    fn receive(&mut self, mut each: impl FnMut(Answer<'_>)) -> io::Result<()> {
        // TRUNC makes the result the datagram's true length.
        let received =
            retry_on_intr(|| net::recv(&self.fd, self.buffer.as_mut_slice(), RecvFlags::TRUNC));
        let (_, got) = received.map_err(|error| match error {
            Errno::AGAIN => io::Error::new(
                io::ErrorKind::TimedOut,
                format!("the kernel did not answer within {ANSWER_TIMEOUT:?}"),
            ),
            other => other.into(),
        })?;
        let mut rest = self.buffer.get(..got).ok_or_else(|| {
            io::Error::other(format!(
                "an answer of {got} bytes is over the limit of {READ_BYTES}"
            ))
        })?;
        while rest.len() >= HEADER_BYTES {
            let length = u32::from_ne_bytes([rest[0], rest[1], rest[2], rest[3]]) as usize;
            let Some(body) = rest.get(HEADER_BYTES..length) else {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    "the kernel's answer is cut short",
                ));
            };
            each(Answer {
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

/// The error in an NLMSG_ERROR; None when it is an acknowledgement.
fn refusal(answer: &Answer<'_>) -> Option<NetlinkError> {
    let code = i32::from_ne_bytes(answer.body.get(..4)?.try_into().ok()?);
    if code == 0 {
        return None;
    }
    let text = (answer.flags & nl::NLM_F_ACK_TLVS != 0).then(|| {
        // After the code comes the header of our request, and the request itself unless the answer is capped.
        let own = answer.body.get(4..8).map_or(0, |bytes| {
            u32::from_ne_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]) as usize
        });
        let skip = 4 + if answer.flags & nl::NLM_F_CAPPED != 0 {
            HEADER_BYTES
        } else {
            aligned(own)
        };
        Attributes::new(answer.body.get(skip..).unwrap_or(&[]))
            .string(nl::NLMSGERR_ATTR_MSG)
            .map(str::to_owned)
    });
    Some(NetlinkError {
        errno: -code,
        text: text.flatten(),
    })
}

/// Switches an option of netlink sockets on.
fn enable(fd: &OwnedFd, option: i32) -> io::Result<()> {
    let (yes, bytes) = (1i32, size_of::<i32>() as libc::socklen_t);
    let value = (&raw const yes).cast();
    // SAFETY: the value lives over the call and the size is its own.
    if unsafe { libc::setsockopt(fd.as_raw_fd(), libc::SOL_NETLINK, option, value, bytes) } < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}
