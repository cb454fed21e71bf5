//! Reads and changes routes over netlink.

use crate::netlink::attributes::Attributes;
use crate::netlink::constants as nl;
use crate::netlink::message::{Message, route_header};
use crate::netlink::socket::{NetlinkError, NetlinkSocket, ignore};
use crate::types::{Address, Cidr, octets};
use std::net::Ipv4Addr;

/// A route to a network through a device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Route {
    pub to: Cidr,
    pub device: u32,
}

/// Builds a request that sets the default route through a gateway.
pub fn default<A: Address>(gateway: A, device: u32) -> Message {
    direct(Cidr::new(A::ANY, 0), device).attribute(nl::RTA_GATEWAY, &octets(gateway))
}

/// Adds a route through a gateway. An existing route with the same destination and metric is kept, because it may be the operator's.
pub fn add_unless_present<A: Address>(
    socket: &mut NetlinkSocket,
    to: Cidr<A>,
    gateway: A,
    device: u32,
) -> Result<(), NetlinkError> {
    let add = message(nl::NLM_F_EXCL, to, device).attribute(nl::RTA_GATEWAY, &octets(gateway));
    ignore(libc::EEXIST, socket.request(&add))
}

/// Removes the route to a network through a gateway. A missing route is not an error.
pub fn remove(
    socket: &mut NetlinkSocket,
    to: Cidr,
    gateway: Ipv4Addr,
    device: u32,
) -> Result<(), NetlinkError> {
    let request = Message::new(
        libc::RTM_DELROUTE,
        0,
        &route_header(nl::AF_INET, to.prefix_length),
    )
    .attribute(nl::RTA_DST, &to.address.octets())
    .attribute(nl::RTA_GATEWAY, &gateway.octets())
    .u32(nl::RTA_OIF, device);
    ignore(libc::ESRCH, socket.request(&request))
}

/// Makes the host accept packets for an address for as long as the device exists, without listing the address on an interface.
pub fn add_local(
    socket: &mut NetlinkSocket,
    address: Ipv4Addr,
    device: u32,
) -> Result<(), NetlinkError> {
    let mut header = route_header(nl::AF_INET, Ipv4Addr::BITS as u8);
    // The fields are rtm_table, rtm_scope and rtm_type.
    (header[4], header[6], header[7]) =
        (libc::RT_TABLE_LOCAL, libc::RT_SCOPE_HOST, libc::RTN_LOCAL);
    let request = Message::new(nl::RTM_NEWROUTE, nl::NLM_F_CREATE, &header)
        .attribute(nl::RTA_DST, &address.octets())
        .u32(nl::RTA_OIF, device);
    ignore(libc::EEXIST, socket.request(&request))
}

/// Builds a request that adds or replaces the route to a directly connected network.
pub fn direct<A: Address>(to: Cidr<A>, device: u32) -> Message {
    message(nl::NLM_F_REPLACE, to, device)
}

fn message<A: Address>(flags: u16, to: Cidr<A>, device: u32) -> Message {
    let header = route_header(A::FAMILY, to.prefix_length);
    Message::new(nl::RTM_NEWROUTE, nl::NLM_F_CREATE | flags, &header)
        .attribute(nl::RTA_DST, &octets(to.address))
        .u32(nl::RTA_OIF, device)
}

/// Lists the IPv4 routes in the main table that have a single output device.
pub fn all(socket: &mut NetlinkSocket) -> Result<Vec<Route>, NetlinkError> {
    let request = Message::new(nl::RTM_GETROUTE, 0, &route_header(nl::AF_INET, 0));
    socket.dump(&request, |body| {
        let (header, rest) = body.split_at_checked(12)?;
        let attributes = Attributes::new(rest);
        let address = attributes.ipv4(nl::RTA_DST).unwrap_or(Ipv4Addr::ANY);
        let (to, device) = (Cidr::new(address, header[1]), attributes.u32(nl::RTA_OIF)?);
        (header[0] == nl::AF_INET && header[4] == nl::RT_TABLE_MAIN).then_some(Route { to, device })
    })
}
