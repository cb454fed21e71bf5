//! Reads and changes network links and their addresses over netlink.

use crate::error::SandboxError;
use crate::netlink::attributes::Attributes;
use crate::netlink::constants as nl;
use crate::netlink::message::{Message, address_header, link_header};
use crate::netlink::socket::{NetlinkError, NetlinkSocket, ignore};
use crate::types::{Address, Cidr, Mac, octets};
use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr};

/// The devices in a sandbox: the bridge, the tunnel to other nodes, and the sandbox's end of the
/// uplink to the host.
pub const BRIDGE: &str = "br0";
pub const VXLAN: &str = "vxlan0";
pub const GATEWAY: &str = "gw0";

/// The properties of a link that Shoal uses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Link {
    pub index: u32,
    pub name: String,
    pub up: bool,
    /// The link is up and has a carrier.
    pub running: bool,
    pub mtu: u32,
    pub mac: Option<Mac>,
    /// The index of the bridge that the link is attached to.
    pub master: Option<u32>,
    /// The index of the peer link, in the peer's namespace.
    pub peer: Option<u32>,
    /// For example `veth`, `bridge` or `vxlan`. Empty for physical devices.
    pub kind: String,
    pub vxlan: Option<Vxlan>,
    /// The free-form description set by the link's creator.
    pub alias: Option<String>,
    /// The device group, which packet filter rules can match.
    pub group: u32,
}

/// The properties that identify a VXLAN device's configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Vxlan {
    pub vni: u32,
    pub local: Ipv4Addr,
    pub port: u16,
}

/// Returns the link with this name, or `None` if it does not exist.
pub fn find(socket: &mut NetlinkSocket, name: &str) -> Result<Option<Link>, NetlinkError> {
    let found = socket.get(&message(nl::RTM_GETLINK, 0).string(nl::IFLA_IFNAME, name));
    ignore(libc::ENODEV, found.map(|body| parse(&body)))
}

/// Lists all links in the namespace.
pub fn all(socket: &mut NetlinkSocket) -> Result<Vec<Link>, NetlinkError> {
    socket.dump(&message(nl::RTM_GETLINK, 0), parse)
}

/// Removes a link. A missing link is not an error.
pub fn remove(socket: &mut NetlinkSocket, index: u32) -> Result<(), NetlinkError> {
    let removed = socket.request(&message(nl::RTM_DELLINK, index));
    ignore(libc::ENODEV, removed)
}

/// Builds an `RTM_*` request for the link with this index. Use 0 to address no specific link.
pub fn message(kind: u16, index: u32) -> Message {
    Message::new(kind, 0, &link_header(nl::AF_UNSPEC, index, 0, 0))
}

/// Builds a request that creates a link with the given `IFF_*` flags. `data` adds the settings
/// specific to its kind.
pub fn create(name: &str, kind: &str, flags: u32, data: impl Fn(Message) -> Message) -> Message {
    let header = link_header(nl::AF_UNSPEC, 0, flags, flags);
    Message::new(nl::RTM_NEWLINK, nl::NLM_F_CREATE | nl::NLM_F_EXCL, &header)
        .string(nl::IFLA_IFNAME, name)
        .nest(nl::IFLA_LINKINFO, |info| {
            info.string(nl::IFLA_INFO_KIND, kind)
                .nest(nl::IFLA_INFO_DATA, data)
        })
}

/// Builds a request that creates a veth pair. `settings` adds the peer's attributes.
pub fn veth_pair(name: &str, peer: &str, settings: impl Fn(Message) -> Message) -> Message {
    let header = link_header(nl::AF_UNSPEC, 0, 0, 0);
    let peer = |end: Message| settings(end.raw(&header).string(nl::IFLA_IFNAME, peer));
    create(name, "veth", 0, |data| data.nest(nl::VETH_INFO_PEER, peer))
}

/// Builds a request that brings a link up. The caller can add further attributes.
pub fn change(index: u32) -> Message {
    Message::new(
        nl::RTM_NEWLINK,
        0,
        &link_header(nl::AF_UNSPEC, index, nl::IFF_UP, nl::IFF_UP),
    )
}

