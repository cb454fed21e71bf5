//! The resolver's sockets: listeners in a container's namespace, and sockets for upstream queries
//! in that namespace or the host's.

use crate::link;
use crate::namespace;
use crate::netfilter::constants::NF_DROP;
use crate::netfilter::expressions::{
    DESTINATION_PORT, ICMP_TYPE, IP_DESTINATION, IP_SOURCE, Meta, SOURCE_PORT,
};
use crate::netfilter::transaction::{
    LOCAL_OUTPUT, OUTBOUND_AFTER_CONNTRACK, OUTBOUND_BEFORE_CONNTRACK, Transaction,
};
use crate::netfilter::{Filter, flows};
use crate::netlink::constants::AF_INET;
use crate::netlink::socket::{NetlinkError, NetlinkSocket};
use crate::operations::Protocol;
use rustix::fs::{fstat, stat};
use rustix::io::Errno;
use rustix::net::{self, AddressFamily, SocketFlags, SocketType};
use rustix::rand::{GetRandomFlags, getrandom};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::sync::atomic::{AtomicBool, Ordering};

/// The resolver's address inside each container.
pub const ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);
/// The DNS port. The resolver listens on another port and redirects queries to it, so that a
/// container can run its own DNS server.
const PORT: u16 = 53;
const ICMP_UNREACHABLE: u8 = 3;

/// Opens the UDP and TCP listeners in a namespace, bringing up its loopback device if necessary.
pub fn listen(namespace: &OwnedFd) -> io::Result<(UdpSocket, TcpListener)> {
    namespace::inside(namespace, || {
        let mut socket = NetlinkSocket::open()?;
        if let Some(lo) = link::find(&mut socket, "lo").map_err(to_io_error)?
            && !lo.up
        {
            socket
                .request(&link::change(lo.index))
                .map_err(to_io_error)?;
        }
        let udp = UdpSocket::bind((ADDRESS, 0))?;
        let tcp = TcpListener::bind((ADDRESS, 0))?;
        let ports = (udp.local_addr()?.port(), tcp.local_addr()?.port());
        redirect(namespace, ports).map_err(to_io_error)?;
        udp.set_nonblocking(true)?;
        tcp.set_nonblocking(true)?;
        Ok((udp, tcp))
    })
}

/// Redirects the queries of the calling thread's namespace, statelessly if the kernel allows it.
fn redirect(namespace: &OwnedFd, ports: (u16, u16)) -> Result<(), NetlinkError> {
    // A refused transaction waits for an RCU grace period, which would delay every start.
    static WAS_REFUSED: AtomicBool = AtomicBool::new(false);
    let mut filter = Filter::open();
    if !(WAS_REFUSED.load(Ordering::Relaxed) && has_other_owner(namespace).unwrap_or(false)) {
        match filter.commit(AF_INET, |change| redirect_queries(change, ports)) {
            Err(error) if error.errno == libc::EPERM => WAS_REFUSED.store(true, Ordering::Relaxed),
            other => return other,
        }
    }
    redirect_with_nat(&mut filter, ports)
}

/// Returns whether a network namespace belongs to another user namespace than the core's.
fn has_other_owner(namespace: &OwnedFd) -> io::Result<bool> {
    // SAFETY: The descriptor is open, and the request takes no argument.
    let owner = unsafe { libc::ioctl(namespace.as_raw_fd(), libc::NS_GET_USERNS) };
    if owner < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: The call has returned a new descriptor, which nothing else owns.
    let owner = unsafe { OwnedFd::from_raw_fd(owner) };
    Ok(fstat(owner)?.st_ino != stat("/proc/self/ns/user")?.st_ino)
}

fn to_io_error(error: NetlinkError) -> io::Error {
    io::Error::new(
        io::Error::from_raw_os_error(error.errno).kind(),
        error.to_string(),
    )
}

/// Makes queries time out instead of being refused while no resolver is listening in this
/// namespace.
pub fn hold(namespace: &OwnedFd) -> io::Result<()> {
    namespace::inside(namespace, || {
        let changed = Filter::open().commit(AF_INET, drop_refusals);
        changed.map_err(to_io_error)
    })
}

