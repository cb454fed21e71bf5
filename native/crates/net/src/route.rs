//! Routes of the main table.

use crate::netlink::attributes::Attributes;
use crate::netlink::constants as nl;
use crate::netlink::message::{Message, route_fixed};
use crate::netlink::socket::{NetlinkError, NetlinkSocket, ignore};
use crate::types::{Address, Cidr, octets};
use std::net::Ipv4Addr;

/// Where packets to a network go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Route {
    pub to: Cidr,
    pub device: u32,
}

/// A request that makes the gateway the way to everywhere else.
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

/// A request that adds or replaces the route to a directly connected network.
pub fn direct<A: Address>(to: Cidr<A>, device: u32) -> Message {
    message(nl::NLM_F_REPLACE, to, device)
}

fn message<A: Address>(flags: u16, to: Cidr<A>, device: u32) -> Message {
    let fixed = route_fixed(A::FAMILY, to.prefix_length);
    Message::new(nl::RTM_NEWROUTE, nl::NLM_F_CREATE | flags, &fixed)
        .attribute(nl::RTA_DST, &octets(to.address))
        .u32(nl::RTA_OIF, device)
}

/// All IPv4 routes of the main table that lead to one device.
pub fn all(socket: &mut NetlinkSocket) -> Result<Vec<Route>, NetlinkError> {
    let request = Message::new(nl::RTM_GETROUTE, 0, &route_fixed(nl::AF_INET, 0));
    socket.dump(&request, |body| {
        let (fixed, rest) = body.split_at_checked(12)?;
        let attributes = Attributes::new(rest);
        let address = attributes.ipv4(nl::RTA_DST).unwrap_or(Ipv4Addr::ANY);
        let (to, device) = (Cidr::new(address, fixed[1]), attributes.u32(nl::RTA_OIF)?);
        (fixed[0] == nl::AF_INET && fixed[4] == nl::RT_TABLE_MAIN).then_some(Route { to, device })
    })
}
