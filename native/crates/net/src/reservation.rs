//! Binds a socket for each published port, so that no host process can take the port. The socket
//! never listens, so connections that reach it are refused.

use crate::operations::Protocol;
use crate::port::Port;
use rustix::io::Errno;
use rustix::net::sockopt::{
    ipv6_v6only, set_ipv6_v6only, set_socket_recv_buffer_size, set_socket_reuseaddr,
};
use rustix::net::{self, AddressFamily, SocketFlags, SocketType, ipproto};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::os::fd::OwnedFd;

/// Holds a port until it is dropped. It has no socket if the kernel does not support the protocol,
/// in which case no process can use the port either.
pub struct Reservation {
    socket: Option<OwnedFd>,
}

impl Reservation {
    /// Returns whether it holds the port on all addresses of both families.
    pub fn is_dual_stack(&self) -> bool {
        let is_ipv6_only = self.socket.as_ref().map(ipv6_v6only);
        matches!(is_ipv6_only, None | Some(Ok(false)))
    }
}

/// Whether a port on all addresses needs its IPv6 side to be free too.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ipv6Side {
    Required,
    /// A process that uses the port only over IPv6 keeps it.
    Optional,
}

/// Reserves a port in the calling thread's namespace. Fails with EADDRINUSE if a process is using
/// it.
pub fn reserve(port: Port, ipv6: Ipv6Side) -> io::Result<Reservation> {
    let may_omit_ipv6 = ipv6 == Ipv6Side::Optional && port.address.is_none();
    let socket = match bind_unused(port) {
        Err(error) if is_address_in_use(&error) && may_omit_ipv6 => bind_unused(Port {
            address: Some(Ipv4Addr::UNSPECIFIED),
            ..port
        })?,
        other => other?,
    };
    Ok(Reservation { socket })
}

fn bind_unused(port: Port) -> io::Result<Option<OwnedFd>> {
    match bind(port, false) {
        // Connections of a server that has exited may still be in TIME_WAIT, which should not block
        // the reservation.
        Err(error) if is_address_in_use(&error) && port.protocol == Protocol::Tcp => {
            let probe = bind(port, true)?;
            if let Some(probe) = &probe {
                net::listen(probe, 0)?;
            }
            drop(probe);
            bind(port, true)
        }
        other => other,
    }
}

/// Reserves a port on one IPv6 address, or on all of them.
pub fn reserve_ipv6(protocol: Protocol, address: Ipv6Addr, port: u16) -> io::Result<Reservation> {
    let socket = bind_to(protocol, (address, port).into(), false, true)?;
    Ok(Reservation { socket })
}

/// Listens for IPv6 connections. `wildcard` is the reservation of the same port on all addresses, if
/// any.
pub fn listen_on_ipv6(
    address: Ipv6Addr,
    port: u16,
    wildcard: Option<&Reservation>,
) -> io::Result<TcpListener> {
    // Both sockets must allow reuse while the second one is bound.
    let allow_reuse = |reuse| match wildcard.and_then(|reserved| reserved.socket.as_ref()) {
        Some(socket) => set_socket_reuseaddr(socket, reuse),
        None => Ok(()),
    };
    let (family, kind) = (AddressFamily::INET6, SocketType::STREAM);
    let listener = net::socket_with(family, kind, SocketFlags::CLOEXEC, None)?;
    set_socket_reuseaddr(&listener, true)?;
    set_ipv6_v6only(&listener, true)?;
    allow_reuse(true)?;
    // The kernel lowers the backlog to its own maximum.
    let listening = net::bind(&listener, &SocketAddr::from((address, port)))
        .and_then(|()| net::listen(&listener, i32::MAX));
    allow_reuse(false)?;
    listening?;
    Ok(listener.into())
}

/// Returns whether binding an IPv6 address failed because the host has IPv6 disabled.
pub fn lacks_ipv6(error: &io::Error) -> bool {
    matches!(
        error.raw_os_error(),
        Some(libc::EAFNOSUPPORT | libc::EADDRNOTAVAIL)
    )
}

fn is_address_in_use(error: &io::Error) -> bool {
    error.raw_os_error() == Some(libc::EADDRINUSE)
}

/// Binds the port. For the wildcard address, it uses a dual-stack socket if IPv6 is available.
fn bind(port: Port, reuse: bool) -> io::Result<Option<OwnedFd>> {
    let ipv4_address = |address: Ipv4Addr| (address, port.number).into();
    if let Some(address) = port.address {
        return bind_to(port.protocol, ipv4_address(address), reuse, false);
    }
    let wildcard = (Ipv6Addr::UNSPECIFIED, port.number).into();
    match bind_to(port.protocol, wildcard, reuse, false) {
        Err(error) if lacks_ipv6(&error) => {}
        other => return other,
    }
    bind_to(
        port.protocol,
        ipv4_address(Ipv4Addr::UNSPECIFIED),
        reuse,
        false,
    )
}

fn bind_to(
    protocol: Protocol,
    address: SocketAddr,
    reuse: bool,
    only_ipv6: bool,
) -> io::Result<Option<OwnedFd>> {
    let family = match address {
        SocketAddr::V4(_) => AddressFamily::INET,
        SocketAddr::V6(_) => AddressFamily::INET6,
    };
    let (kind, number) = match protocol {
        Protocol::Tcp => (SocketType::STREAM, None),
        Protocol::Udp => (SocketType::DGRAM, None),
        Protocol::Sctp => (SocketType::STREAM, Some(ipproto::SCTP)),
    };
    let socket = match net::socket_with(family, kind, SocketFlags::CLOEXEC, number) {
        Err(Errno::PROTONOSUPPORT | Errno::SOCKTNOSUPPORT) => return Ok(None),
        other => other?,
    };
    set_socket_reuseaddr(&socket, reuse)?;
    // Use the smallest receive buffer, because the socket is never read.
    set_socket_recv_buffer_size(&socket, 0)?;
    if address.is_ipv6() {
        set_ipv6_v6only(&socket, only_ipv6)?;
    }
    net::bind(&socket, &address)?;
    Ok(Some(socket))
}
