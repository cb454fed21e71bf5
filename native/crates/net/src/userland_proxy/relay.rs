//! The relay process, which copies bytes between accepted connections and their targets. It is not
//! part of the core, so that these connections survive a restart of the core like all others.

use crate::poll::Poll;
use rustix::event::epoll::EventFlags;
use rustix::io::Errno;
use rustix::net::{
    self, AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, Shutdown, SocketFlags, SocketType, sockopt,
};
use std::collections::HashMap;
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::net::{SocketAddrV4, TcpStream};
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

/// The maximum number of connections. One target can have half of them, which is fewer than the
/// kernel has source ports.
const CONNECTIONS_MAX: usize = 32_768;
/// The most that is copied in one direction before other connections get their turn.
const CHUNK_BYTES: usize = 256 * 1024;
/// The idle time after which the kernel checks that the client and the container still exist.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(60);
/// The token of the channel. Connections count from 1.
const CHANNEL: u64 = 0;
const EDGES: EventFlags = EventFlags::IN.union(EventFlags::OUT).union(EventFlags::ET);

/// Passes a client's connection and its target to the relay.
pub fn send(channel: &OwnedFd, client: &TcpStream, target: SocketAddrV4) -> io::Result<()> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    let descriptors = [client.as_fd()];
    control.push(SendAncillaryMessage::ScmRights(&descriptors));
    let (address, port) = (target.ip().octets(), target.port().to_be_bytes());
    let message = [IoSlice::new(&address), IoSlice::new(&port)];
    net::sendmsg(channel, &message, &mut control, SendFlags::NOSIGNAL)?;
    Ok(())
}

/// Relays the connections that arrive on the channel, until it and all of them have ended.
pub fn run(channel: OwnedFd) -> io::Result<()> {
    let poll = Poll::new()?;
    poll.add(&channel, CHANNEL, EventFlags::IN)?;
    let mut is_open = true;
    let mut connections = HashMap::<u64, Connection>::new();
    let mut quota = Quota::new(CONNECTIONS_MAX);
    let mut last_token = CHANNEL;
    let mut buffer = vec![0; CHUNK_BYTES];
    while is_open || !connections.is_empty() {
        for ready in poll.wait(None)? {
            if let Some(connection) = connections.get_mut(&ready.token) {
                if !connection.advance(&poll, ready.token, &mut buffer) {
                    quota.release(connection.target);
                    connections.remove(&ready.token);
                }
            } else if ready.token == CHANNEL {
                match receive(&channel)? {
                    Received::End => {
                        is_open = false;
                        poll.remove(&channel)?;
                    }
                    Received::Client(client, target) if quota.admits(target) => {
                        last_token += 1;
                        // A failure closes the client's connection, which tells the client.
                        if let Ok(opened) = Connection::open(client, target, &poll, last_token) {
                            quota.take(target);
                            connections.insert(last_token, opened);
                        }
                    }
                    Received::Client(..) | Received::Nothing => {}
                }
            }
        }
    }
    Ok(())
}

/// Admits a connection while its target has fewer than remain free, so that the clients of one port
/// cannot lock out those of the others.
struct Quota {
    free: usize,
    used: HashMap<SocketAddrV4, usize>,
}

impl Quota {
    fn new(free: usize) -> Self {
        let used = HashMap::new();
        Self { free, used }
    }

    fn admits(&self, target: SocketAddrV4) -> bool {
        self.used.get(&target).copied().unwrap_or(0) < self.free
    }

    fn take(&mut self, target: SocketAddrV4) {
        self.free -= 1;
        *self.used.entry(target).or_default() += 1;
    }

    fn release(&mut self, target: SocketAddrV4) {
        self.free += 1;
        if let Some(count @ 2..) = self.used.remove(&target) {
            self.used.insert(target, count - 1);
        }
    }
}

enum Received {
    Client(OwnedFd, SocketAddrV4),
    /// The call was interrupted, or the process has no free descriptor for the connection.
    Nothing,
    End,
}

