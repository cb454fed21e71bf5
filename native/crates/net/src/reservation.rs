//! A bound socket for each published port, so that no process of this machine gets it by accident. It never listens: what reaches it is refused.

use crate::operations::Protocol;
use crate::port::Port;
use rustix::io::Errno;
use rustix::net::sockopt::{set_ipv6_v6only, set_socket_recv_buffer_size, set_socket_reuseaddr};
use rustix::net::{self, AddressFamily, SocketFlags, SocketType, ipproto};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::OwnedFd;

/// Keeps the port as long as it lives. Empty where the kernel cannot have such sockets, so that no process can either.
pub struct Reservation {
    _socket: Option<OwnedFd>,
}

/// Reserves a port in the calling thread's namespace; EADDRINUSE when a process has it.
pub fn reserve(port: Port) -> io::Result<Reservation> {
    let socket = match bind(port, false) {
        // Connections of a server that has ended may still be closing; that is no use of the port.
        Err(error) if in_use(&error) && port.protocol == Protocol::Tcp => {
            let probe = bind(port, true)?;
            if let Some(probe) = &probe {
                net::listen(probe, 0)?;
            }
            drop(probe);
            bind(port, true)?
        }
        other => other?,
    };
    Ok(Reservation { _socket: socket })
}

/// Reserves a port of one IPv6 address, or of all.
pub fn reserve_ipv6(protocol: Protocol, address: Ipv6Addr, port: u16) -> io::Result<Reservation> {
    let socket = bind_to(protocol, (address, port).into(), false, true)?;
    Ok(Reservation { _socket: socket })
}

fn in_use(error: &io::Error) -> bool {
    error.raw_os_error() == Some(libc::EADDRINUSE)
}

/// An IPv6 socket holds the port of IPv4, too.
fn bind(port: Port, reuse: bool) -> io::Result<Option<OwnedFd>> {
    let of_four = |address: Ipv4Addr| (address, port.number).into();
    if let Some(address) = port.address {
        return bind_to(port.protocol, of_four(address), reuse, false);
    }
    let all = (Ipv6Addr::UNSPECIFIED, port.number).into();
    match bind_to(port.protocol, all, reuse, false) {
        Err(error)
            if matches!(
                error.raw_os_error(),
                Some(libc::EAFNOSUPPORT | libc::EADDRNOTAVAIL)
            ) => {}
        other => return other,
    }
    bind_to(port.protocol, of_four(Ipv4Addr::UNSPECIFIED), reuse, false)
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
    // The least there is: nobody reads what arrives.
    set_socket_recv_buffer_size(&socket, 0)?;
    if address.is_ipv6() {
        set_ipv6_v6only(&socket, only_ipv6)?;
    }
    net::bind(&socket, &address)?;
    Ok(Some(socket))
}