/// Builds a request that changes the settings specific to a link's kind.
pub fn change_kind(index: u32, kind: &str, data: impl Fn(Message) -> Message) -> Message {
    message(nl::RTM_NEWLINK, index).nest(nl::IFLA_LINKINFO, |info| {
        info.string(nl::IFLA_INFO_KIND, kind)
            .nest(nl::IFLA_INFO_DATA, data)
    })
}

/// Returns the addresses of a family, each with the index of its link.
pub fn addresses_by_link<A: Address>(
    socket: &mut NetlinkSocket,
) -> Result<Vec<(u32, Cidr<A>)>, NetlinkError> {
    let all = all_addresses::<A>(socket)?;
    Ok(all
        .into_iter()
        .map(|(index, local, _)| (index, local))
        .collect())
}

/// Returns all addresses of a family as (link index, address, peer address). Without a configured
/// peer, the peer address is the address itself.
fn all_addresses<A: Address>(
    socket: &mut NetlinkSocket,
) -> Result<Vec<(u32, Cidr<A>, A)>, NetlinkError> {
    let request = Message::new(nl::RTM_GETADDR, 0, &address_header(A::FAMILY, 0, 0));
    socket.dump(&request, |body| {
        let (&[family, prefix_length, _, _, index @ ..], rest) = body.split_first_chunk::<8>()?;
        let address = |kind| A::from_bytes(Attributes::new(rest).get(kind)?);
        let peer = address(nl::IFA_ADDRESS);
        let local = Cidr::new(address(nl::IFA_LOCAL).or(peer)?, prefix_length);
        (family == A::FAMILY).then(|| {
            (
                u32::from_ne_bytes(index),
                local,
                peer.unwrap_or(local.address),
            )
        })
    })
}

/// Returns a link's addresses in the kernel's order, excluding automatic IPv6 link-local addresses.
pub fn addresses<A: Address>(
    socket: &mut NetlinkSocket,
    index: u32,
) -> Result<Vec<Cidr<A>>, NetlinkError> {
    let is_ipv6_link_local =
        |ip: IpAddr| matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
    let mut all = all_addresses::<A>(socket)?;
    all.retain(|(link_index, local, _)| {
        *link_index == index && !is_ipv6_link_local(local.address.into())
    });
    Ok(all.into_iter().map(|(_, local, _)| local).collect())
}

/// Returns all IPv4 addresses in the namespace.
pub fn local_addresses(socket: &mut NetlinkSocket) -> Result<Vec<Ipv4Addr>, NetlinkError> {
    let all = all_addresses(socket)?;
    Ok(all.into_iter().map(|(_, local, _)| local.address).collect())
}

/// Returns the IPv4 peer address of each link that has one, by link index.
pub fn peers(socket: &mut NetlinkSocket) -> Result<HashMap<u32, Ipv4Addr>, NetlinkError> {
    let all = all_addresses::<Ipv4Addr>(socket)?.into_iter();
    let with_peer = all.filter(|(_, local, peer)| local.address != *peer);
    Ok(with_peer.map(|(index, _, peer)| (index, peer)).collect())
}

/// Sets `desired` as a link's address, and removes its other addresses of that family. Single-host
/// addresses belong to services and are kept, except on an IPv6 uplink, where `desired` is itself a
/// single-host address.
pub fn set_address<A: Address>(
    socket: &mut NetlinkSocket,
    index: u32,
    desired: Cidr<A>,
) -> Result<(), NetlinkError> {
    let existing = addresses(socket, index)?;
    for &cidr in &existing {
        if cidr != desired && (!cidr.is_single() || (A::IS_IPV6 && desired.is_single())) {
            remove_address(socket, index, cidr)?;
        }
    }
    if existing.contains(&desired) {
        return Ok(());
    }
    socket.request(&add_address(index, desired, desired.address))
}