fn receive(channel: &OwnedFd) -> io::Result<Received> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let (mut address, mut port) = ([0; 4], [0; 2]);
    let mut message = [IoSliceMut::new(&mut address), IoSliceMut::new(&mut port)];
    match net::recvmsg(channel, &mut message, &mut control, RecvFlags::DONTWAIT) {
        Ok(received) if received.bytes == 0 => return Ok(Received::End),
        Ok(_) => {}
        Err(Errno::AGAIN | Errno::INTR) => return Ok(Received::Nothing),
        Err(error) => return Err(error.into()),
    }
    let target = SocketAddrV4::new(address.into(), u16::from_be_bytes(port));
    let client = control.drain().find_map(|message| match message {
        RecvAncillaryMessage::ScmRights(mut descriptors) => descriptors.next(),
        _ => None,
    });
    Ok(client.map_or(Received::Nothing, |client| Received::Client(client, target)))
}

struct Connection {
    /// The client's socket and the target's.
    sockets: [OwnedFd; 2],
    target: SocketAddrV4,
    is_connected: bool,
    /// Whether the input of each socket has ended.
    has_ended: [bool; 2],
}

impl Connection {
    fn open(client: OwnedFd, target: SocketAddrV4, poll: &Poll, token: u64) -> io::Result<Self> {
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let server = net::socket_with(AddressFamily::INET, SocketType::STREAM, flags, None)?;
        match net::connect(&server, &target) {
            Ok(()) | Err(Errno::INPROGRESS) => {}
            Err(error) => return Err(error.into()),
        }
        let sockets = [client, server];
        for socket in &sockets {
            sockopt::set_socket_keepalive(socket, true)?;
            sockopt::set_tcp_keepidle(socket, KEEPALIVE_IDLE)?;
            sockopt::set_tcp_nodelay(socket, true)?;
            poll.add(socket, token, EDGES)?;
        }
        Ok(Self {
            sockets,
            target,
            is_connected: false,
            has_ended: [false; 2],
        })
    }

    /// Copies a chunk in each direction. Returns false when the connection is over.
    fn advance(&mut self, poll: &Poll, token: u64, buffer: &mut [u8]) -> bool {
        if self.try_advance(poll, token, buffer).is_ok() {
            return self.has_ended != [true; 2];
        }
        // Reset the other side too, so that it does not take a cut stream for a complete one.
        for socket in &self.sockets {
            sockopt::set_socket_linger(socket, Some(Duration::ZERO)).ok();
        }
        false
    }

    fn try_advance(&mut self, poll: &Poll, token: u64, buffer: &mut [u8]) -> io::Result<()> {
        let server = &self.sockets[1];
        self.is_connected = self.is_connected || net::getpeername(server).is_ok();
        // The target goes first, so that its last response is delivered even if it has closed.
        let has_more = self.copy(1, buffer)? | (self.is_connected && self.copy(0, buffer)?);
        if has_more {
            // This reports the socket again, after the others that are ready.
            for socket in &self.sockets {
                poll.change(socket, token, EDGES)?;
            }
            return Ok(());
        }
        // A socket whose input has ended is no longer read, so its errors appear only here.
        for (socket, has_ended) in self.sockets.iter().zip(self.has_ended) {
            if has_ended && self.has_ended != [true; 2] {
                sockopt::socket_error(socket)??;
            }
        }
        Ok(())
    }

