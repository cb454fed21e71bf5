//! Links and their addresses as the kernel tells them.

use crate::error::SandboxError;
use crate::netlink::attributes::Attributes;
use crate::netlink::constants as nl;
use crate::netlink::message::{Message, address_fixed, link_fixed};
use crate::netlink::socket::{NetlinkError, NetlinkSocket, ignore};
use crate::types::{Address, Cidr, Mac, octets};
use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr};

/// Devices of a sandbox: its bridge, its tunnel to the other nodes, and its end of the link to this machine.
pub const BRIDGE: &str = "br0";
pub const VXLAN: &str = "vxlan0";
pub const GATEWAY: &str = "gw0";

/// A link, the part of it that we set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Link {
    pub index: u32,
    pub name: String,
    pub up: bool,
    /// The link is up and has a carrier.
    pub running: bool,
    pub mtu: u32,
    pub mac: Option<Mac>,
    /// Index of the bridge that it is a port of.
    pub master: Option<u32>,
    /// Index of the link at its other end, in that end's namespace.
    pub peer: Option<u32>,
    /// `veth`, `bridge`, `vxlan`; empty for hardware.
    pub kind: String,
    pub vxlan: Option<Vxlan>,
    /// A text that whoever made it left on it.
    pub alias: Option<String>,
    /// A number by which the packet filter knows links of one kind.
    pub group: u32,
}

/// Properties by which a VXLAN device is the one that is wanted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Vxlan {
    pub vni: u32,
    pub local: Ipv4Addr,
    pub port: u16,
}

/// The link of this name; None when there is none.
pub fn find(socket: &mut NetlinkSocket, name: &str) -> Result<Option<Link>, NetlinkError> {
    let found = socket.get(&message(nl::RTM_GETLINK, 0).string(nl::IFLA_IFNAME, name));
    ignore(libc::ENODEV, found.map(|body| parse(&body)))
}

/// All links of the namespace.
pub fn all(socket: &mut NetlinkSocket) -> Result<Vec<Link>, NetlinkError> {
    socket.dump(&message(nl::RTM_GETLINK, 0), parse)
}

/// Removes a link; nothing to do when it is gone.
pub fn remove(socket: &mut NetlinkSocket, index: u32) -> Result<(), NetlinkError> {
    let removed = socket.request(&message(nl::RTM_DELLINK, index));
    ignore(libc::ENODEV, removed)
}

/// A request (`RTM_*`) about the link of this index; 0 names none.
pub fn message(kind: u16, index: u32) -> Message {
    Message::new(kind, 0, &link_fixed(nl::AF_UNSPEC, index, 0, 0))
}

/// A request that makes a link with these flags (`IFF_*`); `data` adds the settings of its kind.
pub fn create(name: &str, kind: &str, flags: u32, data: impl Fn(Message) -> Message) -> Message {
    let fixed = link_fixed(nl::AF_UNSPEC, 0, flags, flags);
    Message::new(nl::RTM_NEWLINK, nl::NLM_F_CREATE | nl::NLM_F_EXCL, &fixed)
        .string(nl::IFLA_IFNAME, name)
        .nest(nl::IFLA_LINKINFO, |info| {
            info.string(nl::IFLA_INFO_KIND, kind)
                .nest(nl::IFLA_INFO_DATA, data)
        })
}

/// A request that makes a veth pair; `settings` adds those of the peer.
pub fn veth_pair(name: &str, peer: &str, settings: impl Fn(Message) -> Message) -> Message {
    let fixed = link_fixed(nl::AF_UNSPEC, 0, 0, 0);
    let peer = |end: Message| settings(end.raw(&fixed).string(nl::IFLA_IFNAME, peer));
    create(name, "veth", 0, |data| data.nest(nl::VETH_INFO_PEER, peer))
}

/// A request that changes a link: up, and what the caller adds.
pub fn change(index: u32) -> Message {
    Message::new(
        nl::RTM_NEWLINK,
        0,
        &link_fixed(nl::AF_UNSPEC, index, nl::IFF_UP, nl::IFF_UP),
    )
}

/// A request that changes the settings of a link's kind.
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
        .map(|(index, own, _)| (index, own))
        .collect())
}