/// Builds a request that adds an address to a link. `peer` is the point-to-point peer, or the
/// address itself if there is none.
pub fn add_address<A: Address>(index: u32, cidr: Cidr<A>, peer: A) -> Message {
    let header = address_header(A::FAMILY, cidr.prefix_length, index);
    // Skip duplicate address detection.
    let flags = if A::IS_IPV6 { libc::IFA_F_NODAD } else { 0 };
    let create_or_replace = nl::NLM_F_CREATE | nl::NLM_F_REPLACE;
    let message = Message::new(nl::RTM_NEWADDR, create_or_replace, &header)
        .u32(nl::IFA_FLAGS, flags)
        .attribute(nl::IFA_LOCAL, &octets(cidr.address))
        .attribute(nl::IFA_ADDRESS, &octets(peer));
    // Programs that discover services read the broadcast address. A /31 or /32 subnet has none.
    match <[u8; 4]>::try_from(&octets(cidr.address)[..]) {
        Ok(address) if peer == cidr.address && cidr.prefix_length < 31 => {
            let broadcast = u32::from_be_bytes(address) | (u32::MAX >> cidr.prefix_length);
            message.attribute(nl::IFA_BROADCAST, &broadcast.to_be_bytes())
        }
        _ => message,
    }
}

/// Removes an address from a link. A missing address is not an error.
pub fn remove_address<A: Address>(
    socket: &mut NetlinkSocket,
    index: u32,
    cidr: Cidr<A>,
) -> Result<(), NetlinkError> {
    let header = address_header(A::FAMILY, cidr.prefix_length, index);
    let request =
        Message::new(nl::RTM_DELADDR, 0, &header).attribute(nl::IFA_LOCAL, &octets(cidr.address));
    ignore(libc::EADDRNOTAVAIL, socket.request(&request))
}

pub(crate) fn parse(body: &[u8]) -> Option<Link> {
    let (header, rest) = body.split_at_checked(16)?;
    let attributes = Attributes::new(rest);
    let info = attributes.nest(nl::IFLA_LINKINFO);
    let kind = info
        .and_then(|info| info.string(nl::IFLA_INFO_KIND))
        .unwrap_or_default()
        .to_owned();
    let data = info.and_then(|info| info.nest(nl::IFLA_INFO_DATA));
    let vxlan = data.filter(|_| kind == "vxlan").and_then(|data| {
        Some(Vxlan {
            vni: data.u32(nl::IFLA_VXLAN_ID)?,
            local: data
                .ipv4(nl::IFLA_VXLAN_LOCAL)
                .unwrap_or(Ipv4Addr::UNSPECIFIED),
            port: data.be16(nl::IFLA_VXLAN_PORT)?,
        })
    });
    let flags = u32::from_ne_bytes(header[8..12].try_into().ok()?);
    Some(Link {
        index: u32::from_ne_bytes(header[4..8].try_into().ok()?),
        name: attributes.string(nl::IFLA_IFNAME)?.to_owned(),
        up: flags & nl::IFF_UP != 0,
        running: flags & nl::IFF_RUNNING != 0,
        mtu: attributes.u32(nl::IFLA_MTU).unwrap_or(0),
        mac: attributes
            .get(nl::IFLA_ADDRESS)
            .and_then(|bytes| bytes.try_into().ok())
            .map(Mac),
        master: attributes.u32(nl::IFLA_MASTER).filter(|index| *index != 0),
        peer: attributes.u32(nl::IFLA_LINK).filter(|index| *index != 0),
        kind,
        vxlan,
        alias: attributes.string(nl::IFLA_IFALIAS).map(str::to_owned),
        group: attributes.u32(nl::IFLA_GROUP).unwrap_or(0),
    })
}

/// Returns the link with this name, which an earlier operation must have created.
pub fn require(socket: &mut NetlinkSocket, name: &str) -> Result<Link, SandboxError> {
    find(socket, name)?
        .ok_or_else(|| SandboxError::Missing(format!("it has no {name}; add that first")))
}
