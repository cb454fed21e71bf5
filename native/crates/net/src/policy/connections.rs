//! Closes the incoming TCP connections of a container through the kernel's sock_diag interface.

use crate::namespace;
use crate::netlink::constants::{AF_INET, AF_INET6};
use crate::netlink::message::Message;
use crate::netlink::socket::{NetlinkError, NetlinkSocket};
use std::collections::HashSet;
use std::fs;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::os::fd::OwnedFd;

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const SOCK_DESTROY: u16 = 21;
/// The size of `struct inet_diag_sockid`.
const SOCKET_ID_BYTES: usize = 48;

const CLOSE_WAIT: u8 = 8;
const LISTEN: u8 = 10;
/// The states ESTABLISHED, SYN_RECV, FIN_WAIT1, FIN_WAIT2, CLOSE_WAIT and LISTEN, as a bit mask.
const STATES: u32 = 1 << 1 | 1 << 3 | 1 << 4 | 1 << 5 | 1 << CLOSE_WAIT | 1 << LISTEN;

struct TcpSocket {
    family: u8,
    state: u8,
    id: Vec<u8>,
    local: SocketAddr,
    remote: SocketAddr,
    /// The number of unread bytes, in which a FIN counts as one.
    unread_bytes: u32,
}

/// Resets the incoming connections for which `is_refused(client, server)` is true.
pub fn close_incoming(
    container: &OwnedFd,
    is_refused: impl Fn(SocketAddr, SocketAddr) -> bool,
) -> Result<(), NetlinkError> {
    let (mut socket, ephemeral) = namespace::inside(container, || {
        Ok((NetlinkSocket::open_sock_diag()?, read_ephemeral_ports()?))
    })?;
    let mut sockets = Vec::new();
    for family in [AF_INET, AF_INET6] {
        let list = request(SOCK_DIAG_BY_FAMILY, family, &[0; SOCKET_ID_BYTES]);
        sockets.append(&mut socket.dump(&list, parse_socket)?);
    }
    let (listeners, connections): (Vec<_>, Vec<_>) =
        sockets.into_iter().partition(|tcp| tcp.state == LISTEN);
    let listening: HashSet<u16> = listeners.iter().map(|tcp| tcp.local.port()).collect();
    // The kernel does not record which side opened a connection. The ports identify the server if
    // it has closed its listener.
    let is_incoming = |tcp: &TcpSocket| {
        listening.contains(&tcp.local.port())
            || (!ephemeral.contains(&tcp.local.port()) && ephemeral.contains(&tcp.remote.port()))
    };
    // A client that has exited leaves the policy, but the server must still read what it sent.
    let has_final_data = |tcp: &TcpSocket| tcp.state == CLOSE_WAIT && tcp.unread_bytes > 1;
    let requests: Vec<Message> = connections
        .iter()
        .filter(|tcp| is_incoming(tcp) && !has_final_data(tcp) && is_refused(tcp.remote, tcp.local))
        .map(|tcp| request(SOCK_DESTROY, tcp.family, &tcp.id))
        .collect();
    socket.request_all(&requests, libc::ENOENT).map_err(|error| NetlinkError {
        errno: error.errno,
        text: Some(
            "new connections are filtered, but closing the existing ones failed; the kernel needs CONFIG_INET_DIAG_DESTROY".into(),
        ),
    })
}

/// Builds a `struct inet_diag_req_v2`.
fn request(kind: u16, family: u8, id: &[u8]) -> Message {
    let header = [family, libc::IPPROTO_TCP as u8, 0, 0];
    Message::new(kind, 0, &[&header, &STATES.to_ne_bytes(), id].concat())
}

/// Parses a `struct inet_diag_msg`.
fn parse_socket(body: &[u8]) -> Option<TcpSocket> {
    let id = body.get(4..4 + SOCKET_ID_BYTES)?;
    let family = body[0];
    let endpoint = |port: usize, address: usize| {
        let address = if family == AF_INET {
            IpAddr::from(*id[address..].first_chunk::<4>()?)
        } else {
            IpAddr::from(*id[address..].first_chunk::<16>()?).to_canonical()
        };
        let port = u16::from_be_bytes(*id[port..].first_chunk()?);
        Some(SocketAddr::new(address, port))
    };
    Some(TcpSocket {
        family,
        state: body[1],
        id: id.to_vec(),
        local: endpoint(0, 4)?,
        remote: endpoint(2, 20)?,
        unread_bytes: u32::from_ne_bytes(*body.get(56..)?.first_chunk()?),
    })
}

fn read_ephemeral_ports() -> io::Result<RangeInclusive<u16>> {
    let text = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range")?;
    let mut ports = text.split_whitespace().map(str::parse);
    match (ports.next(), ports.next()) {
        (Some(Ok(first)), Some(Ok(last))) => Ok(first..=last),
        _ => Err(io::Error::other(format!(
            "ip_local_port_range has the unexpected value {text:?}"
        ))),
    }
}