/// The addresses of a family, each with the index of its link and the address at the other end, which is itself unless that was told.
fn all_addresses<A: Address>(
    socket: &mut NetlinkSocket,
) -> Result<Vec<(u32, Cidr<A>, A)>, NetlinkError> {
    let request = Message::new(nl::RTM_GETADDR, 0, &address_fixed(A::FAMILY, 0, 0));
    socket.dump(&request, |body| {
        let (&[family, prefix_length, _, _, index @ ..], rest) = body.split_first_chunk::<8>()?;
        let address = |kind| A::from_bytes(Attributes::new(rest).get(kind)?);
        let peer = address(nl::IFA_ADDRESS);
        let own = Cidr::new(address(nl::IFA_LOCAL).or(peer)?, prefix_length);
        (family == A::FAMILY).then(|| (u32::from_ne_bytes(index), own, peer.unwrap_or(own.address)))
    })
}

/// Addresses of a link in the kernel's order, without the link-local ones of IPv6, which the kernel gave it.
pub fn addresses<A: Address>(
    socket: &mut NetlinkSocket,
    index: u32,
) -> Result<Vec<Cidr<A>>, NetlinkError> {
    let automatic = |ip: IpAddr| matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
    let mut all = all_addresses::<A>(socket)?;
    all.retain(|(owner, own, _)| *owner == index && !automatic(own.address.into()));
    Ok(all.into_iter().map(|(_, own, _)| own).collect())
}

/// All IPv4 addresses of the namespace.
pub fn own_addresses(socket: &mut NetlinkSocket) -> Result<Vec<Ipv4Addr>, NetlinkError> {
    let all = all_addresses(socket)?;
    Ok(all.into_iter().map(|(_, own, _)| own.address).collect())
}

/// By link, the IPv4 address at its other end, where that was told.
pub fn peers(socket: &mut NetlinkSocket) -> Result<HashMap<u32, Ipv4Addr>, NetlinkError> {
    let all = all_addresses::<Ipv4Addr>(socket)?.into_iter();
    let told = all.filter(|(_, own, peer)| own.address != *peer);
    Ok(told.map(|(index, _, peer)| (index, peer)).collect())
}

/// Makes `wanted` the only address of its family on a link; services' addresses stay beside it, but not on an uplink (one IPv6 address by itself).
pub fn set_address<A: Address>(
    socket: &mut NetlinkSocket,
    index: u32,
    wanted: Cidr<A>,
) -> Result<(), NetlinkError> {
    let there = addresses(socket, index)?;
    for &cidr in &there {
        if cidr != wanted && (!cidr.is_single() || (A::IS_IPV6 && wanted.is_single())) {
            remove_address(socket, index, cidr)?;
        }
    }
    if there.contains(&wanted) {
        return Ok(());
    }
    socket.request(&add_address(index, wanted, wanted.address))
}

/// A request that gives a link an address; `peer` is at the other end, or the address itself.
pub fn add_address<A: Address>(index: u32, cidr: Cidr<A>, peer: A) -> Message {
    let fixed = address_fixed(A::FAMILY, cidr.prefix_length, index);
    // Others need not be asked whether they have it.
    let flags = if A::IS_IPV6 { libc::IFA_F_NODAD } else { 0 };
    let put = nl::NLM_F_CREATE | nl::NLM_F_REPLACE;
    let message = Message::new(nl::RTM_NEWADDR, put, &fixed)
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

/// Takes an address from a link; nothing to do when it is gone.
pub fn remove_address<A: Address>(
    socket: &mut NetlinkSocket,
    index: u32,
    cidr: Cidr<A>,
) -> Result<(), NetlinkError> {
    let fixed = address_fixed(A::FAMILY, cidr.prefix_length, index);
    let request =
        Message::new(nl::RTM_DELADDR, 0, &fixed).attribute(nl::IFA_LOCAL, &octets(cidr.address));
    ignore(libc::EADDRNOTAVAIL, socket.request(&request))
}

pub(crate) fn parse(body: &[u8]) -> Option<Link> {
    let (fixed, rest) = body.split_at_checked(16)?;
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
    let flags = u32::from_ne_bytes(fixed[8..12].try_into().ok()?);
    Some(Link {
        index: u32::from_ne_bytes(fixed[4..8].try_into().ok()?),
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

/// The link of this name, which an earlier operation must have made.
pub fn require(socket: &mut NetlinkSocket, name: &str) -> Result<Link, SandboxError> {
    find(socket, name)?
        .ok_or_else(|| SandboxError::Missing(format!("it has no {name}; add that first")))
}