    /// Returns whether it copied anything. Bytes stay in the source until the destination has taken
    /// them, so a connection needs no buffer of its own.
    fn copy(&mut self, source: usize, buffer: &mut [u8]) -> io::Result<bool> {
        if self.has_ended[source] {
            return Ok(false);
        }
        let (from, to) = (&self.sockets[source], &self.sockets[1 - source]);
        let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
        let sent = match net::recv(from, &mut *buffer, RecvFlags::DONTWAIT | RecvFlags::PEEK) {
            Ok((0, _)) => {
                self.has_ended[source] = true;
                net::shutdown(to, Shutdown::Write)?;
                return Ok(false);
            }
            Ok((length, _)) => net::send(to, &buffer[..length], flags),
            Err(error) => Err(error),
        };
        match sent {
            Ok(length) => net::recv(from, &mut buffer[..length], RecvFlags::DONTWAIT)?,
            Err(Errno::AGAIN) => return Ok(false),
            Err(error) => return Err(error.into()),
        };
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};
    use std::net::{SocketAddr, TcpListener};
    use std::thread::{self, JoinHandle};

    fn listen() -> (TcpListener, SocketAddrV4) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let SocketAddr::V4(address) = listener.local_addr().unwrap() else {
            unreachable!("the address is IPv4");
        };
        (listener, address)
    }

    /// Returns a client that is relayed to `target`, and the relay, whose channel is already closed.
    fn relayed(target: SocketAddrV4) -> (TcpStream, JoinHandle<io::Result<()>>) {
        let (kind, flags) = (SocketType::SEQPACKET, SocketFlags::CLOEXEC);
        let (ours, theirs) = net::socketpair(AddressFamily::UNIX, kind, flags, None).unwrap();
        let (listener, address) = listen();
        let client = TcpStream::connect(address).unwrap();
        client
            .set_read_timeout(Some(Duration::from_secs(30)))
            .unwrap();
        send(&ours, &listener.accept().unwrap().0, target).unwrap();
        (client, thread::spawn(|| run(theirs)))
    }

    #[test]
    fn a_response_follows_the_end_of_the_request_and_then_the_relay_exits() {
        for length in [0, 5, 20_000_000] {
            let (listener, target) = listen();
            let server = thread::spawn(move || {
                let (mut connection, _) = listener.accept().unwrap();
                let mut request = Vec::new();
                connection.read_to_end(&mut request).unwrap();
                connection.write_all(&request).unwrap();
            });
            let (mut client, relay) = relayed(target);
            let request: Vec<u8> = (0..length).map(|index: u32| (index % 251) as u8).collect();
            client.write_all(&request).unwrap();
            client.shutdown(std::net::Shutdown::Write).unwrap();
            let mut response = Vec::new();
            client.read_to_end(&mut response).unwrap();
            assert!(response == request, "{} of {length} bytes", response.len());
            server.join().unwrap();
            relay.join().unwrap().unwrap();
        }
    }

    #[test]
    fn a_busy_target_leaves_connections_for_the_others() {
        let target = |port| SocketAddrV4::new([127, 0, 0, 1].into(), port);
        let mut quota = Quota::new(16);
        let mut fill = |port| {
            let mut count = 0;
            while quota.admits(target(port)) {
                quota.take(target(port));
                count += 1;
            }
            count
        };
        assert_eq!([1, 2, 3, 4, 5, 6].map(&mut fill), [8, 4, 2, 1, 1, 0]);
        for _ in 0..8 {
            quota.release(target(1));
        }
        assert!(quota.admits(target(6)));
        assert!(!quota.used.contains_key(&target(1)));
    }

    fn assert_reset(mut client: TcpStream, relay: JoinHandle<io::Result<()>>) {
        let error = client.read(&mut [0]).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
        relay.join().unwrap().unwrap();
    }

    #[test]
    fn a_target_that_refuses_the_connection_resets_the_client() {
        let (client, relay) = relayed(SocketAddrV4::new([127, 0, 0, 1].into(), 0));
        assert_reset(client, relay);
    }

    #[test]
    fn a_target_that_resets_the_connection_resets_the_client() {
        let (listener, target) = listen();
        let (client, relay) = relayed(target);
        sockopt::set_socket_linger(listener.accept().unwrap().0, Some(Duration::ZERO)).unwrap();
        assert_reset(client, relay);
    }
}
