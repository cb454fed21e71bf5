//! Creates the mesh interface, and sets its addresses and routes.

use super::{Settings, is_mesh_link, userspace};
use crate::error::SandboxError;
use crate::link::{self, Link};
use crate::netlink::constants as nl;
use crate::netlink::socket::NetlinkSocket;
use crate::route;
use crate::settings::set;
use crate::types::Cidr;
use std::net::{Ipv4Addr, UdpSocket};

/// The prefix length of the nodes' own addresses, and of the addresses of each relay.
const PLANE_PREFIX_LENGTH: u8 = 20;
const RTAX_MTU: u16 = 2;

pub fn find_or_create(
    socket: &mut NetlinkSocket,
    name: &str,
    port: u16,
) -> Result<Link, SandboxError> {
    if link::find(socket, name)?.is_none() {
        // wireguard-go does not always report that it cannot open its port.
        UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port))
            .map_err(|error| explain_port(error.into(), port))?;
        match socket.request(&link::create(name, "wireguard", 0, |data| data)) {
            Err(error) if error.has_errno(libc::EOPNOTSUPP) => userspace::start(name)?,
            other => other?,
        }
    }
    let link = link::require(socket, name)?;
    if !is_mesh_link(&link) {
        return Err(SandboxError::Conflict(format!(
            "the interface {name} belongs to another program; remove or rename it"
        )));
    }
    Ok(link)
}

pub fn configure(
    socket: &mut NetlinkSocket,
    link: &Link,
    settings: &Settings,
) -> Result<(), SandboxError> {
    let Link { index, name, .. } = link;
    // The two IPsec settings exempt the mesh from the policies of encrypted networks.
    for (setting, value) in [
        ("send_redirects", "0"),
        ("accept_redirects", "0"),
        ("disable_policy", "1"),
        ("disable_xfrm", "1"),
    ] {
        set(&format!("ipv4/conf/{name}/{setting}"), value)?;
    }
    set(&format!("ipv6/conf/{name}/disable_ipv6"), "1")?;
    socket.request(&link::change(*index).u32(nl::IFLA_MTU, settings.mtu))?;
    let planes = settings.relay_addresses.iter();
    let wanted: Vec<Cidr> = planes
        .map(|address| Cidr::new(*address, PLANE_PREFIX_LENGTH))
        .chain([Cidr::new(settings.address, 32)])
        .collect();
    let existing = link::addresses::<Ipv4Addr>(socket, *index)?;
    for cidr in existing.iter().filter(|cidr| !wanted.contains(cidr)) {
        link::remove_address(socket, *index, *cidr)?;
    }
    for cidr in wanted.iter().filter(|cidr| !existing.contains(cidr)) {
        socket.request(&link::add_address(*index, *cidr, cidr.address))?;
    }
    let first = Ipv4Addr::from(settings.address.to_bits() & !(u32::MAX >> PLANE_PREFIX_LENGTH));
    let to_nodes = route::direct(Cidr::new(first, PLANE_PREFIX_LENGTH), *index)
        .attribute(libc::RTA_PREFSRC, &settings.address.octets())
        .nest(libc::RTA_METRICS, |metrics| {
            metrics.u32(RTAX_MTU, settings.path_mtu)
        });
    Ok(socket.request(&to_nodes)?)
}

pub fn explain_port(error: SandboxError, port: u16) -> SandboxError {
    let errno = match &error {
        SandboxError::Kernel(error) => Some(error.errno),
        SandboxError::Io(error) => error.raw_os_error(),
        _ => None,
    };
    if errno != Some(libc::EADDRINUSE) {
        return error;
    }
    SandboxError::Conflict(format!(
        "UDP port {port} is in use; stop the program that \"ss -ulpn\" shows for it"
    ))
}