/// Drops the ICMP unreachable messages that come from the resolver's address. This keeps lookups
/// working while the core restarts, because a client retries after a timeout but gives up after a
/// refusal.
fn drop_refusals(transaction: &mut Transaction) {
    transaction.table();
    transaction.base_chain("refusals", OUTBOUND_BEFORE_CONNTRACK);
    transaction.rule("refusals", |rule| {
        rule.load(0, IP_SOURCE)
            .equals(0, &ADDRESS.octets())
            .meta(0, Meta::Protocol)
            .equals(0, &[libc::IPPROTO_ICMP as u8])
            .load(0, ICMP_TYPE)
            .equals(0, &[ICMP_UNREACHABLE])
            .verdict(NF_DROP)
    });
}

/// Adds rules that rewrite the ports of queries and responses in the calling thread's namespace.
/// They are stateless, because connection tracking would slow down all of the container's traffic.
fn redirect_queries(transaction: &mut Transaction, (udp, tcp): (u16, u16)) {
    drop_refusals(transaction);
    transaction.base_chain("questions", OUTBOUND_AFTER_CONNTRACK);
    transaction.base_chain("answers", OUTBOUND_BEFORE_CONNTRACK);
    for (protocol, port) in [(Protocol::Udp, udp), (Protocol::Tcp, tcp)] {
        for (chain, address, field, from, to) in [
            ("questions", IP_DESTINATION, DESTINATION_PORT, PORT, port),
            ("answers", IP_SOURCE, SOURCE_PORT, port, PORT),
        ] {
            transaction.rule(chain, |rule| {
                rule.load(0, address)
                    .equals(0, &ADDRESS.octets())
                    .protocol(protocol)
                    .load(0, field)
                    .equals(0, &from.to_be_bytes())
                    .set_port(field, protocol, to)
            });
        }
    }
}

/// Redirects queries with destination NAT, as Docker does. Recent kernels let no rule rewrite a
/// packet statelessly in a network namespace that belongs to a user namespace.
fn redirect_with_nat(filter: &mut Filter, (udp, tcp): (u16, u16)) -> Result<(), NetlinkError> {
    filter.commit(AF_INET, |transaction| {
        drop_refusals(transaction);
        transaction.base_chain("queries", LOCAL_OUTPUT);
        for (protocol, port) in [(Protocol::Udp, udp), (Protocol::Tcp, tcp)] {
            let target = [&ADDRESS.octets()[..], &port.to_be_bytes()].concat();
            transaction.redirect_rule::<Ipv4Addr>("queries", &target, true, |rule| {
                rule.load(0, IP_DESTINATION)
                    .equals(0, &ADDRESS.octets())
                    .protocol(protocol)
                    .load(0, DESTINATION_PORT)
                    .equals(0, &PORT.to_be_bytes())
            });
        }
    })?;
    // Listing flows is slow, and a new container has none.
    let count = std::fs::read_to_string("/proc/sys/net/netfilter/nf_conntrack_count");
    if count.is_ok_and(|count| count.trim() == "0") {
        return Ok(());
    }
    // A client that keeps its socket would go on asking the port of the previous core.
    let socket = filter.socket()?;
    let mut stale = flows::all(socket)?;
    stale.retain(|flow| {
        flow.to == (ADDRESS, PORT).into() && ![udp, tcp].contains(&flow.reply_source.port())
    });
    flows::delete_flows(socket, &stale)
}

/// Opens a UDP socket with a new source port for one query, which makes responses harder to forge.
pub fn connect_udp(server: SocketAddr) -> io::Result<UdpSocket> {
    let wildcard_address: IpAddr = match server {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((wildcard_address, 0))?;
    socket.set_nonblocking(true)?;
    socket.connect(server)?;
    Ok(socket)
}

/// Starts a non-blocking TCP connection. The socket becomes writable once it is established.
pub fn connect_tcp(server: SocketAddr) -> io::Result<TcpStream> {
    let family = match server {
        SocketAddr::V4(_) => AddressFamily::INET,
        SocketAddr::V6(_) => AddressFamily::INET6,
    };
    let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
    let socket = net::socket_with(family, SocketType::STREAM, flags, None)?;
    match net::connect(&socket, &server) {
        Ok(()) | Err(Errno::INPROGRESS) => Ok(socket.into()),
        Err(error) => Err(error.into()),
    }
}

/// Returns cryptographically secure random bytes.
pub fn random_bytes<const COUNT: usize>() -> io::Result<[u8; COUNT]> {
    let mut bytes = [0; COUNT];
    // getrandom always fills requests of up to 256 bytes.
    getrandom(&mut bytes, GetRandomFlags::empty())?;
    Ok(bytes)
}
